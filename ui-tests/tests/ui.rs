//! Every file in `pass/` compiles and runs. Every file in `fail/` has one mistake and gives one error message.
//!
//! `TRYBUILD=overwrite ui-tests/run` updates the messages. Read them before you commit them. They
//! contain text of the compiler, so they are only compared with the `TOOLCHAIN` of `build.rs`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The minimum number of files in `fail/` and `pass/`, to detect a missing folder.
const MISTAKES_MIN: usize = 160;
const FORMS_MIN: usize = 35;

#[test]
fn accepted_code_compiles() {
    let output = Command::new(env!("CARGO_BIN_EXE_netabase-accepted-code")).output().expect("Cargo has built it");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
#[cfg_attr(other_toolchain, ignore = "needs the version of rustc that wrote the messages: `ui-tests/run` runs it")]
fn mistakes_give_the_expected_message() {
    trybuild::TestCases::new().compile_fail("fail/*/*.rs");
}

fn files(folder: &Path, extension: &str, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("the folder is part of the crate") {
        let path = entry.expect("the folder can be read").path();
        if path.is_dir() {
            files(&path, extension, found);
        } else if path.extension().is_some_and(|found| found == extension) {
            found.push(path);
        }
    }
}

fn in_folder(folder: &str, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    files(&Path::new(env!("CARGO_MANIFEST_DIR")).join(folder), extension, &mut found);
    found.sort();
    found
}

#[test]
fn no_test_files_are_missing() {
    assert!(in_folder("pass", "rs").len() >= FORMS_MIN);
    assert!(in_folder("fail", "rs").len() >= MISTAKES_MIN);
}

/// Every mistake gives exactly one error. Only the files in `fail/all_at_once` have several mistakes.
#[test]
fn one_mistake_is_one_error() {
    for path in in_folder("fail", "stderr") {
        let text = fs::read_to_string(&path).expect("it can be read");
        let errors = text.lines().filter(|line| line.starts_with("error")).count();
        let source = fs::read_to_string(path.with_extension("rs")).expect("every message has its source");
        let expected = source.lines().filter(|line| line.contains("// mistake")).count();
        assert!(expected > 0, "{}: no line is marked with `// mistake`", path.display());
        assert_eq!(errors, expected, "{}:\n{text}", path.display());
        assert!(!text.lines().any(|line| line.starts_with("warning")), "{}:\n{text}", path.display());
        let alone = !path.components().any(|part| part.as_os_str() == "all_at_once");
        assert!(!alone || expected == 1, "{}: only one mistake per file is allowed", path.display());
    }
}

/// Messages must not mention generated code, which the user did not write.
#[test]
fn no_message_mentions_generated_code() {
    for path in in_folder("fail", "stderr") {
        let text = fs::read_to_string(&path).expect("it can be read");
        for inside in [
            "__private",
            "__K",
            "__T",
            "__VTABLE",
            "FirstFields",
            "KeyParts",
            "KeyVariants",
            "RecordFor",
            "TextFor",
            "proc-macro derive panicked",
        ] {
            assert!(!text.contains(inside), "{} shows `{inside}`:\n{text}", path.display());
        }
    }
}
