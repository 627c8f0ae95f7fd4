//! The web page of the test `browser`. It connects to a cluster, uses each kind of call once, and then writes notes until the
//! test tells it to stop.
//!
//! ```text
//! test ── /invite ──▶ page ── WebSocket ──▶ members
//!      ◀── /report ──      "<word> <rest>" after each step
//! ```

#![cfg(target_family = "wasm")]

pub mod copy;
pub mod memo;
pub mod next_release;
#[path = "../../src/note.rs"]
pub mod note;
pub mod records;
pub mod store;

use std::error::Error;

use netabase::{Change, Changes, Netabase, Record as _};
use wasm_bindgen::prelude::*;

use self::note::Note;

#[wasm_bindgen]
extern "C" {
    /// Returns the invite for this page.
    async fn invite() -> JsValue;
    /// Sends a line to the test. Returns what the page has to do next.
    async fn report(line: &str) -> JsValue;
}

// For the pages that are written in JavaScript.
netabase_javascript::export!(records::Records);

/// The greatest id of the notes that the test writes in a loop. The single steps use greater ids.
const LOOP_END: u64 = 1_000_000;

/// Runs when the page has loaded.
#[wasm_bindgen]
pub async fn use_cluster() {
    let line = match run().await {
        Ok(written) => format!("done {written}"),
        Err(error) => format!("failed {error}"),
    };
    report(&line).await;
}

type Result<T> = std::result::Result<T, Box<dyn Error>>;

async fn run() -> Result<u64> {
    let invite = invite().await.as_string().unwrap_or_default();
    let db = Netabase::<Note>::connect(invite.parse()?).await?;
    report("connected").await;
    use_each_call(&db).await?;
    report("used").await;
    write_until_stopped(&db).await
}

async fn use_each_call(db: &Netabase<Note>) -> Result<()> {
    let (one, other) = (LOOP_END + 1, LOOP_END + 2);
    db.put_records([Note::of(one), Note::of(other)]).await?;
    check(db.get_record::<Note>(one).await? == Some(Note::of(one)), "a client reads its own write")?;
    check(db.query(Note::range(one..)).await?.len() == 2, "a query finds both notes")?;
    db.update_record::<Note>(one, |note| note.text = "changed".into()).await?;
    let read = db.linearizable().get_record::<Note>(one).await?;
    check(read.is_some_and(|note| note.text == "changed"), "a linearizable read returns the update")?;

    let mut changes = db.watch(Note::range(one..)).await?;
    let swap = async |tx: netabase::Tx<Note>| {
        let moved = tx.get_record::<Note>(one).await?.map(|note| note.text);
        tx.remove_record::<Note>(one)?;
        tx.update_record::<Note>(other, |note| note.text = moved.clone().unwrap_or_default()).await?;
        Ok(moved)
    };
    let (_, moved) = db.transaction(swap).await?;
    check(moved.as_deref() == Some("changed"), "a transaction returns the value of its closure")?;
    check(matches!(next(&mut changes).await?, Change::Remove { .. }), "the watch reports the removal")?;
    check(matches!(next(&mut changes).await?, Change::Put { .. }), "the watch reports the update")?;
    check(db.count(Note::range(one..)).await? == 1, "one note is left")?;
    db.remove_record::<Note>(other).await?;
    Ok(())
}

/// Inserts notes while the test kills members. An insertion that is made twice fails, and so does a watch that misses one.
async fn write_until_stopped(db: &Netabase<Note>) -> Result<u64> {
    let mut changes = db.watch(Note::range(..LOOP_END)).await?;
    for id in 0..LOOP_END {
        db.insert_record(Note::of(id)).await?;
        check(db.get_record::<Note>(id).await?.is_some(), "a client reads its own write, also at another member")?;
        check(next(&mut changes).await?.key().0 == id, "the watch reports each note once, in order")?;
        if report(&format!("written {id}")).await.as_string().as_deref() == Some("stop") {
            let count = db.linearizable().count(Note::range(..LOOP_END)).await?;
            check(count == id + 1, "all notes are there")?;
            return Ok(count);
        }
    }
    Ok(LOOP_END)
}

async fn next(changes: &mut Changes<Note>) -> Result<Change<Note>> {
    Ok(changes.next().await.ok_or("the watch has ended")??)
}

/// Fails if the condition does not hold.
fn check(holds: bool, condition: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(format!("violated: {condition}").into()) }
}
