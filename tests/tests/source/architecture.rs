//! Checks the source code: which module may use which, and unused files.
//!
//! `netabase/docs/internals/architecture.md` lists the main modules in an order that the table below must allow.

mod files;
mod source;

use std::{collections::BTreeSet, fs, path::PathBuf};

pub(super) use files::{display_path, is_test_file, library_files, module_path, root, test_files};
use files::{is_target, read, workspace_files};
use source::{Source, modules_declared};

/// For each module of the library, the modules that it may use in addition to `USED_BY_ALL`.
const ALLOWED_USES: &[(&str, &[&str])] = &[
    ("batch_size", &["simulated"]),
    ("clock", &["simulated"]),
    ("collections", &["simulated"]),
    ("entropy", &["simulated"]),
    ("error", &["receipt"]),
    ("level", &["simulated"]),
    ("memory", &[]),
    ("new_uuid", &["clock", "entropy"]),
    ("sealing", &["entropy", "system"]),
    ("simulated", &[]),
    ("sync", &[]),
    ("system", &[]),
    ("tasks", &["simulated", "system", "testing::follows_paused_clock"]),
    ("timing", &[]),
    ("schema", &["entropy"]),
    (
        "command",
        &[
            "clock",
            "receipt",
            "schema",
            "storage::Mark",
            "storage::StepFailure",
            "storage::Ticket",
            "storage::UpgradePlan",
            "storage::Violations",
            "storage::WriteSet",
        ],
    ),
    ("storage", &["clock", "entropy", "schema", "system"]),
    ("machine", &["entropy", "schema", "command", "storage"]),
    ("network", &["clock", "entropy", "simulated", "system", "tasks"]),
    (
        "backup",
        &[
            "clock",
            "cluster::BackupStatus",
            "cluster::ContinuousBackup",
            "directory",
            "entropy",
            "eventual::ExchangedRecords",
            "machine",
            "network",
            "schema",
            "sequence",
            "storage",
            "system",
            "tasks",
        ],
    ),
    ("directory", &["storage", "system", "tasks"]),
    (
        "cluster",
        &[
            "clock",
            "entropy",
            "schema",
            "command",
            "storage",
            "machine",
            "network",
            "event",
            "eventual::Basis",
            "eventual::RecordFacts",
            "eventual::RecordVersion",
            "eventual::SyncEvent",
            "eventual::TextField",
            "eventual::TextOutcome",
            "eventual::TextRead",
            "eventual::TextSave",
            "eventual::TrashPage",
            "eventual::TrashQuery",
            "eventual::WriteRefusal",
            "read",
            "system",
            "tasks",
        ],
    ),
    (
        "consensus",
        &[
            "clock",
            "cluster",
            "entropy",
            "schema::codec",
            "schema::Catalog",
            "schema::Fingerprint",
            "schema::RecordId",
            "schema::Summary",
            "storage::LOW_WATER_BYTES",
            "storage::ReadOnlyFile",
            "storage::RemovalPhase",
            "storage::SharedFile",
            "storage::StoreError",
            "storage::catch_panic",
            "storage::journal",
            "storage::open_database",
            "storage::UncheckedDatabase",
            "command",
            "machine",
            "network",
            "system",
            "tasks",
        ],
    ),
    ("event", &["schema", "storage", "tasks"]),
    (
        "rights",
        &[
            "read",
            "cluster",
            "entropy",
            "schema",
            "command",
            "storage",
            "machine",
            "network",
            "consensus",
            "event",
            "eventual",
            "tasks",
        ],
    ),
    (
        "client_server",
        &[
            "rights",
            "read",
            "cluster",
            "entropy",
            "schema",
            "command",
            "storage",
            "machine",
            "network",
            "consensus",
            "event",
            "eventual",
            "tasks",
        ],
    ),
    (
        "eventual",
        &["clock", "entropy", "schema", "command", "storage", "machine", "network", "directory", "event", "tasks"],
    ),
    (
        "node",
        &[
            "backup",
            "clock",
            "cluster",
            "entropy",
            "schema",
            "command",
            "storage",
            "machine",
            "network",
            "consensus",
            "event",
            "eventual",
            "client_server",
            "migrations::StepList",
            "rights",
            "read::long",
            "directory",
            "system",
            "tasks",
        ],
    ),
    (
        "client",
        &[
            "read",
            "cluster",
            "entropy",
            "schema",
            "command",
            "storage",
            "machine",
            "network",
            "directory",
            "event",
            "eventual",
            "tasks",
        ],
    ),
    ("read", &["machine::last_number", "schema", "storage", "tasks"]),
    ("migrations", &["machine", "new_uuid", "schema"]),
    ("receipt", &[]),
    ("sequence", &["schema"]),
    (
        "handle",
        &[
            "backup",
            "clock",
            "cluster",
            "entropy",
            "schema",
            "command",
            "storage",
            "machine",
            "network",
            "directory",
            "consensus",
            "event",
            "eventual",
            "client_server",
            "rights",
            "node",
            "client",
            "migrations",
            "new_uuid",
            "read",
            "receipt",
            "tasks",
        ],
    ),
];

/// Modules that all others may use.
const USED_BY_ALL: &[&str] = &["batch_size", "collections", "error", "level", "memory", "sealing", "sync", "timing"];

/// Modules that may use all others. `lib` and `private` only re-export.
const UNRESTRICTED: &[&str] = &[
    "lib",
    "docs",
    "encryption",
    "prelude",
    "private",
    "store",
    "coordination",
    "tools",
    "console",
    "http",
    "testing",
    "fuzzing",
];

#[test]
fn modules_use_only_allowed_modules() {
    let mut violations = Vec::new();
    let files = library_files();
    let tests = test_files(&files);
    for path in files.into_iter().filter(|path| !tests.contains(path)) {
        let source = read(&path);
        violations.extend(forbidden_uses(&module_path(&path), &source, &display_path(&path)));
    }
    assert_none(violations);
}

#[test]
fn no_file_is_unused() {
    let files = workspace_files();
    let mut used: BTreeSet<PathBuf> = files.iter().filter(|path| is_target(path)).cloned().collect();
    let mut open: Vec<PathBuf> = used.iter().cloned().collect();
    while let Some(path) = open.pop() {
        for module in modules_declared(&read(&path), &path, is_target(&path)) {
            if module.exists() && used.insert(module.clone()) {
                open.push(module);
            }
        }
    }
    assert_none(
        files
            .iter()
            .filter(|path| !used.contains(*path))
            .map(|path| format!("{}: no `mod` declares this file: declare it or delete it", display_path(path)))
            .collect(),
    );
}

#[test]
fn the_readme_contains_the_test_command_of_ci() {
    let readme = fs::read_to_string(root().join("README.md")).expect("the README can be read");
    let ci = fs::read_to_string(root().join(".ci/run")).expect("the CI script can be read");
    let runs_first_tier = |line: &str| line.split('#').next().map(str::trim) == Some("cargo test");
    assert!(ci.lines().any(runs_first_tier) && readme.lines().any(runs_first_tier));
    assert!(readme.contains("cargo run -p netabase-examples --bin packages"));
}

/// Tests the checks themselves: each must accept the valid code here and reject the invalid code.
#[test]
fn the_checks_detect_invalid_code() {
    let store = ["storage".to_owned(), "redb".to_owned()];
    for (text, is_invalid) in [
        ("use crate::schema::Plan;", false),
        ("use crate::error::Error;", false),
        ("use crate::Error;", false),
        ("use super::layout;", false),
        ("use crate::network::Channel;", true),
        ("use crate::{schema, network::Channel};", true),
        ("use super::super::network;", true),
        ("fn f() { crate::consensus::go() }", true),
        ("fn f() { println!(\"{}\", crate::machine::VERSION) }", true),
        ("#[cfg(test)] mod tests { use crate::testing::ForgetfulDisk; }", false),
        ("mod inner { use super::super::super::network; }", true),
        ("mod inner { use super::super::schema; }", false),
        ("// crate::network is far away", false),
    ] {
        let violations = forbidden_uses(&store, &Source::parse(text).expect(text), "a file");
        assert_eq!(!violations.is_empty(), is_invalid, "{text}: {violations:?}");
    }
    let consensus = ["consensus".to_owned()];
    for (text, is_invalid) in [("use crate::schema::codec;", false), ("use crate::schema::Plan;", true)] {
        let violations = forbidden_uses(&consensus, &Source::parse(text).expect(text), "a file");
        assert_eq!(!violations.is_empty(), is_invalid, "{text}: {violations:?}");
    }
}

fn forbidden_uses(module: &[String], source: &Source, file: &str) -> Vec<String> {
    let Some(own) = module.first() else { return Vec::new() };
    // A file `fuzz.rs` belongs to `fuzzing`. It is in its module only to access private names.
    let is_outside = |part: &String| part == "tests" || part == "fuzz";
    if UNRESTRICTED.contains(&own.as_str()) || module.iter().any(is_outside) {
        return Vec::new();
    }
    let Some((_, allowed_uses)) = ALLOWED_USES.iter().find(|(name, _)| name == own) else {
        return vec![format!("{file}: the module `{own}` is not in `ALLOWED_USES`: add the modules that it may use")];
    };
    let known = |name: &str| ALLOWED_USES.iter().any(|(module, _)| *module == name) || UNRESTRICTED.contains(&name);
    source
        .crate_paths(module)
        .into_iter()
        // A name that is not a module is an item of the crate root, such as `Error`.
        .filter(|path| path[0] != *own && !USED_BY_ALL.contains(&path[0].as_str()) && known(&path[0]))
        .map(|path| path.join("::"))
        .filter(|path| {
            !allowed_uses
                .iter()
                .any(|allowed| path == allowed || path.strip_prefix(allowed).is_some_and(|rest| rest.starts_with("::")))
        })
        .map(|path| format!("{file}: `{own}` may not use `{path}`"))
        .collect()
}

pub(super) fn assert_none(violations: Vec<String>) {
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}
