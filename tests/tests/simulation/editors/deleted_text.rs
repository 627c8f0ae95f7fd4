//! Deleted letters reach no new copy and no new backup.

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{NetabaseSchema, Result, Text};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{KEY, Kind, Note, body, cluster_with, open, pause, simulate, start};

fn contains(bytes: &[u8], word: &str) -> bool {
    bytes.windows(word.len()).any(|part| part == word.as_bytes())
}

async fn on_new_copy(cluster: &Cluster<Note>, kind: Kind) -> Result<Vec<u8>> {
    let device = Device::default();
    start(cluster, kind, &device).await?.shutdown().await?;
    Ok(device.file())
}

/// Regression: only the start of an app that had typed a password dropped it after its deletion.
#[test]
fn a_deleted_password_stops_spreading_while_an_offline_edit_keeps_its_place() {
    simulate(async |_| {
        let mut cluster = cluster_with("Agenda.").await?;
        let device = Device::default();
        let ada = start(&cluster, Kind::Device, &device).await?;
        ada.update_record::<Note>(KEY, |note| note.body.push_str(" tulip-4711 rose-0815 lily-42 end")).await?;
        ada.synced().await?;
        ada.shutdown().await?;
        let bob = start(&cluster, Kind::Device, &Device::default()).await?;
        bob.pause_sync()?;
        bob.update_record::<Note>(KEY, |note| note.body.insert(13, "!")).await?;

        // Each start of the node is another writer, which must outrank the last one.
        for password in ["tulip-4711", "rose-0815", "lily-42"] {
            assert!(contains(&on_new_copy(&cluster, Kind::Device).await?, password));
            let mut editor = open(&cluster.node(0)).await?;
            editor.remove(7..8 + password.len())?;
            editor.close().await?;
            sleep(Duration::from_secs(100)).await;

            for kind in [Kind::Device, Kind::Copy] {
                assert!(!contains(&on_new_copy(&cluster, kind).await?, password), "{kind:?} {password}");
            }
            let (_, backup) = cluster.node(0).backup_to(Vec::new()).await?;
            assert!(contains(&backup, "Agenda.") && !contains(&backup, password));
            cluster.stop(0).await?;
            cluster.restart(0).await?;
        }

        bob.resume_sync()?;
        pause().await;
        assert_eq!(body(&bob).await?.as_deref(), Some("Agenda.! end"));
        assert_eq!(bob.refused_writes::<Note>().await?, []);
        Ok(())
    });
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Book {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    body: Text,
}

#[test]
fn the_daily_pass_drops_the_deleted_words_of_a_long_text_on_all_nodes() {
    simulate(async |_| {
        let mut cluster = Cluster::<Book>::start(3).await?;
        let words = Vec::from_iter((0..6).map(|number| format!("secret-{number} ")));
        let body = words.concat() + &"and so on ".repeat(2_000);
        cluster.node(0).put_record(Book { id: 1, body: body.into() }).await?;

        for (round, word) in words.iter().enumerate() {
            pause().await;
            let length = word.len();
            cluster.node(1).update_record::<Book>(1, move |book| book.body.remove(0..length)).await?;
            pause().await;
            // A pass follows each start.
            cluster.stop(round % 3).await?;
            cluster.restart(round % 3).await?;
            sleep(Duration::from_secs(60)).await;

            for node in (0..3).map(|host| cluster.node(host)) {
                let (_, backup) = node.backup_to(Vec::new()).await?;
                assert!(contains(&backup, "and so on") && !contains(&backup, word), "{word}");
                assert!(node.audit().await?.repaired.is_empty());
            }
        }
        Ok(())
    });
}

/// Regression: a node noted 1,024 changed records, and left the others for the next day.
#[test]
fn a_word_that_is_deleted_from_many_records_stops_spreading() {
    simulate(async |_| {
        const BOOKS: u64 = 1_100;
        let mut cluster = Cluster::<Book>::start(1).await?;
        cluster.node(0).put_records((0..BOOKS).map(|id| Book { id, body: "secret and so on".into() })).await?;
        cluster.stop(0).await?;
        cluster.restart(0).await?;
        pause().await;

        let node = cluster.node(0);
        let deletions = (0..BOOKS).map(|id| node.update_record::<Book>(id, |book| book.body.remove(0..7)));
        futures::future::try_join_all(deletions).await?;
        sleep(Duration::from_secs(120)).await;

        let (_, backup) = node.backup_to(Vec::new()).await?;
        assert!(contains(&backup, "and so on") && !contains(&backup, "secret"));
        Ok(())
    });
}
