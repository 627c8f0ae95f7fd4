//! Searches all files for records and private keys, while another process writes them in each way, and after it has ended without a shutdown.

use std::collections::BTreeSet;
use std::env;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use netabase::{Keypair, Migrations, NetworkKey, Role, StoreKind};
use netabase_tests::{DEADLINE, NoteV2, wait_until};

use super::*;

const CHILD_TEST: &str = "encryption::markers::only_plain_files_show_records_and_keys";
/// `on` or `off`. Makes that test the child.
const CHILD_ENCRYPTION: &str = "NETABASE_CHILD_ENCRYPTION";

/// Gives each handle a key, or none.
#[derive(Clone, Copy)]
struct Options {
    is_encrypted: bool,
}

impl Options {
    fn start<S: netabase::Schema>(self, dir: &str) -> Result<Start<S>> {
        let start = Netabase::start().data_dir(dir).listen("/ip4/127.0.0.1/tcp/0").memory_bytes(64 << 20);
        Ok(if self.is_encrypted { start.encryption_key(key(1)).backup_encryption(recipients()?) } else { start })
    }

    fn store<S: netabase::Schema>(self) -> Result<StoreOptions<S>> {
        let options = Store::options().memory_bytes(64 << 20);
        Ok(if self.is_encrypted { options.encryption_key(key(2)).backup_encryption(recipients()?) } else { options })
    }

    fn connect(self, invite: netabase::Invite) -> netabase::Connect<Records> {
        let connect = Netabase::connect(invite);
        if self.is_encrypted { connect.encryption_key(key(3)) } else { connect }
    }
}

/// Returns the handles, which must still run when the process ends.
async fn use_cluster(options: Options) -> Result<Vec<Netabase<Records>>> {
    let db = options.start::<Records>("node")?.backups("scheduled", Duration::from_secs(1), 1).await?;
    write(&db).await?;
    // This compacts both stores and rewrites the log. A new node then needs a snapshot.
    db.remove_record::<Note>(0).await?;
    db.remove_record::<Memo>(0).await?;
    db.forget_history().await?;

    let mut handles = vec![db.clone()];
    for (dir, kind) in [("learner", StoreKind::Redb), ("memory", StoreKind::Memory)] {
        handles.push(options.start(dir)?.store(kind).join(db.invite(Role::Learner).await?).await?);
    }
    handles.push(options.connect(db.invite(Role::Client).await?).data_dir("copy").await?);
    handles.push(options.connect(db.invite(Role::Client).await?).identity_file("client.key").await?);
    for handle in &handles {
        write(handle).await?;
    }

    // The next backup may have begun before the writes, but not the one after it.
    let last_backup = async || db.status().await.ok().and_then(|status| status.backups?.last);
    for _ in 0..2 {
        let earlier = last_backup().await;
        wait_until(async || last_backup().await != earlier).await;
    }
    db.backup("node.backup").await?;
    Ok(handles)
}

/// The rehearsal of this migration exceeds its memory, so it uses a temporary file.
fn migrate_store(options: Options) -> Result<Store<NoteV2>> {
    let large = |id| Note { text: MARKER.repeat(5_000), ..note(id) };
    options.store::<Note>()?.open("notes", StoreKind::Redb)?.put_records((0..60).map(large))?;

    let steps = Migrations::<NoteV2>::new().for_each("rename", |tx, note: NoteV2| {
        tx.put_record(NoteV2 { text: note.text.replacen('a', "A", 1), ..note }).map(drop)
    });
    let store = options.store()?.migrations(steps).open("notes", StoreKind::Redb)?;
    store.backup("notes.backup")?;
    Ok(store)
}

async fn work_and_exit(options: Options) -> Result {
    let _cluster = use_cluster(options).await?;
    let private = options.start::<Memo>("private")?.private_network(NetworkKey::generate()?).await?;
    for id in 0..RECORDS {
        private.put_record(memo(id)).await?;
    }
    let _store = migrate_store(options)?;
    std::process::exit(0)
}

fn has_private_key(bytes: &[u8]) -> bool {
    const KEY_BYTES: usize = 68;
    let mut places = memchr::memmem::find_iter(bytes, &[8, 1, 18, 64]);
    places.any(|at| bytes.get(at..at + KEY_BYTES).is_some_and(|key| Keypair::from_protobuf_encoding(key).is_ok()))
}

/// What the searches have seen, by the paths below the root.
#[derive(Default)]
struct Seen {
    files: BTreeSet<String>,
    readable: BTreeSet<String>,
}

impl Seen {
    /// A file may vanish at any moment.
    fn search(&mut self, root: &Path, folder: &Path) {
        for path in folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path()) {
            // The link of an open file also leads to one without a name.
            let place = path.read_link().unwrap_or_else(|_| path.clone());
            let Ok(name) = place.strip_prefix(root).map(|name| name.display().to_string()) else { continue };
            if path.is_dir() && place == path {
                self.search(root, &path);
            } else if !name.ends_with("reserve") && (place == path || name.ends_with("(deleted)")) {
                let bytes = fs::read(&path).unwrap_or_default();
                if has_marker(&bytes) || has_private_key(&bytes) {
                    self.readable.insert(name.clone());
                }
                self.files.insert(name);
            }
        }
    }
}

fn watch_child(encryption: &str) -> Result<Seen> {
    let directory = tempfile::tempdir()?;
    let root = directory.path().canonicalize()?;
    let mut child = Command::new(env::current_exe()?);
    child.args(["--exact", CHILD_TEST, "--nocapture"]).envs([(CHILD_ENCRYPTION, encryption)]).env("TMPDIR", &root);
    let mut child = child.current_dir(&root).stdout(Stdio::null()).spawn()?;

    let mut seen = Seen::default();
    let deadline = Instant::now() + 4 * DEADLINE;
    while child.try_wait()?.is_none() && Instant::now() < deadline {
        seen.search(&root, &root);
        seen.search(&root, format!("/proc/{}/fd", child.id()).as_ref());
    }
    child.kill()?;
    assert!(child.wait()?.success());
    seen.search(&root, &root);
    Ok(seen)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_plain_files_show_records_and_keys() -> Result {
    if let Ok(encryption) = env::var(CHILD_ENCRYPTION) {
        return work_and_exit(Options { is_encrypted: encryption == "on" }).await;
    }

    let plain = watch_child("off")?;
    let encrypted = watch_child("on")?;
    println!("plain: {:?}\nencrypted: {:?}", plain.readable, encrypted.files);
    assert_eq!(encrypted.readable, BTreeSet::new());

    let lasting = "node/store.redb node/eventual.redb node/log.journal node/identity.key node.backup learner/store.redb \
        memory/store.snapshot copy/eventual.journal copy/identity.key client.key private/eventual.journal notes notes.backup";
    for name in lasting.split_whitespace() {
        assert!(plain.readable.contains(name) && encrypted.files.contains(name), "{name}");
    }
    assert!(plain.readable.iter().any(|name| name.starts_with("scheduled/")));
    Ok(())
}
