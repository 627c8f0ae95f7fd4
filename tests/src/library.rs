//! Finds the source of the library, which is spread over `netabase` and its inner crates.

use std::path::{Path, PathBuf};

/// Returns the folder `src` of each crate.
pub fn source_folders() -> Vec<PathBuf> {
    let outer = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("netabase");
    let inner = outer.join("crates").read_dir().expect("the inner crates can be listed");
    let inner = inner.map(|entry| entry.expect("the inner crates can be listed").path());
    std::iter::once(outer).chain(inner).map(|package| package.join("src")).collect()
}

/// Finds a file such as `storage/view.rs`, in whichever crate has it.
pub fn source_file(name: &str) -> Option<PathBuf> {
    source_folders().into_iter().map(|folder| folder.join(name)).find(|file| file.exists())
}

#[cfg(doctest)]
#[doc = include_str!(concat!(env!("OUT_DIR"), "/inner_examples.md"))]
struct ExamplesOfInnerCrates;
