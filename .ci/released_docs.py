#!/usr/bin/env python3
"""Checks that the Rust examples in the user docs of the last release compile, after the steps in the changelog.

`.ci/run released_docs` runs it. Its input is the JSON output of the lints, so the compiler gets their metadata. A Cargo project for
the examples would build the library a second time.

All examples form one crate. Each page becomes a file in which the examples keep their lines, so an error names the line of the page.
"""

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

RELEASE = "9cd425e6"
USER_DOCS = re.compile(r"README\.md|netabase/(docs/(?!internals/)|src/docs/).*\.md")
# The crates that the examples use.
CRATES = [
    "argon2",
    "axum",
    "futures",
    "netabase",
    "prometheus_client",
    "rusqlite",
    "serde",
    "serde_json",
    "tempfile",
    "thiserror",
    "tokio",
]


class Step(NamedTuple):
    """Replaces code in all examples. The changelog must show both forms."""

    old: str
    new: str


UPGRADE_STEPS: list[Step] = []

ROOT = Path(__file__).resolve().parent.parent
EXAMPLE = re.compile(r"^ *```rust.*\n((?:.*\n)*?) *```$", re.MULTILINE)
# Rustdoc compiles such a line without the mark, and does not show it.
HIDING_MARK = re.compile(r"^ *#( |$)", re.MULTILINE)


def git(*arguments: str) -> str:
    result = subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, encoding="utf-8", check=False)
    if result.returncode != 0:
        sys.exit(f"cannot read {RELEASE}: if this clone lacks it, run `git fetch --unshallow`")
    return result.stdout


def released_pages() -> dict[str, str]:
    """Returns the text of each page with an example, by its path."""
    paths = filter(USER_DOCS.fullmatch, git("ls-tree", "-r", "--name-only", RELEASE).splitlines())
    pages = {path: git("show", f"{RELEASE}:{path}") for path in paths}
    return {path: text for path, text in pages.items() if EXAMPLE.search(text)}


def to_rust(page: str) -> str:
    """Turns each example into a module, and all other lines into empty ones."""
    source = ""
    for example in EXAMPLE.finditer(page):
        line = page.count("\n", 0, example.start()) + 1
        source += "\n" * (line - 1 - source.count("\n"))

        code = HIDING_MARK.sub("", example[1])
        if "fn main" in code or "test_harness" in example[0]:
            source += f"mod line_{line} {{\n{code}}}"
        else:
            source += f"mod line_{line} {{ fn main() {{\n{code}}} }}"
    return source


def apply_step(step: Step, sources: dict[str, str]) -> dict[str, str]:
    changelog = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8")
    if step.old not in changelog or step.new not in changelog:
        sys.exit(f"CHANGELOG.md does not say that `{step.old}` becomes `{step.new}`: add that step")
    if not any(step.old in source for source in sources.values()):
        sys.exit(f"no example of {RELEASE} has `{step.old}`: delete that step from UPGRADE_STEPS")
    return {path: source.replace(step.old, step.new) for path, source in sources.items()}


def read_metadata_files() -> dict[str, str]:
    """Returns the metadata of each library in its newest version. Build scripts and macros use an `.rlib` instead."""
    libraries = []
    for message in map(json.loads, sys.stdin):
        if message["reason"] != "compiler-artifact" or message["profile"]["test"]:
            continue
        if len(message["filenames"]) == 1 and message["filenames"][0].endswith(".rmeta"):
            version = re.split("[#@]", message["package_id"])[-1]
            order = [int(number) for number in re.findall(r"\d+", version)]
            if "lib" in message["target"]["kind"]:
                libraries.append((order, message["target"]["name"], message["filenames"][0]))
    return {name: file for _, name, file in sorted(libraries)}


def compiles(sources: dict[str, str], metadata: dict[str, str]) -> bool:
    command = ["rustc", "examples.rs", "--edition=2024", "--test", "--emit=metadata", "--cap-lints=allow"]
    command.append(f"-Ldependency={Path(metadata['netabase']).parent}")
    command.extend(f"--extern={name}={metadata[name]}" for name in CRATES)

    with tempfile.TemporaryDirectory() as scratch:
        modules = ""
        for number, (path, source) in enumerate(sources.items()):
            file = Path(scratch, path)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(source, encoding="utf-8")
            modules += f'#[path = "{path}"] mod page_{number};\n'

        Path(scratch, "examples.rs").write_text(modules, encoding="utf-8")
        return subprocess.run(command, cwd=scratch, check=False).returncode == 0


def main() -> None:
    metadata = read_metadata_files()
    if missing := [name for name in CRATES if name not in metadata]:
        sys.exit(f"the lints have built no metadata for {', '.join(missing)}: run `.ci/run lints`")

    pages = released_pages()
    sources = {path: to_rust(text) for path, text in pages.items()}
    for step in UPGRADE_STEPS:
        sources = apply_step(step, sources)

    if not compiles(sources, metadata):
        sys.exit(f"an example of {RELEASE} no longer compiles: undo the break, or add it to CHANGELOG.md and to UPGRADE_STEPS")
    examples = sum(len(EXAMPLE.findall(text)) for text in pages.values())
    print(f"the {examples} examples in {len(pages)} pages of {RELEASE} compile")


if __name__ == "__main__":
    main()
