#!/usr/bin/env python3
"""Measures the figures, and writes them into figures.md, traffic.md, puts.svg and the README. Needs Linux, etcd and an idle machine.

When a part ends, it replaces the text between `<!-- PART -->` and `<!-- end -->`. So an interrupted run keeps its finished parts.
The tables of the README combine several parts, so they take their numbers from figures.md.
"""

import argparse
import json
import os
import re
import shlex
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
SCRATCH = ROOT / "target/figures"
FIGURES = ROOT / "netabase/docs/reference/figures.md"
TRAFFIC = ROOT / "netabase/docs/internals/traffic.md"
CHART = ROOT / "netabase/docs/reference/puts.svg"
README = ROOT / "README.md"

PEERS = "cargo run --release --manifest-path netabase/benches/peers/Cargo.toml --"
SYSTEMS = {"embedded": "Netabase in your program", "client": "Through a client", "http": "Over HTTP", "etcd": "etcd"}
MICROSECONDS = {"ns": 1e-3, "µs": 1, "ms": 1e3, "s": 1e6}
TIME = r"([\d.]+[nµm]?s)"

# The new text of each file.
Texts = dict[Path, str]


@dataclass
class Peers:
    """Runs the comparison with other databases."""

    program: str
    is_trial: bool

    def size(self, records: int) -> int:
        return 100_000 if self.is_trial else records

    def run(self, arguments: str) -> str:
        shorter = "--turns 1 --seconds 1" if self.is_trial else ""
        return run(f"{self.program} {arguments} {shorter}")

    def report(self, arguments: str) -> dict[str, Any]:
        if not shutil.which("etcd"):
            raise ValueError("etcd is not installed: on Debian, run `apt-get install etcd-server`")
        self.run(f"{arguments} --json target/figures/report.json")
        return json.loads((SCRATCH / "report.json").read_text())


@dataclass
class Comparison:
    """A row of `--shop` or `--lists`. The speed is a multiple of SQLite's."""

    name: str
    netabase_us: float
    sqlite_us: float
    speed: float

    def cells(self) -> list[str | float]:
        return [self.netabase_us, self.sqlite_us, self.speed]


def puts(peers: Peers) -> Texts:
    arguments = "--puts --only etcd,client,embedded --callers 1,16,256 --seconds 10 --turns 3"
    report = peers.report(f"{arguments} --svg target/figures/chart.svg")
    medians = {(result["system"], result["callers"]): result["median"] for result in report["results"]}
    systems = ["embedded", "client", "etcd"]
    callers = sorted({count for _, count in medians})
    etcd = f"etcd {report['versions']['etcd']}"

    def table_of(value: str, unit: float) -> str:
        rows = ([count, *(medians[system, count][value] / unit for system in systems)] for count in callers)
        return table(["Callers", SYSTEMS["embedded"], SYSTEMS["client"], etcd], rows)

    return {
        CHART: (SCRATCH / "chart.svg").read_text(),
        FIGURES: paragraphs(
            "Puts per second:",
            table_of("per_second", 1),
            "The 99th percentile of the latency, in ms:",
            table_of("p99_us", 1e3),
            "The memory of the largest process, in MiB:",
            table_of("memory_bytes", 2**20),
            origin(f"peers {arguments}"),
        ),
    }


def calls(peers: Peers) -> Texts:
    arguments = "--gets --checkouts --only etcd,client,embedded,http --callers 32 --seconds 2 --turns 3"
    results = peers.report(arguments)["results"]
    rates = {(result["operation"], result["system"]): result["median"]["per_second"] for result in results}
    rows = (
        [operation.replace("_", " "), *(rates.get((operation, system), "–") for system in SYSTEMS)]
        for operation in ["local_get", "linearizable_get", "checkout"]
    )
    return {FIGURES: paragraphs(table(["Per second, 32 callers", *SYSTEMS.values()], rows), origin(f"peers {arguments}"))}


def shop(peers: Peers) -> Texts:
    orders = peers.size(2_000_000)
    arguments = f"--shop {orders} --seconds 1 --turns 5"
    # The row `written` would take two more minutes.
    names = "disk;put;update;create;checkout;eventual put;put, 32 callers;create, 32 callers;checkout, 32 callers;removal"
    output = peers.run(f"{arguments} --rows '{names}'")
    rows = comparisons(output)
    [(netabase, sqlite)] = find(r"disk +(\d+ MB) +(\d+ MB)", output)

    return {
        FIGURES: paragraphs(
            table(["Write", "Netabase", "SQLite", "Times as fast"], ([row.name, *row.cells()] for row in rows)),
            f"A minute after the load, the directory of the node has {netabase}, and the files of SQLite {sqlite}.",
            origin(f"peers {arguments}"),
        ),
    }


def growth(peers: Peers) -> Texts:
    records = peers.size(2_000_000)
    arguments = f"--growth {records} --turns 1"
    rows = []
    for keys, engine, options in [("ascending", "redb", ""), ("random", "redb", "--random"), ("random", "fjall", "--random --fjall")]:
        [values] = find(r"^median(.+)", peers.run(f"{arguments} {options}"))
        first, last, _, disk_percent, memory_mib, restart_ms = map(float, values.split())
        # A record has 100 bytes, so a percent is one byte for each.
        rows.append([records, keys, engine, first, last, disk_percent * records / 1e6, memory_mib, restart_ms / 1e3])

    head = ["Records", "Keys", "Engine", "Per second at first", "At the end", "Disk, MB", "Memory, MiB", "Restart, s"]
    return {FIGURES: paragraphs(table(head, rows), origin(f"peers {arguments} [--random] [--fjall]"))}


def lists(peers: Peers) -> Texts:
    records = peers.size(1_000_000)
    arguments = f"--lists {records} --turns 5"
    # Each query runs twice: with a tenth of the records, and then with all.
    queries: dict[str, list[Comparison]] = {}
    for row in comparisons(peers.run(arguments)):
        queries.setdefault(row.name, []).append(row)

    head = ["Query", f"Netabase, {records // 10:,} records", "SQLite", "Times as fast", f"Netabase, {records:,}", "SQLite", "Times as fast"]
    rows = ([name, *tenth.cells(), *full.cells()] for name, (tenth, full) in queries.items())
    return {FIGURES: paragraphs(table(head, rows), origin(f"peers {arguments}"))}


def imports(peers: Peers) -> Texts:
    command = f"cargo bench -p netabase-cli --bench import -- {peers.size(1_000_000)} 3"
    output = run(command)
    rows = []
    for source in ["SQLite", "CSV"]:
        turns = find(rf"^ +\d+ +{source} +([\d.]+) +(\d+)$", output)
        seconds = statistics.median(float(seconds) for seconds, _ in turns)
        peak_mib = max(int(peak_mib) for _, peak_mib in turns)
        rows.append([source, seconds, peak_mib])

    return {FIGURES: paragraphs(table(["Source", "Seconds", "Peak memory of the command, MiB"], rows), origin(command))}


def failover(_: Peers) -> Texts:
    command = "env NETABASE_FAILOVER_TURNS=20 cargo test --workspace --test processes failover::writes_continue -- --nocapture --test-threads 1"
    causes = {"killed": "is killed", "stopped": "is shut down"}
    found = find(rf"(killed|stopped), \d+ turns: p50 {TIME}.* max Some\({TIME}", run(command))
    rows = ([causes[cause], microseconds(median) / 1e3, microseconds(longest) / 1e3] for cause, median, longest in found)
    return {FIGURES: paragraphs(table(["The leader", "Median, ms", "Maximum, ms"], rows), "This build is not optimised.", origin(command))}


def devices(_: Peers) -> Texts:
    command = "cargo test --workspace --bench devices -- 100"
    output = run(command)

    def worst(pattern: str) -> str:
        return max(find(pattern, output), key=float)

    rows = [
        ["1,000 small scopes arrive on a device", worst(r"arrive in (\S+)") + " s"],
        ["a write of a device reaches another device, at the 99th percentile", worst(r"reaches a device in (\S+)") + " round trips"],
        ["it reaches a copy", worst(r"reaches a copy in (\S+)") + " round trips"],
        ["a keystroke in 50 KB, from one device to another", worst(r"to another: (\d+)") + " bytes"],
        ["a write among 3 nodes after 20 restarts, with 100 scopes", worst(r"100 scopes, 20 restarts: (\d+)") + " bytes"],
    ]
    return {TRAFFIC: paragraphs(table(["Case", "Result"], rows), origin(command))}


def voters(_: Peers) -> Texts:
    command = "cargo test --workspace --bench simulated -- voters"
    head, *rows = (line.split(" | ") for line in find(r"^\| (.+) \|$", run(command)))
    return {TRAFFIC: paragraphs(table(head, rows), origin(command))}


PARTS: dict[str, Callable[[Peers], Texts]] = {
    part.__name__: part for part in [puts, calls, shop, growth, lists, imports, failover, devices, voters]
}


def summary(page: str) -> str:
    """Returns the tables of the README, with the numbers in the text of figures.md."""
    parts = dict(find(r"(?s)<!-- (\w+) -->(.+?)<!-- end -->", page))

    def row(part: str, name: str) -> list[str]:
        return find(rf"^\| {name} \| (.+) \|$", parts[part])[0].split(" | ")

    def calls_without_http(name: str) -> list[str]:
        embedded, client, _, etcd = row("calls", name)
        return [embedded, client, etcd]

    def times(part: str, name: str) -> list[str]:
        # The times of a query among all records come last.
        *_, netabase, sqlite, _ = row(part, name)
        return [f"{netabase} µs", f"{sqlite} µs"]

    next_to_etcd = [
        ["durable writes, 1 caller", *row("puts", "1")],
        ["durable writes, 256 callers", *row("puts", "256")],
        ["reads of the latest write, 32 callers", *calls_without_http("linearizable get")],
        ["competing transactions, 32 callers", *calls_without_http("checkout")],
    ]
    next_to_sqlite = [
        ["store a record", *times("shop", "put")],
        ["the same per record, with 32 callers against SQLite's one writer", *times("shop", "put, 32 callers")],
        ["update a record", *times("shop", "update")],
        ["a transaction with three writes", *times("shop", "checkout")],
        ["read a record by its key", *times("lists", "get")],
        ["read 20 records through an index", *times("lists", "page")],
        ["search without an index", *times("lists", "scan")],
        ["sort 25,000 records", *times("lists", "sorted stream")],
        ["disk space", *find(r"\d+ MB", parts["shop"])],
    ]
    origins = {find(r"Measured with (.+? cores)", parts[part])[0] for part in ["puts", "calls", "shop", "lists"]}
    return paragraphs(
        table(["Three nodes, per second (more is better)", *row("puts", "Callers")], next_to_etcd),
        table(["One node with 1 to 2 million records (less is better)", "Netabase", "SQLite"], next_to_sqlite),
        f"Measured with {' and '.join(sorted(origins))}, with all nodes on one machine.",
    )


def run(command: str) -> str:
    """Shows the output of a command while it runs, and returns it."""
    print(f"$ {command}", flush=True)
    lines = []
    with subprocess.Popen(shlex.split(command), cwd=ROOT, stdout=subprocess.PIPE, text=True) as process:
        for line in process.stdout or []:
            print(line, end="", flush=True)
            lines.append(line)
    if process.returncode != 0:
        raise subprocess.CalledProcessError(process.returncode, command)
    return "".join(lines)


def find(pattern: str, text: str) -> list[Any]:
    """Fails without a match, so that a changed output never gives an empty table."""
    found = re.findall(pattern, text, re.MULTILINE)
    if not found:
        raise ValueError(f"no line matches `{pattern}`: adapt this script to the output")
    return found


def microseconds(duration: str) -> float:
    number = duration.rstrip("nµms")
    return float(number) * MICROSECONDS[duration.removeprefix(number)]


def comparisons(output: str) -> list[Comparison]:
    found = find(rf"^  (.+?) +{TIME} +{TIME} +([\d.]+)$", output)
    return [Comparison(name, microseconds(netabase), microseconds(sqlite), float(speed)) for name, netabase, sqlite, speed in found]


def cell(value: str | float) -> str:
    """Rounds a number to two or three digits, since the others are noise."""
    if isinstance(value, str):
        return value
    if isinstance(value, int) or value >= 10:
        return f"{float(f'{value:.3g}'):,.0f}"
    return f"{value:.1f}" if value >= 1 else f"{value:.2f}"


def table(head: list[str], rows: Iterable[Iterable[Any]]) -> str:
    return "\n".join(f"| {' | '.join(map(cell, row))} |" for row in [head, ["---"] * len(head), *rows])


def paragraphs(*texts: str) -> str:
    return "\n\n".join(texts)


def origin(command: str) -> str:
    [version] = find(r'^version = "(.+)"', (ROOT / "Cargo.toml").read_text())
    model = re.search(r"model name\s*: (.+)", Path("/proc/cpuinfo").read_text())
    processor = model[1] if model else os.uname().machine
    return f"Measured with {version} on {len(os.sched_getaffinity(0))} cores ({processor}): `{command}`."


def write(file: Path, part: str, text: str) -> None:
    if file.suffix == ".md":
        before, start, rest = file.read_text().partition(f"<!-- {part} -->")
        _, end, after = rest.partition("<!-- end -->")
        if not end:
            raise ValueError(f"{file} has no place for this text: add `<!-- {part} -->` and `<!-- end -->`\n{text}")
        text = paragraphs(before + start, text, end + after)
    file.write_text(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)}; by default all")
    parser.add_argument("--peers", type=Path, metavar="FILE", help="use this release build of netabase-peers")
    parser.add_argument("--trial", action="store_true", help="test this script with small sizes, on copies of the pages in target/figures")
    options = parser.parse_args()
    if unknown := [part for part in options.parts if part not in PARTS]:
        parser.error(f"unknown part `{unknown[0]}`: choose from {', '.join(PARTS)}")

    peers = Peers(shlex.quote(str(options.peers.resolve())) if options.peers else PEERS, options.trial)
    SCRATCH.mkdir(parents=True, exist_ok=True)
    if options.trial:
        shutil.copy(FIGURES, SCRATCH)
        shutil.copy(TRAFFIC, SCRATCH)
        shutil.copy(README, SCRATCH)

    def target(file: Path) -> Path:
        return SCRATCH / file.name if options.trial else file

    remaining = options.parts or list(PARTS)
    for part in remaining.copy():
        began = time.monotonic()
        try:
            for file, text in PARTS[part](peers).items():
                write(target(file), part, text)
            write(target(README), "summary", summary(target(FIGURES).read_text()))
        except (OSError, ValueError, subprocess.CalledProcessError) as error:
            print(f"{part} failed: {error}", file=sys.stderr)
        except KeyboardInterrupt:
            break
        else:
            remaining.remove(part)
            print(f"{part} is written, after {time.monotonic() - began:.0f} s", flush=True)
    if remaining:
        sys.exit(f"these parts are not written, so run them again: {' '.join(remaining)}")


if __name__ == "__main__":
    main()
