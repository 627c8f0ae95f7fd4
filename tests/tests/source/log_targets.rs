//! Users filter their logs by targets such as `netabase::network`. The default target of an inner crate would begin otherwise.

use crate::architecture::{assert_none, display_path, library_files, module_path, root};

#[test]
fn the_inner_crates_log_as_modules_of_netabase() {
    let mut violations = Vec::new();
    let mut checked = 0;
    for path in library_files().iter().filter(|path| path.starts_with(root().join("netabase/crates"))) {
        let text = std::fs::read_to_string(path).expect("a source file is text");
        let code: String = text.split_whitespace().collect();
        let target = format!("netabase::{}", module_path(path)[0]);
        let is_declared = code.contains(&format!("LOG_TARGET:&str=\"{target}"));

        for call in code.split("tracing::").skip(1) {
            let after_name = call.trim_start_matches(|letter: char| letter.is_ascii_lowercase() || letter == '_');
            let Some(arguments) = after_name.strip_prefix("!(") else { continue };
            checked += 1;
            if !is_declared || !arguments.starts_with("target:LOG_TARGET") {
                violations.push(format!("{}: log with a `target: LOG_TARGET` below `{target}`", display_path(path)));
            }
        }
    }
    assert_ne!(checked, 0, "no call was found");
    assert_none(violations);
}
