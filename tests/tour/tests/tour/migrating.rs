//! A migration step moves a retired field to another type. It fails once, and the corrected program continues at that record.

use netabase::prelude::*;
use netabase::store::Store;
use netabase::{MigrationState, Migrations, Result};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note")]
struct OldNote {
    #[netabase(key)]
    id: u64,
    is_starred: bool,
    colour: u8,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Note {
    #[netabase(key)]
    id: u64,
    #[netabase(retired = 2, moved_by = "stars")]
    #[serde(skip)]
    is_starred: bool,
    #[netabase(retired = 2, discarded)]
    #[serde(skip)]
    colour: u8,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Star {
    #[netabase(key)]
    note: u64,
}

#[derive(NetabaseSchema)]
enum App {
    Note(Note),
    Star(Star),
}

const STARS: [Star; 3] = [Star { note: 1 }, Star { note: 3 }, Star { note: 5 }];

fn old_notes() -> impl Iterator<Item = OldNote> {
    (1..=5).map(|id| OldNote { id, is_starred: id % 2 == 1, colour: 7 })
}

fn steps(failing_note: Option<u64>) -> Migrations<App> {
    Migrations::new().for_each("stars", move |tx, note: Note| {
        if note.is_starred {
            // This fails if a note counts twice.
            tx.insert_record(Star { note: note.id })?;
        }
        if failing_note == Some(note.id) { Err(Error::abort("a bug")) } else { Ok(()) }
    })
}

#[track_caller]
fn assert_names_the_third_note(error: Option<Error>) {
    let Some(Error::MigrationFailed { step, key, .. }) = error else { panic!("the step must fail: {error:?}") };
    assert_eq!(step, "stars");
    assert_eq!(key.as_deref(), Some("3"));
}

#[test]
fn a_store_moves_a_field_before_it_is_erased() -> Result<()> {
    let directory = tempfile::tempdir().or_abort()?;
    let path = directory.path().join("store");
    Store::<OldNote>::open(&path, StoreKind::Redb)?.put_records(old_notes())?;

    let open = |failing_note| Store::open_with_migrations(&path, StoreKind::Redb, steps(failing_note));
    assert_names_the_third_note(open(Some(3)).err());
    assert_eq!(Store::<OldNote>::open(&path, StoreKind::Redb)?.count(OldNote::all())?, 5);
    assert_eq!(open(None)?.query(Star::all())?, STARS);

    // The step is done, so its bug no longer matters.
    let notes = open(Some(3))?.query(Note::all())?;
    assert_eq!(Vec::from_iter(notes.iter().map(|note| (note.is_starred, note.colour))), [(false, 0); 5]);
    Ok(())
}

#[tokio::test]
async fn a_single_node_starts_after_its_steps() -> Result<()> {
    let directory = tempfile::tempdir().or_abort()?;
    let old = Netabase::<OldNote>::start().data_dir(directory.path()).await?;
    old.put_records(old_notes()).await?;
    old.shutdown().await?;

    let start = |failing_note| Netabase::<App>::start().data_dir(directory.path()).migrations(steps(failing_note));
    assert_names_the_third_note(start(Some(3)).await.err());
    Netabase::<OldNote>::start().data_dir(directory.path()).await?.shutdown().await?;

    let db = start(None).await?;
    assert_eq!(db.query(Star::all()).await?, STARS);
    assert_eq!(db.status().await?.migrations[0].state, MigrationState::Done);
    db.shutdown().await
}

#[tokio::test]
async fn the_errors_lead_to_a_step_that_fills_a_new_reference() -> Result<()> {
    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(name = "post")]
    struct OldPost {
        #[netabase(key)]
        id: u64,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    struct Post {
        #[netabase(key)]
        id: u64,
        #[netabase(since = 2, references(Self))]
        thread: u64,
    }

    let directory = tempfile::tempdir().or_abort()?;
    let old = Netabase::<OldPost>::start().data_dir(directory.path()).await?;
    old.put_record(OldPost { id: 1 }).await?;
    old.shutdown().await?;

    let start = || Netabase::<Post>::start().data_dir(directory.path());
    let advice = start().await.expect_err("there is no post 0").to_string();
    assert!(advice.contains("set it in a migration step"), "{advice}");

    let steps = Migrations::new().for_each("threads", |tx, post: Post| tx.put_record(Post { thread: post.id, ..post }));
    let db = start().migrations(steps).await?;
    db.put_record(Post { id: 2, thread: 1 }).await?;
    assert_eq!(db.query(Post::by_thread(1)).await?, [1, 2].map(|id| Post { id, thread: 1 }));
    db.shutdown().await
}
