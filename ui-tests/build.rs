//! Makes one program of the files in `pass/`, with a module for each. A program for each file would link the library 50 times.
//!
//! Also tells the tests whether this compiler has written the expected messages.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

/// The compiler that wrote the messages in `fail/`. To use a newer one, change this, update the messages and read the
/// differences.
const TOOLCHAIN: &str = "1.95.0";

/// Goes after the text of a file, whose `main` is private. So errors have the line numbers of the file.
const RUN: &str =
    "pub(crate) fn run_main() -> ::std::process::ExitCode { ::std::process::Termination::report(main()) }\n";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rustc-check-cfg=cfg(other_toolchain)");
    let version = Command::new(env::var("RUSTC")?).arg("--version").output()?.stdout;
    if String::from_utf8(version)?.split(' ').nth(1) != Some(TOOLCHAIN) {
        println!("cargo::rustc-cfg=other_toolchain");
    }

    println!("cargo::rerun-if-changed=pass");
    let output = PathBuf::from(env::var("OUT_DIR")?);
    let mut modules = String::new();
    let mut programs = String::new();

    for file in rust_files(Path::new("pass"))? {
        let module = file.with_extension("").to_string_lossy().replace(['/', '\\'], "_");
        let source = fs::read_to_string(&file)?.replace("crate::", &format!("crate::{module}::"));
        fs::write(output.join(&module).with_extension("rs"), source + RUN)?;

        modules += &format!("pub mod {module};\n");
        programs += &format!("({file:?}, {module}::run_main),\n");
    }

    let source = format!("{modules}const PROGRAMS: &[(&str, fn() -> ExitCode)] = &[\n{programs}];\n");
    Ok(fs::write(output.join("programs.rs"), source)?)
}

fn rust_files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(rust_files(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}
