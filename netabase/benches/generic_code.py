#!/usr/bin/env python3
"""Counts the lines of LLVM IR that one more record type adds to the user's crate, in the dev profile.

The type is that of the README, with five calls. Prints its largest functions, and fails above LINES_MAX.

    generic_code.py              builds with cargo, in target/generic-code
    generic_code.py COMMAND...   runs `COMMAND... SOURCE OUTPUT FLAG...` instead, for a library that is already built
"""

import collections
import pathlib
import shutil
import subprocess
import sys
import tempfile

LINES_MAX = 13_000
ROOT = pathlib.Path(__file__).resolve().parents[2]

RECORD = """
#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize, NetabaseSchema)]
struct NAME {
    #[netabase(key)] id: u64,
    #[netabase(unique)] email: String,
    #[netabase(index)] city: String,
    balance: i64,
}

impl NAME {
    async fn call(db: &Netabase<App>) -> netabase::Result<()> {
        db.put_record(NAME { id: 7, email: "ada@example.org".into(), city: "Paris".into(), balance: 10 }).await?;
        db.get_record::<NAME>(7).await?;
        db.query(NAME::by_city("Paris")).await?;
        db.update_record::<NAME>(7, |account| account.balance += 5).await?;
        db.remove_record::<NAME>(7).await?;
        Ok(())
    }
}
"""

MAIN = """
use netabase::prelude::*;

#[derive(NetabaseSchema)]
enum App { VARIANTS }

#[tokio::main]
async fn main() -> netabase::Result<()> {
    let db = Netabase::<App>::start().await?;
    CALLS
    db.shutdown().await
}
"""

MANIFEST = """
[package]
name = "generic-code"
edition = "2024"

[workspace]

[dependencies]
netabase = { path = "../../netabase" }
serde = { version = "1", features = ["derive"] }
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
"""


def program(types):
    names = [f"Account{number}" for number in range(types)]
    main = MAIN.replace("VARIANTS", ", ".join(f"{name}({name})" for name in names))
    main = main.replace("CALLS", " ".join(f"{name}::call(&db).await?;" for name in names))
    return main + "".join(RECORD.replace("NAME", name) for name in names)


def llvm_ir(types):
    with tempfile.TemporaryDirectory() as directory:
        source = pathlib.Path(directory, "main.rs")
        source.write_text(program(types))
        output = source.with_suffix(".ll")
        flags = [f"--emit=llvm-ir={output}", "-Ccodegen-units=1", "-Cdebuginfo=0"]

        if sys.argv[1:]:
            subprocess.run([*sys.argv[1:], source, output, *flags], check=True)
        else:
            package = ROOT / "target/generic-code"
            (package / "src").mkdir(parents=True, exist_ok=True)
            (package / "Cargo.toml").write_text(MANIFEST)
            shutil.copy(ROOT / "Cargo.lock", package)
            shutil.copy(source, package / "src")
            subprocess.run(["cargo", "rustc", "--quiet", "--", *flags], cwd=package, check=True)
        return output.read_text()


def lines_by_function(ir):
    """Counts the instructions in the bodies. A comment above each definition has its name."""
    lines = collections.Counter()
    name = None
    is_body = False
    for line in ir.splitlines():
        if line.startswith("define "):
            is_body = True
        elif line == "}":
            is_body = False
        elif is_body and line.startswith("  "):
            lines[name] += 1
        elif not is_body and line.startswith("; ") and not line.startswith("; Function Attrs"):
            name = line[2:]
    return lines


def main():
    two = lines_by_function(llvm_ir(2))
    three = lines_by_function(llvm_ir(3))
    for name, lines in (three - two).most_common(20):
        print(f"{lines:6} {name}")

    added = three.total() - two.total()
    print(f"{added:,} lines for each record type, and {two.total() - 2 * added:,} for the program")
    if added > LINES_MAX:
        sys.exit(f"that is more than {LINES_MAX:,}: move code into functions without type parameters")


if __name__ == "__main__":
    main()
