//! Writes the source of the random schemas, and collects the documentation examples of the inner crates.

#[expect(unreachable_pub, reason = "the library exports this module")]
#[path = "src/random_schema.rs"]
mod random_schema;

use std::path::Path;
use std::{env, fs};

use self::random_schema::RandomSchema;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const INNER_CRATES: &str = "../netabase/crates";

fn main() -> Result {
    println!("cargo::rerun-if-changed={INNER_CRATES}");
    let examples = examples_in(Path::new(INNER_CRATES))?;
    assert!(examples.contains("use netabase::"), "no example was found in {INNER_CRATES}");
    fs::write(Path::new(&env::var("OUT_DIR")?).join("inner_examples.md"), examples)?;

    write_random_schemas()
}

/// Returns the code blocks of the doc comments in a file or folder, as Markdown.
///
/// They use `netabase`. If an inner crate depended on it to run them, its unit tests would build all crates after each edit.
fn examples_in(path: &Path) -> Result<String> {
    if path.is_dir() {
        return fs::read_dir(path)?.map(|entry| examples_in(&entry?.path())).collect();
    }
    if path.extension().is_none_or(|extension| extension != "rs") {
        return Ok(String::new());
    }

    let source = fs::read_to_string(path)?;
    let comments: Vec<&str> = source.lines().filter_map(|line| line.trim_start().strip_prefix("///")).collect();
    let comments = comments.join("\n");
    let blocks = comments.split("```").skip(1).step_by(2);
    Ok(blocks.map(|block| format!("{}\n\n```{block}```\n\n", path.display())).collect())
}

/// `NETABASE_SCHEMAS=100..140` chooses other seeds.
fn write_random_schemas() -> Result {
    println!("cargo::rerun-if-env-changed=NETABASE_SCHEMAS");
    let seeds = env::var("NETABASE_SCHEMAS").unwrap_or_else(|_| "0..6".to_owned());
    let (first, end) = seeds.split_once("..").ok_or("NETABASE_SCHEMAS must be a range, such as 100..140")?;
    let mut source = String::new();
    for seed in first.parse()?..end.parse()? {
        source += &RandomSchema::of(seed).source(&format!("Row{seed}"));
        source += &format!("#[test]\nfn schema_{seed}() {{ compare::<Row{seed}>({seed}) }}\n");
    }
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("random_schemas.rs"), source)?)
}
