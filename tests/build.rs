//! Writes the source of the random schemas. `NETABASE_SCHEMAS=100..140` chooses other seeds.

#[expect(unreachable_pub, reason = "the library exports this module")]
#[path = "src/random_schema.rs"]
mod random_schema;

use std::path::Path;
use std::{env, fs};

use self::random_schema::RandomSchema;

fn main() -> Result<(), Box<dyn std::error::Error>> {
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
