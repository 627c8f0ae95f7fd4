//! Finds the source files of the workspace, and tells which module each one is.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use netabase_tests::library::source_folders;

use super::source::{Source, modules_declared, test_modules_declared};

/// Returns the Rust files of `netabase` and of its inner crates.
pub(crate) fn library_files() -> Vec<PathBuf> {
    source_folders().iter().flat_map(|folder| rust_files(folder)).collect()
}

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests are in a folder of the workspace")
}

pub(crate) fn display_path(path: &Path) -> String {
    path.strip_prefix(root()).unwrap_or(path).display().to_string().replace('\\', "/")
}

/// Parses each file once for all tests.
pub(super) fn read(path: &Path) -> Arc<Source> {
    static PARSED: Mutex<BTreeMap<PathBuf, Arc<Source>>> = Mutex::new(BTreeMap::new());

    let parse = || {
        let text = fs::read_to_string(path).expect("the listed file can be read");
        Arc::new(Source::parse(&text).unwrap_or_else(|error| panic!("{}: {error}", display_path(path))))
    };
    let mut parsed = PARSED.lock().unwrap_or_else(PoisonError::into_inner);
    Arc::clone(parsed.entry(path.to_owned()).or_insert_with(parse))
}

/// Returns all Rust files of the workspace that Cargo builds, so not the files of the compile-fail tests.
pub(super) fn workspace_files() -> Vec<PathBuf> {
    let folders = ["netabase", "netabase-macros", "tests", "ui-tests/src", "ui-tests/tests", "examples"];
    let mut files: Vec<PathBuf> = folders.iter().flat_map(|folder| rust_files(&root().join(folder))).collect();
    files.sort();
    files
}

pub(crate) fn rust_files(folder: &Path) -> Vec<PathBuf> {
    files(folder, &["rs"])
}

/// Returns the files with these extensions in the folder, at any depth, without those of builds.
fn files(folder: &Path, extensions: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let Ok(entries) = fs::read_dir(folder) else { return found };
    for entry in entries {
        let path = entry.expect("the folder can be read").path();
        if path.is_dir() {
            if path.file_name().is_some_and(|name| name != "target") {
                found.extend(files(&path, extensions));
            }
        } else if path.extension().is_some_and(|extension| extensions.iter().any(|wanted| extension == *wanted)) {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// Returns whether Cargo compiles a crate that starts with this file.
pub(super) fn is_target(path: &Path) -> bool {
    let Some(folder) = path.parent() else { return false };
    let name = |path: &Path| path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let in_package = |folder: &Path| folder.parent().is_some_and(|package| package.join("Cargo.toml").exists());
    match name(folder).as_str() {
        "tests" | "benches" if in_package(folder) => true,
        "src" if in_package(folder) => {
            ["lib.rs", "main.rs"].contains(&name(path).as_str()) || named_in_manifest(folder, path)
        }
        "bin" => true,
        _ if name(path) == "build.rs" && folder.join("Cargo.toml").exists() => true,
        _ if name(path) == "main.rs"
            && folder
                .parent()
                .is_some_and(|above| ["tests", "benches"].contains(&name(above).as_str()) && in_package(above)) =>
        {
            true
        }
        _ => folder.ancestors().find(|folder| name(folder) == "src").is_some_and(|src| named_in_manifest(src, path)),
    }
}

fn named_in_manifest(src: &Path, path: &Path) -> bool {
    let Some(package) = src.parent() else { return false };
    let Ok(manifest) = fs::read_to_string(package.join("Cargo.toml")) else { return false };
    let Ok(relative) = path.strip_prefix(package) else { return false };
    manifest.contains(&format!("path = \"{}\"", relative.display()))
}

/// `netabase/crates/store/src/storage/redb.rs` -> `storage::redb`.
pub(crate) fn module_path(path: &Path) -> Vec<String> {
    let sources = path.ancestors().find(|folder| folder.ends_with("src")).expect("the file belongs to a crate");
    let relative = path.strip_prefix(sources).unwrap_or(path).with_extension("");
    let mut parts: Vec<String> = relative.iter().map(|part| part.to_string_lossy().into_owned()).collect();
    if parts.last().is_some_and(|last| last == "mod") {
        parts.pop();
    }
    parts
}

/// Returns the files that are compiled only for tests.
pub(crate) fn test_files(files: &[PathBuf]) -> BTreeSet<PathBuf> {
    let mut found = BTreeSet::new();
    let mut open: Vec<PathBuf> =
        files.iter().flat_map(|path| test_modules_declared(&read(path), path, is_target(path))).collect();
    while let Some(path) = open.pop() {
        if path.exists() && found.insert(path.clone()) {
            open.extend(modules_declared(&read(&path), &path, false));
        }
    }
    found
}

pub(crate) fn is_test_file(path: &Path) -> bool {
    path.iter().any(|part| part == "tests" || part == "tests.rs")
}
