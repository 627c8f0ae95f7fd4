//! Checks the source code: which module may use which, banned names, and unused files.
//!
//! `netabase/docs/architecture.md` lists the main modules in an order that the table below must allow.

mod files;
mod source;

use std::{collections::BTreeSet, fs, path::PathBuf};

pub(super) use files::{display_path, is_test_file, library_files, module_path, root, test_files};
use files::{is_target, read, rust_files, workspace_files};
use source::{Source, modules_declared};

/// For each module of the library, the modules that it may use in addition to `USED_BY_ALL`.
const ALLOWED_USES: &[(&str, &[&str])] = &[
    ("batch_size", &["simulated"]),
    ("clock", &["simulated"]),
    ("collections", &["simulated"]),
    ("entropy", &["simulated"]),
    ("error", &[]),
    ("level", &[]),
    ("new_uuid", &["clock", "entropy"]),
    ("simulated", &[]),
    ("sync", &[]),
    ("system", &[]),
    ("tasks", &["simulated", "system", "testing::follows_paused_clock"]),
    ("timing", &[]),
    ("schema", &[]),
    (
        "command",
        &["clock", "schema", "storage::Mark", "storage::Ticket", "storage::UpgradePlan", "storage::Violations"],
    ),
    ("storage", &["clock", "entropy", "schema", "system"]),
    ("machine", &["entropy", "schema", "command", "storage"]),
    ("network", &["clock", "entropy", "simulated", "system", "tasks"]),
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
            "eventual::SyncEvent",
            "eventual::WriteRefusal",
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
            "storage::ReadOnlyFile",
            "storage::RemovalPhase",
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
        "client_server",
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
        "eventual",
        &["clock", "entropy", "schema", "command", "storage", "machine", "network", "directory", "event", "tasks"],
    ),
    (
        "node",
        &[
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
    ("read", &["schema", "storage", "tasks"]),
    ("receipt", &["command"]),
    (
        "handle",
        &[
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
            "node",
            "client",
            "new_uuid",
            "read",
            "receipt",
            "tasks",
        ],
    ),
];

/// Modules that all others may use.
const USED_BY_ALL: &[&str] = &["batch_size", "collections", "error", "level", "sync", "timing"];

/// Modules that may use all others. `lib` and `private` only re-export.
const UNRESTRICTED: &[&str] = &[
    "lib",
    "deprecated",
    "docs",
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

/// Names that no source file may contain, and what to do instead.
const BANNED: &[(&str, &str)] = &[
    ("unbounded", "every queue is bounded by a named constant"),
    ("unbounded_channel", "every queue is bounded by a named constant"),
    ("UnboundedSender", "every queue is bounded by a named constant"),
    ("UnboundedReceiver", "every queue is bounded by a named constant"),
    ("thread::sleep", "wait for a condition, not for a fixed time"),
];

/// Files that may call `thread::sleep`, each with the reason.
const SLEEP_ALLOWED: &[(&str, &str)] = &[
    ("netabase/crates/schema/src/schema/recheck.rs", "lets the clock advance between two calls of a default"),
    (
        "netabase/crates/store/src/storage/fjall.rs",
        "polls the threads of fjall, which do not report when they have finished",
    ),
    ("netabase/crates/base/src/tasks/native.rs", "polls for closed files, and for room in the queue of the log"),
    ("tests/src/processes.rs", "polls another process, with a deadline"),
    ("tests/src/processes/dht.rs", "polls another process, with a deadline"),
    ("tests/src/processes/acknowledged.rs", "polls the output of other processes, with a deadline"),
    ("tests/src/processes/freezer.rs", "tests how long a process is suspended"),
    ("tests/src/processes/private.rs", "polls other processes, with a deadline"),
    ("tests/tests/processes/chain.rs", "polls other processes, with a deadline"),
    ("tests/tests/processes/crash.rs", "tests kills at random times"),
    ("tests/tests/processes/cuts.rs", "tests how long a node is disconnected"),
    ("tests/tests/processes/discovery/published.rs", "polls other processes, with a deadline"),
    ("tests/tests/processes/fire.rs", "tests faults at random times"),
    ("tests/tests/processes/hosts.rs", "tests faults at random times"),
    ("tests/tests/processes/hosts/leaders.rs", "counts the changes of the leader during a fixed time"),
    ("tests/tests/processes/nat.rs", "polls the connections of the kernel, with a deadline"),
    ("tests/tests/processes/networks.rs", "polls the nodes of other runtimes, with a deadline"),
    ("tests/tests/processes/upgrading.rs", "polls other processes, with a deadline"),
    ("tests/tests/processes/large.rs", "measures writes per second, and polls with a deadline"),
];

/// Files that may read the system clock, each with the reason. A clock can be set back, so no order may depend on it.
const CLOCK_ALLOWED: &[(&str, &str)] = &[
    ("netabase/crates/base/src/clock.rs", "reads the system clock for the files below"),
    ("netabase/crates/sync/src/eventual/future_rows.rs", "the first protocol level refuses rows from the future"),
    (
        "netabase/crates/sync/src/eventual/scopes/serve.rs",
        "tells devices the time, so that they upload no row from the future",
    ),
    (
        "netabase/crates/sync/src/eventual/scopes/contact.rs",
        "the wait for lost writes lasts across starts; a wrong clock leaves at least the wait for one member",
    ),
    ("netabase/src/testing/mod.rs", "sets the clock wrong for tests"),
    ("netabase/src/testing/simulation.rs", "gives tests the virtual time"),
    ("netabase/crates/base/src/simulated.rs", "replaces the system clock in a simulation"),
    ("netabase/crates/schema/src/schema/key/std_time.rs", "encodes a `SystemTime` as a key, and reads no clock"),
    (
        "netabase/crates/store/src/command/entry.rs",
        "an id contains its creation time as information for people; its random part makes it unique",
    ),
    ("netabase/crates/schema/src/schema/expiry.rs", "only the type of a field, whose value comes from the user"),
    ("netabase/crates/store/src/storage/view.rs", "hides expired records from readers; `apply` reads all rows"),
    ("netabase/src/new_uuid.rs", "the time only sorts the keys; their random part makes them unique"),
    ("netabase/src/store/expire.rs", "a store without a node has no other clock"),
    ("netabase/src/consensus/member/answer.rs", "voters report their time, which decides when records expire"),
    (
        "netabase/src/consensus/member/chores.rs",
        "the leader compares the clocks of a majority; `apply` uses only the time in the log",
    ),
    (
        "netabase/crates/sync/src/eventual/local_copy.rs",
        "the last write wins by the clocks, but a write always has a greater time than the one that it replaces",
    ),
    (
        "netabase/crates/network/src/network/discovery/dht/requests.rs",
        "published records expire a day after they were signed, on nodes that have nothing else in common",
    ),
    ("netabase/crates/network/src/network/discovery/dht/node.rs", "removes these records"),
    ("netabase/crates/network/src/network/discovery/dht/members.rs", "signs a contact like these records"),
    ("netabase/src/handle/published/marker.rs", "signs a marker like these records"),
    ("netabase/src/handle/published/publishing.rs", "signs these records with the time"),
    ("netabase/src/handle/published/content.rs", "hides published records with a `ttl` that have expired"),
    ("netabase/src/coordination.rs", "sets the end of a lease; fencing does not depend on it"),
    ("netabase/crates/network/src/network/peer_limits.rs", "refuses connections with an expired shared invite"),
    ("netabase/src/node/manage.rs", "reports the time, so that the doctor finds a wrong clock"),
    ("netabase/src/tools/survey.rs", "compares that time with its own"),
    ("netabase/crates/base/src/entropy.rs", "a fallback for systems without a random number generator"),
    ("netabase/src/consensus/member/membership.rs", "the member that receives an invite checks whether it has expired"),
    (
        "netabase/src/cluster/invite.rs",
        "an invite expires; checked by the new node and by the member, never in `apply`",
    ),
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
fn no_banned_name_is_used() {
    let mut violations = Vec::new();
    for path in workspace_files() {
        let display_path = display_path(&path);
        if !SLEEP_ALLOWED.iter().any(|(file, _)| *file == display_path) {
            violations.extend(banned_names(&read(&path), &display_path));
        }
    }
    assert_none(violations);
}

#[test]
fn only_listed_files_read_the_system_clock() {
    let mut violations = Vec::new();
    let files = library_files();
    let tests = test_files(&files);
    for path in files.into_iter().filter(|path| !is_test_file(path) && !tests.contains(path) && !is_target(path)) {
        let names_a_clock =
            read(&path).all_paths().iter().any(|path| path.iter().any(|part| part == "SystemTime" || part == "clock"));
        let display_path = display_path(&path);
        if names_a_clock && !CLOCK_ALLOWED.iter().any(|(file, _)| *file == display_path) {
            violations
                .push(format!("{display_path}: `SystemTime`: a clock can be set back at any time; use `Instant`"));
        }
    }
    assert_none(violations);
}

#[test]
fn only_tests_call_unwrap() {
    let mut violations = Vec::new();
    for folder in ["netabase/src", "netabase/crates", "netabase/cli/src", "netabase-macros/src", "examples/src"] {
        let files = rust_files(&root().join(folder));
        let tests = test_files(&files);
        for path in files.into_iter().filter(|path| !is_test_file(path) && !tests.contains(path)) {
            if read(&path).unwraps_outside_tests() {
                violations.push(format!("{}: `unwrap()`: use `expect` and name the invariant", display_path(&path)));
            }
        }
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
    let tests: Vec<&str> = ci.lines().filter(|line| line.starts_with("cargo test ")).collect();
    assert_eq!(tests.len(), 1, "the CI script must run the tests exactly once: {tests:?}");
    assert!(readme.contains(tests[0]), "README.md does not name `{}`", tests[0]);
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
    for (text, is_invalid) in [
        ("fn f() { std::thread::sleep(d) }", true),
        ("use std::thread; fn f() { thread::sleep(d) }", true),
        ("fn f() { tokio::time::sleep(d) }", false),
        ("use tokio::sync::mpsc::unbounded_channel;", true),
        ("fn f() { select! { _ = futures::channel::mpsc::unbounded() => {} } }", true),
    ] {
        let violations = banned_names(&Source::parse(text).expect(text), "a file");
        assert_eq!(!violations.is_empty(), is_invalid, "{text}: {violations:?}");
    }
    for (text, unwraps) in [
        ("fn f() { x.unwrap() }", true),
        ("fn f() { vec![x.unwrap()] }", true),
        ("fn f() { x.unwrap_or(1) }", false),
        ("#[cfg(test)] mod tests { fn f() { x.unwrap() } }", false),
        ("#[test] fn f() { x.unwrap() }", false),
    ] {
        assert_eq!(Source::parse(text).expect(text).unwraps_outside_tests(), unwraps, "{text}");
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

fn banned_names(source: &Source, file: &str) -> Vec<String> {
    let paths = source.all_paths();
    BANNED
        .iter()
        .filter(|(banned, _)| {
            let banned: Vec<&str> = banned.split("::").collect();
            paths.iter().any(|path| path.windows(banned.len()).any(|part| part.iter().eq(&banned)))
        })
        .map(|(banned, reason)| format!("{file}: `{banned}` is banned: {reason}"))
        .collect()
}

pub(super) fn assert_none(violations: Vec<String>) {
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}
