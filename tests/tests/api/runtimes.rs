//! Callers without tokio, and with its clock paused. With a paused clock, a single node once reported "no majority", and outside
//! tokio a put panicked.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use netabase::prelude::*;
use netabase_tests::Note;

type Result = std::result::Result<(), Box<dyn std::error::Error>>;

const HOUR: Duration = Duration::from_secs(3_600);
const DEADLINE: Duration = Duration::from_secs(120);

/// Uses two nodes and two clients from their start to their shutdown.
async fn use_a_cluster(after_start: impl FnOnce()) -> Result {
    let root = tempfile::tempdir()?;
    let start = |name| Netabase::<Note>::start().data_dir(root.path().join(name)).listen("/ip4/127.0.0.1/tcp/0");
    let db = start("voter").await?;
    after_start();
    let learner = start("learner").join(db.invite(Role::Learner).await?).await?;
    let client = Netabase::<Note>::connect(db.shared_invite(Role::Client, HOUR).await?).await?;
    let invite = db.invite(Role::Client).await?;
    let member = Netabase::<Note>::connect(invite).identity(netabase::Identity::generate()).await?;

    for (id, handle) in (0..).zip([&db, &learner, &client, &member]) {
        let mut changes = handle.watch(Note::all()).await?;
        handle.put_record(Note::of(id)).await?;
        changes.next().await.ok_or("the watch has ended")??;
        handle.update_record::<Note>(id, |note| note.text.clear()).await?;
        handle.transaction(|tx| async move { tx.get_record::<Note>(id).await }).await?;
        let stored = handle.linearizable().get_record::<Note>(id).await?;
        assert_eq!(stored, Some(Note { text: String::new(), ..Note::of(id) }));
    }
    assert!(db.inspector()?.overview().await?.members.iter().all(|member| member.state.is_some()));

    db.backup(root.path().join("backup")).await?;
    Netabase::<Note>::restore(root.path().join("backup"), root.path().join("restored")).await?;
    for handle in [member, client, learner, db] {
        handle.shutdown().await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn calls_work_with_a_paused_clock_and_do_not_move_it() -> Result {
    tokio::time::advance(HOUR).await;
    let before = tokio::time::Instant::now();
    use_a_cluster(|| ()).await?;
    assert_eq!(before.elapsed(), Duration::ZERO);
    Ok(())
}

#[tokio::test]
async fn the_clock_may_be_paused_after_the_start() -> Result {
    use_a_cluster(tokio::time::pause).await
}

#[tokio::test(start_paused = true)]
async fn a_timeout_passes_in_real_time_while_the_clock_is_paused() -> Result {
    let root = tempfile::tempdir()?;
    let db = Netabase::<Note>::start().data_dir(root.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    let invite = db.shared_invite(Role::Reader, HOUR).await?;
    db.shutdown().await?;

    let timeout = Duration::from_millis(300);
    let began = Instant::now();
    assert!(netabase::tools::Inspector::connect(&invite, timeout).await.is_err());
    assert!(began.elapsed() >= timeout);
    Ok(())
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

#[test]
fn calls_work_without_tokio() -> Result {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut calls = pin!(use_a_cluster(|| ()));
    let began = Instant::now();
    while began.elapsed() < DEADLINE {
        match calls.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(result) => return result,
            Poll::Pending => thread::park_timeout(DEADLINE),
        }
    }
    Err("a call has not returned".into())
}
