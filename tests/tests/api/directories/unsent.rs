//! Devices and the copy of a web page, with writes that no node has received.

use std::fs;
use std::path::Path;
use std::time::Duration;

use netabase::{Invite, Netabase, NetabaseSchema, Record, Result, Role, WriteRefusal};
use netabase_tests::wait_until;
use serde::{Deserialize, Serialize};

use super::encrypted::KEY;
use super::tasks::{
    CREATED, DEVICES, EDITED, ENCRYPTED_DEVICE, MOVE_TARGET, MOVED_TO_FOLDER, MOVED_TO_KEY, MOVED_TO_TEAM, OTHER_TEAM,
    REMOVED, TEAM, Task, UNCHANGED, edit, sent_tasks, task,
};
use super::{ANY_PORT, for_each_release, read_text};

/// Returns the tasks of one device after its writes.
fn changed_tasks(first: u64) -> Vec<Task> {
    let mut edited = task(first + EDITED);
    edit(&mut edited);

    let mut tasks = vec![
        task(first + UNCHANGED),
        edited,
        Task { folder: "done".into(), ..task(first + MOVED_TO_FOLDER) },
        Task { team: OTHER_TEAM, ..task(first + MOVED_TO_TEAM) },
        Task { id: first + MOVE_TARGET, ..task(first + MOVED_TO_KEY) },
    ];
    tasks.extend(CREATED.map(|offset| task(first + offset)));
    tasks
}

/// Returns all tasks in key order, with the writes of the devices that `has_writes` names.
fn all_tasks(has_writes: impl Fn(&str) -> bool) -> Vec<Task> {
    let of_device = |(name, first)| if has_writes(name) { changed_tasks(first) } else { sent_tasks(first) };
    let mut tasks: Vec<Task> = DEVICES.into_iter().flat_map(of_device).collect();
    tasks.sort_by_key(|task| (task.team, task.id));
    tasks
}

async fn compare(db: &Netabase<Task>, expected: &[Task]) -> Result<()> {
    assert_eq!(db.query(Task::all()).await?, expected);
    for folder in ["inbox", "done"] {
        let in_folder: Vec<Task> = expected.iter().filter(|task| task.folder == folder).cloned().collect();
        assert_eq!(db.query(Task::by_folder(folder)).await?, in_folder);
    }
    Ok(())
}

async fn open_device(folder: &Path, name: &str, invite: Invite) -> Result<Netabase<Task>> {
    let connect = Netabase::<Task>::connect(invite).data_dir(folder.join(name)).scoped();
    if name == ENCRYPTED_DEVICE { connect.encryption_key(KEY).await } else { connect.await }
}

fn has_journal(directory: &Path) -> bool {
    fs::metadata(directory.join("eventual.journal")).is_ok_and(|journal| journal.len() > 0)
}

#[tokio::test(flavor = "multi_thread")]
async fn devices_keep_their_unsent_puts_removals_and_moves() {
    for_each_release("devices", async |folder| -> Result<()> {
        for (name, first) in DEVICES {
            assert_eq!(has_journal(&folder.join(name)), name != "stopped", "the journal of `{name}`");
            let device = open_device(&folder, name, read_text(&folder.join("invite")).parse()?).await?;
            compare(&device, &all_tasks(|writer| writer == name)).await?;
            assert_eq!(device.get_record::<Task>((TEAM, first + REMOVED)).await?, None);

            // The new tasks, and the five that have another value or none. The move to a key adds one.
            let unsent_in_team = CREATED.count() as u64 + 6;
            let unsent: Vec<_> = device.scopes::<u64>().await?.iter().map(|it| (it.scope, it.unsent)).collect();
            assert_eq!(unsent, [(TEAM, unsent_in_team), (OTHER_TEAM, 1)], "`{name}`");
            device.shutdown().await?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_unsent_puts_removals_and_moves_of_devices_arrive_or_come_back() {
    for_each_release("devices", async |folder| -> Result<()> {
        let node = Netabase::<Task>::start().data_dir(folder.join("node")).listen(ANY_PORT).await?;
        compare(&node, &all_tasks(|_| false)).await?;

        // The new invite has the new address.
        let invite = node.shared_invite(Role::Client, Duration::from_secs(600)).await?;
        let mut devices = Vec::new();
        for (name, _) in DEVICES {
            let device = open_device(&folder, name, invite.clone()).await?;
            wait_until(async || device.synced().await.is_ok()).await;

            // A removal of 0.1.x does not state what it has seen, also not that of a move.
            let refused = device.refused_writes::<Task>().await?;
            assert_eq!(refused.len(), 3, "`{name}`: {refused:?}");
            for write in refused {
                assert_eq!((write.record, write.reason), (None, WriteRefusal::Changed));
                assert_eq!(device.get_record::<Task>((TEAM, write.key.id)).await?, Some(task(write.key.id)));
                device.retry_refused_write(write.id).await?;
            }
            wait_until(async || device.synced().await.is_ok()).await;
            devices.push(device);
        }

        let expected = all_tasks(|_| true);
        compare(&node, &expected).await?;
        for device in devices {
            wait_until(async || device.query(Task::all()).await.is_ok_and(|tasks| tasks == expected)).await;
            compare(&device, &expected).await?;
            device.shutdown().await?;
        }
        node.shutdown().await
    })
    .await;
}

/// As in `tests/browser/src/memo.rs`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Memo {
    #[netabase(key)]
    id: u64,
}

/// The files come from the private file system of a killed Chromium. Outside a browser, the same code reads them through other
/// file handles.
#[tokio::test(flavor = "multi_thread")]
async fn the_copy_of_a_page_opens_with_its_journal_and_sends_its_writes() {
    for_each_release("page", async |folder| -> Result<()> {
        let stored: u64 = read_text(&folder.join("stored")).parse().expect("a number");
        let memos = |count| Vec::from_iter((0..count).map(|id| Memo { id }));
        assert!(has_journal(&folder.join("copy")));

        let node = Netabase::<Memo>::start().data_dir(folder.join("node")).listen(ANY_PORT).await?;
        assert_eq!(node.query(Memo::all()).await?, memos(10));
        let copy = Netabase::<Memo>::connect(node.invite(Role::Client).await?).data_dir(folder.join("copy")).await?;
        assert_eq!(copy.query(Memo::all()).await?, memos(stored));

        copy.put_record(Memo { id: stored }).await?;
        wait_until(async || copy.synced().await.is_ok()).await;
        assert_eq!(node.query(Memo::all()).await?, memos(stored + 1));
        copy.shutdown().await?;
        node.shutdown().await
    })
    .await;
}
