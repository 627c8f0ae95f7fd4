//! Checks that the code of nodes and clients uses nothing that a simulation cannot repeat.

use crate::architecture::{assert_none, display_path, is_test_file, library_files, module_path, test_files};

/// The modules that run in a simulation, and decide when something happens.
const SIMULATED: &[&str] = &[
    "client",
    "client_server",
    "cluster",
    "consensus",
    "coordination",
    "event",
    "eventual",
    "handle",
    "node",
    "rights",
];

/// Texts that their code may not contain, and what to use instead.
const BANNED: &[(&str, &str)] = &[
    ("tokio::spawn", "`tasks::spawn`"),
    ("task::spawn", "the functions of `tasks`"),
    ("JoinSet", "the functions of `tasks`"),
    ("thread::spawn", "`tasks::spawn_thread`"),
    ("thread::Builder", "`tasks::spawn_thread`"),
    ("std::time::Instant", "`tasks::time::Instant`"),
    ("std::time::{Duration, Instant", "`tasks::time::Instant`"),
    ("web_time", "`tasks::time::Instant`"),
    ("HashMap::new", "`collections::HashMap`"),
    ("HashSet::new", "`collections::HashSet`"),
    ("PeerId::random", "`entropy`"),
];

#[test]
fn nodes_and_clients_use_only_what_a_simulation_replaces() {
    let files = library_files();
    let (tests, mut violations) = (test_files(&files), Vec::new());
    for path in files.iter().filter(|path| !is_test_file(path) && !tests.contains(*path)) {
        let is_in = |module: &&str| module_path(path)[0] == *module;
        if SIMULATED.iter().any(is_in) && !path.ends_with("fuzz.rs") {
            let text = std::fs::read_to_string(path).expect("a source file is text");
            violations.extend(find_violations(&text).iter().map(|found| format!("{}: {found}", display_path(path))));
        }
    }
    assert_none(violations);
}

#[test]
fn comments_and_tests_do_not_count() {
    let text = "// tokio::spawn\nselect! {\n biased;\n}\nselect! {\n a\n}\nHashMap::new()\nmod tests {\nJoinSet";
    assert_eq!(find_violations(text), ["`HashMap::new`: use `collections::HashMap`", "a `select!` without `biased;`"]);
}

fn find_violations(text: &str) -> Vec<String> {
    let lines = text.lines().map(str::trim).take_while(|line| *line != "mod tests {");
    let code: String = lines.filter(|line| !line.starts_with("//")).collect();
    let banned = BANNED.iter().filter(|(banned, _)| code.contains(banned));
    let unbiased = code.split("select! {").skip(1).filter(|branches| !branches.starts_with("biased;"));
    let banned = banned.map(|(banned, instead)| format!("`{banned}`: use {instead}"));
    banned.chain(unbiased.map(|_| "a `select!` without `biased;`".to_owned())).collect()
}
