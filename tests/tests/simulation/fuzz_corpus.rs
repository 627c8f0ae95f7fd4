//! Runs every fuzz target on its corpus with a stable compiler, so that old findings stay fixed.
//!
//! `fuzz/corpus/TARGET.txt` has one line per input: a name, a space, and the bytes in hexadecimal. The lines are sorted.
//! `NETABASE_WRITE_SEEDS=1` writes the seeds again, which is necessary after a change of a format: see
//! `fuzz/README.md`.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use netabase::fuzzing::{TARGETS, seeds};

/// The maximum size of all inputs together.
const CORPUS_BYTES_MAX: usize = 300 << 10;

/// The names and the bytes of the inputs of a target. A name can occur several times.
type Corpus = BTreeSet<(String, Vec<u8>)>;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests are in a folder of the workspace").join("fuzz")
}

fn corpus_file(target: &str) -> PathBuf {
    folder().join("corpus").join(target).with_extension("txt")
}

fn names_in(folder: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    entries.map(|entry| entry.expect("the folder can be read").file_name().to_string_lossy().into_owned()).collect()
}

fn parse(text: &str) -> Option<Corpus> {
    let byte = |digits: &[u8]| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok();
    let input = |line: &str| {
        let (name, digits) = line.split_once(' ')?;
        Some((name.to_owned(), digits.as_bytes().chunks(2).map(byte).collect::<Option<_>>()?))
    };
    text.lines().map(input).collect()
}

fn format(corpus: &Corpus) -> String {
    let digits = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    corpus.iter().map(|(name, bytes)| format!("{name} {}\n", digits(bytes))).collect()
}

fn read(path: &Path) -> Corpus {
    let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let corpus = parse(&text).unwrap_or_else(|| panic!("{}: a line is not `NAME HEXADECIMAL`", path.display()));
    assert!(format(&corpus) == text, "{}: run `fuzz/run --pack` to sort the lines", path.display());
    corpus
}

fn run(name: &str) {
    let (_, target) = TARGETS.iter().find(|(target, _)| *target == name).expect("the target is in `TARGETS`");
    let corpus = read(&corpus_file(name));
    assert!(corpus.len() > 3, "{name} has no corpus");
    for input in corpus {
        // If the target panics, the last printed line is its input.
        print!("{}", format(&BTreeSet::from([input.clone()])));
        target(&input.1);
    }
}

macro_rules! targets {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() {
                run(stringify!($name));
            }
        )*

        #[test]
        fn every_target_has_a_test_a_binary_and_a_corpus() {
            let tests = BTreeSet::from([$(stringify!($name).to_owned()),*]);
            let targets: BTreeSet<String> = TARGETS.iter().map(|(name, _)| (*name).to_owned()).collect();
            assert_eq!(tests, targets, "the tests in this file must match `TARGETS`");
            let mut corpora = names_in(&folder().join("corpus"));
            corpora.retain(|name| name.ends_with(".txt"));
            let files = targets.iter().map(|name| format!("{name}.txt")).collect();
            assert_eq!(corpora, files, "`fuzz/corpus` must match `TARGETS`");
            let programs = targets.iter().map(|name| format!("{name}.rs")).collect();
            assert_eq!(names_in(&folder().join("fuzz_targets")), programs, "`fuzz/fuzz_targets` must match `TARGETS`");
            let manifest = fs::read_to_string(folder().join("Cargo.toml")).expect("the manifest can be read");
            for name in targets {
                assert!(manifest.contains(&format!("path = \"fuzz_targets/{name}.rs\"")), "`{name}` has no binary");
            }
        }
    };
}

targets! { archive chunks disk_bytes invite json keys operations peer_bytes records texts }

#[test]
fn the_seeds_match_the_current_formats() {
    let writes = std::env::var_os("NETABASE_WRITE_SEEDS").is_some();
    let seeds = seeds();
    for (target, _) in TARGETS {
        let path = corpus_file(target);
        let corpus = read(&path);
        let mut expected = corpus.clone();
        expected.retain(|(name, _)| !name.starts_with("seed-"));
        let seeds = seeds.iter().filter(|seed| seed.target == *target);
        expected.extend(seeds.map(|seed| (seed.name.clone(), seed.bytes.clone())));
        if writes {
            fs::write(&path, format(&expected)).expect("the file can be written");
        } else {
            assert!(
                corpus == expected,
                "{}: a format has changed: write the seeds again with `NETABASE_WRITE_SEEDS=1`",
                path.display()
            );
        }
    }
}

#[test]
fn the_corpus_is_small() {
    let inputs = TARGETS.iter().flat_map(|(name, _)| read(&corpus_file(name)));
    let bytes: usize = inputs.map(|(_, bytes)| bytes.len()).sum();
    assert!(bytes <= CORPUS_BYTES_MAX, "the corpus has {bytes} bytes: keep only minimised inputs that find something");
}

/// Tests `fuzz/run --unpack` and `--pack` on a copy.
#[test]
#[cfg(unix)]
fn a_corpus_can_be_unpacked_and_packed() {
    let copy = tempfile::tempdir().expect("a temporary directory can be created");
    let corpus = copy.path().join("fuzz/corpus");
    fs::create_dir_all(&corpus).expect("the folder can be created");
    fs::copy(folder().join("run"), copy.path().join("fuzz/run")).expect("the script can be copied");
    fs::copy(corpus_file("chunks"), corpus.join("chunks.txt")).expect("the corpus can be copied");
    let run = |action: &str| {
        let status = Command::new("bash").arg(copy.path().join("fuzz/run")).args([action, "chunks"]).status();
        assert!(status.expect("`bash` can be started").success(), "`fuzz/run {action}` failed");
    };

    run("--unpack");
    let mut expected = read(&corpus_file("chunks"));
    let files = names_in(&corpus.join("chunks")).into_iter();
    let unpacked = files.map(|name| fs::read(corpus.join("chunks").join(name)).expect("the listed file can be read"));
    assert_eq!(unpacked.collect::<BTreeSet<_>>(), expected.iter().map(|(_, bytes)| bytes.clone()).collect());

    for (file, name) in [("0a1b2c", "fuzzed"), ("found-new", "found-new")] {
        let bytes = [file.as_bytes(), b"\0\n\\%\xff\0"].concat();
        fs::write(corpus.join("chunks").join(file), &bytes).expect("the file can be written");
        expected.insert((name.to_owned(), bytes));
    }
    run("--pack");
    assert_eq!(read(&corpus.join("chunks.txt")), expected);
}
