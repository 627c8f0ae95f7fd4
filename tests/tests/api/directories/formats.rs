//! Each format that this program writes has a fixture, and a row in `format.md`.
//!
//! The numbers of a release are read from its files. So only new fixtures make this test pass after a number has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use redb::{ReadableDatabase, TableDefinition};

use netabase_tests::library::{source_file, source_folders};

use super::{fixtures, names_in, read_text, releases, unpack};

/// The name of each format, and the source file with its `const FORMAT`. Without that, its number is 1.
const FORMATS: &[(&str, &str)] = &[
    ("node metadata", "node/metadata.rs"),
    ("rows", "storage/layout.rs"),
    ("log", "consensus/log/layout.rs"),
    ("snapshot", "storage/archive.rs"),
    ("backup", "backup/format/parts.rs"),
    ("increment", "backup/format/increment.rs"),
    ("note of a series", "backup/place/note.rs"),
    ("eventual records", "eventual/layout.rs"),
    ("encrypted files", "sealing/head.rs"),
    ("folds", "eventual/local_copy/merged/folds.rs"),
    ("published values", "network/discovery/dht/signed_value.rs"),
];

/// The fixtures that the other modules open.
const OPENED: &[&str] = &[
    "backup.tar.gz",
    "browser.tar.gz",
    "commands",
    "converting.tar.gz",
    "copy.tar.gz",
    "devices.tar.gz",
    "edited.tar.gz",
    "encrypted-cluster.tar.gz",
    "encrypted.tar.gz",
    "engines.tar.gz",
    "failed-step.tar.gz",
    "folded.tar.gz",
    "founded-killed.tar.gz",
    "founded.tar.gz",
    "grown-killed.tar.gz",
    "grown.tar.gz",
    "half-switched.tar.gz",
    "increments.tar.gz",
    "installing.tar.gz",
    "json.tar.gz",
    "notes.tar.gz",
    "page.tar.gz",
    "private.tar.gz",
    "published-value",
    "recovering.tar.gz",
    "replaced.tar.gz",
    "removing.tar.gz",
    "scoped.tar.gz",
    "series.tar.gz",
    "spilled.tar.gz",
    "stuck.tar.gz",
    "switched.tar.gz",
    "tracker.tar.gz",
    "trial.tar.gz",
    "types.tar.gz",
    "written-at",
];

fn package() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../netabase")
}

/// Returns the value of the `const FORMAT` in a source file.
fn declared_number(file: &Path) -> Option<u32> {
    let source = read_text(file);
    let (_, declaration) = source.split_once("const FORMAT:")?;
    let number = declaration.split(['=', ';']).nth(1).and_then(|number| number.trim().parse().ok());
    Some(number.expect("a format is a literal number"))
}

/// Returns the number of each format that the fixtures of a release contain. `format.md` has the offsets.
fn stored_numbers(release: &str) -> BTreeMap<&'static str, u32> {
    let read = |path: PathBuf| fs::read(path).expect("the fixture has this file");
    let number_at = |bytes: &[u8], at: usize| u32::from_be_bytes(std::array::from_fn(|index| bytes[at + index]));
    let mut numbers = BTreeMap::new();

    // The number is a key of the checksum, and no byte of the file.
    numbers.extend(unpack(release, "folded").map(|_| ("folds", 1)));
    let encrypted = unpack(release, "encrypted");
    numbers.extend(encrypted.map(|files| ("encrypted files", number_at(&read(files.path().join("store")), 8))));
    if let Some(files) = unpack(release, "increments") {
        let first = |folder: PathBuf, ending| {
            names_in(&folder).iter().find(|name| name.ends_with(ending)).map(|name| read(folder.join(name)))
        };
        let increment = first(files.path().join("backups"), ".increment").expect("the fixture has an increment");
        let note = first(files.path().join("backups/.series"), ".json").expect("the fixture has a note");
        let note: serde_json::Value = serde_json::from_slice(&note).expect("a note is JSON");
        numbers.insert("increment", number_at(&increment, 8));
        numbers.extend(note["format"].as_u64().map(|format| ("note of a series", format as u32)));
    }
    // A commit that has only added an encoding of values has only the fixture for that.
    let Some(cluster) = unpack(release, "founded") else { return numbers };
    // bincode encodes a number below 251 as one byte.
    numbers.insert("node metadata", read(cluster.path().join("a/node"))[40].into());
    let log = redb::Database::open(cluster.path().join("a/log.redb")).expect("the log is a redb file");
    let log = log.begin_read().expect("the log can be read");
    let meta = log.open_table(TableDefinition::<&str, &[u8]>::new("meta")).expect("the log has this table");
    numbers.insert("log", meta.get("format").ok().flatten().expect("the log names its format").value()[0].into());

    let backup = read(unpack(release, "backup").expect("each release has a backup").path().join("backup"));
    let mut snapshot = &backup[..];
    if backup.starts_with(b"netaback") {
        numbers.insert("backup", number_at(&backup, 8));
        snapshot = &backup[28..];
    } else if let Some(streamed) = backup.strip_prefix(b"netabase backup, header last") {
        numbers.insert("backup", number_at(&backup[backup.len() - 28..], 8));
        snapshot = streamed;
    }
    numbers.extend([("snapshot", number_at(snapshot, 8)), ("rows", snapshot[16].into())]);

    if unpack(release, "private").is_some() {
        // `eventual.redb` stores no number of its own. Only its patched rows do, which the fixture `edited` has.
        numbers.insert("eventual records", 1);
        numbers.insert("published values", read(fixtures().join(release).join("published-value"))[0].into());
    }
    numbers
}

#[test]
fn each_format_has_a_fixture_and_is_documented() {
    let stored: Vec<_> = releases().into_iter().map(|release| (stored_numbers(&release), release)).collect();
    let documentation = read_text(&package().join("docs/internals/formats/format.md"));
    for (format, file) in FORMATS {
        let written_by = |number| {
            let releases = stored.iter().filter(move |(numbers, _)| numbers.get(format) == Some(&number));
            releases.map(|(_, release)| release)
        };
        let current = declared_number(&source_file(file).expect("the file of a format exists")).unwrap_or(1);
        assert!(
            written_by(current).next().is_some(),
            "no fixture has format {current} of {format}: commit the change, and run `tests/fixtures/write <commit>`"
        );
        for &number in stored.iter().filter_map(|(numbers, _)| numbers.get(format)) {
            let is_documented = |release| documentation.contains(&format!("| {format} | {number} | {release} |"));
            assert!(written_by(number).any(is_documented), "format.md has no row for format {number} of {format}");
        }
    }
}

#[test]
fn each_format_number_in_the_source_is_checked() {
    let mut folders = source_folders();
    while let Some(folder) = folders.pop() {
        for path in names_in(&folder).iter().map(|name| folder.join(name)) {
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") && declared_number(&path).is_some() {
                let is_checked = FORMATS.iter().any(|(_, file)| source_file(file).as_ref() == Some(&path));
                assert!(is_checked, "{} declares a format: add it to `FORMATS`, with a fixture", path.display());
            }
        }
    }
}

/// A released protocol level is final. The seeds of the fuzz target `peer_bytes` include samples of the commands in the log, and
/// the fixture `commands` has those of a release.
#[test]
fn released_commands_keep_their_bytes() {
    let hexadecimal = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let current: BTreeSet<String> = netabase::fuzzing::seeds().iter().map(|seed| hexadecimal(&seed.bytes)).collect();

    let mut compared = 0;
    for release in releases() {
        let Ok(commands) = fs::read_to_string(fixtures().join(&release).join("commands")) else { continue };
        for line in commands.lines() {
            let (name, bytes) = line.split_once(' ').expect("a line has a name and bytes");
            assert!(
                current.contains(bytes),
                "{name} of {release} has changed: keep it, and give the new form a new protocol level and a new seed"
            );
            compared += 1;
        }
    }
    assert!(compared > 0, "no release has the fixture `commands`");
}

#[test]
fn each_fixture_is_opened() {
    for release in releases() {
        for name in names_in(&fixtures().join(&release)) {
            assert!(OPENED.contains(&name.as_str()), "no test opens {release}/{name}");
        }
    }
}
