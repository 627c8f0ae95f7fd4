//! Checks the dependencies of all packages, with all cargo features and for all systems: their licences and where they come
//! from.

use std::path::Path;
use std::process::Command;

use serde::Deserialize;
use spdx::{Expression, ParseMode};

/// Everything here may be combined with GPL-3.0-only, the licence of Netabase.
const ALLOWED: &[&str] = &[
    "0BSD",
    "Apache-2.0",
    "Apache-2.0 WITH LLVM-exception",
    "BSD-3-Clause",
    "BSL-1.0",
    "CC0-1.0",
    // Root certificates, for systems that have none of their own.
    "CDLA-Permissive-2.0",
    "ISC",
    "MIT",
    "MPL-2.0",
    "MPL-2.0+",
    "Unicode-3.0",
    "Unlicense",
    "Zlib",
];
/// Dependencies with the licence GPL-3.0-only, because of which Netabase has it, too.
const GPL_ALLOWED: &[&str] = &["paxakos"];
const CRATES_IO: &str = "registry+https://github.com/rust-lang/crates.io-index";

/// The output of `cargo metadata`.
#[derive(Debug, Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Debug, Deserialize)]
struct Package {
    name: String,
    license: Option<String>,
    /// `None` for the packages of this repository.
    source: Option<String>,
    dependencies: Vec<Dependency>,
}

#[derive(Debug, Deserialize)]
struct Dependency {
    name: String,
    req: String,
    source: Option<String>,
}

fn violation(package: &Package) -> Option<String> {
    let name = &package.name;
    let Some(source) = &package.source else {
        let any = package.dependencies.iter().find(|dependency| dependency.source.is_some() && dependency.req == "*");
        return any.map(|dependency| format!("{name}: `{}` has no version", dependency.name));
    };
    if source != CRATES_IO {
        return Some(format!("{name}: comes from {source}, not from crates.io"));
    }
    let licence = package.license.as_deref().unwrap_or("none");
    let is_allowed = |licence: &str| {
        ALLOWED.contains(&licence) || (licence == "GPL-3.0-only" && GPL_ALLOWED.contains(&name.as_str()))
    };
    match Expression::parse_mode(licence, ParseMode::LAX) {
        Ok(expression) if expression.evaluate(|required| is_allowed(&required.to_string())) => None,
        _ => Some(format!("{name}: the licence `{licence}` is not in the list of this test")),
    }
}

#[test]
fn all_dependencies_may_be_used() {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests are in a folder of the workspace");
    let arguments = ["metadata", "--format-version=1", "--all-features", "--locked"];
    let output = Command::new(cargo).args(arguments).current_dir(workspace).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Metadata = serde_json::from_slice(&output.stdout).expect("cargo prints JSON");
    assert!(metadata.packages.iter().any(|package| package.name == "paxakos"), "the list is incomplete");
    let violations: Vec<String> = metadata.packages.iter().filter_map(violation).collect();
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}
