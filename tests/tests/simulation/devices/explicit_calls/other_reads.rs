//! Saves of a read that the node lacks, or that is one of another record.

mod json_saves;

use std::time::Duration;

use netabase::testing::Cluster;
use netabase::{ClientRules, Error, Result};
use serde_json::json;
use tokio::time::sleep;

use super::{KEY, Note, OldNote, note, read, simulate, through_json};

const LACKS: &str = "lacks changes";
const REUSED: &str = "used again";
const EXCHANGE_TIME: Duration = Duration::from_secs(20);

async fn under_read_rule() -> Result<Cluster<Note>> {
    let rules = ClientRules::new(|token: &str| Some(token.to_owned()))
        .allow_reads_by_key::<Note>(|_: &String, _| true)
        .allow_writes(|_: &String, _: Option<&Note>, _: Option<&Note>| true);
    Cluster::start(1).client_rules(rules).await
}

fn typed(saved: &Note, text: &str) -> Note {
    let mut edited = saved.clone();
    edited.body.set(text);
    edited
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(outcome: Result<T>, cause: &str) {
    assert!(matches!(&outcome, Err(Error::InvalidCall { reason, .. }) if reason.contains(cause)), "{outcome:?}");
}

#[test]
fn a_save_waits_for_the_previous_one_at_another_node() {
    simulate(async |_| {
        let cluster = Cluster::<Note>::start(2).await?;
        cluster.delay_messages(Duration::from_millis(100)..Duration::from_millis(150));
        let mut saved = note("ada", "tea");
        cluster.node(1).put_record(saved.clone()).await?;

        for (turn, text) in ["tea r", "tea ri", "tea r", "tea ru", "tea rum"].into_iter().enumerate() {
            let edited = typed(&saved, text);
            cluster.node(turn % 2).save_changes(&saved, &edited).await?;
            saved = edited;
        }
        sleep(EXCHANGE_TIME).await;
        assert_eq!(read(&cluster.node(1)).await?, saved);
        Ok(())
    });
}

/// Regression: the backspace had no effect, and a record that only the first node had got its text twice.
#[test]
fn after_a_failover_a_save_fails_until_the_earlier_ones_arrive() {
    simulate(async |_| {
        let mut cluster = Cluster::<Note>::start(3).await?;
        let client = cluster.client().await?;
        client.put_record(note("ada", "List: tea")).await?;
        sleep(Duration::from_secs(2)).await;

        for from in 0..3 {
            cluster.cut(from, (from + 1) % 3);
            cluster.cut(from, (from + 2) % 3);
        }
        let known = typed(&read(&client).await?, "List: tea ri");
        let new = Note { id: 2, ..note("ada", "List: tea ri") };
        client.put_records([known.clone(), new.clone()]).await?;
        let mut first = 0;
        while read(&cluster.node(first)).await? != known {
            first += 1;
        }
        cluster.crash(first).await;
        cluster.heal();
        sleep(EXCHANGE_TIME).await;

        // This edit does not need the missing text.
        let known = typed(&known, "My List: tea ri");
        client.put_record(known.clone()).await?;

        let editors = [known, new].map(|saved| (typed(&saved, "My List: tea rum"), saved));
        for (edited, saved) in &editors {
            assert_refused(client.save_changes(saved, edited).await, LACKS);
            assert_refused(client.put_record(edited.clone()).await, LACKS);
        }

        cluster.restart(first).await?;
        sleep(EXCHANGE_TIME).await;
        for (edited, saved) in editors {
            client.save_changes(&saved, &edited).await?;
            assert_eq!(client.get_record::<Note>((1, edited.id)).await?, Some(edited));
        }
        Ok(())
    });
}

/// Regression: Ada's put showed her the text of Bob.
#[test]
fn a_read_that_a_restore_has_lost_stays_out_of_the_next_record() {
    simulate(async |_| {
        let mut cluster = under_read_rule().await?;
        cluster.stop(0).await?;
        let backup = cluster.copy_directory(0);
        cluster.restart(0).await?;
        cluster.node(0).put_record(note("ada", "diary")).await?;
        let saved = read(&cluster.node(0)).await?;
        cluster.stop(0).await?;
        cluster.put_back(0, backup);
        cluster.restart(0).await?;

        let node = &cluster.node(0);
        let edited = typed(&saved, "diary of Ada");
        node.put_record(note("bob", "diary of Bob")).await?;
        assert_refused(node.save_changes(&saved, &edited).await, LACKS);
        assert_refused(node.put_record(edited.clone()).await, LACKS);
        assert_refused(node.put_record(saved.clone()).await, LACKS);
        assert_eq!(read(node).await?, note("bob", "diary of Bob"));

        node.remove_record::<Note>(KEY).await?;
        node.insert_record(edited.clone()).await?;
        node.save_changes(&edited, &typed(&edited, "diary of Ada!")).await?;
        assert_eq!(read(node).await?, note("ada", "diary of Ada!"));
        Ok(())
    });
}

#[test]
fn a_put_copies_the_record_of_another_database() {
    simulate(async |_| {
        let source = under_read_rule().await?;
        let target = under_read_rule().await?;
        let ada = &target.client_with_token("ada").await?;
        source.node(0).put_record(note("ada", "diary")).await?;

        for due in [Some(1), Some(2)] {
            let copy = Note { due, ..read(&source.node(0)).await? };
            ada.put_record(copy.clone()).await?;
            assert_eq!(read(ada).await?, copy);
        }
        Ok(())
    });
}

#[test]
fn late_puts_stay_out_of_the_record_of_another_owner() {
    simulate(async |_| {
        for text in ["diary", ""] {
            let cluster = under_read_rule().await?;
            let node = &cluster.node(0);
            let kept = note("ada", text);
            node.put_record(kept.clone()).await?;
            node.remove_record::<Note>(KEY).await?;
            node.put_record(note("bob", "plans")).await?;

            assert_refused(node.put_record(typed(&through_json(&kept), "secret")).await, REUSED);
            if !text.is_empty() {
                let postponed = Note { due: None, ..kept };
                assert_refused(node.put_record(typed(&through_json(&postponed), "secret")).await, REUSED);
                assert_refused(node.put_record(postponed).await, REUSED);
            }
            assert_eq!(read(node).await?, note("bob", "plans"));
        }
        Ok(())
    });
}

/// Regression: each concurrent change to a plain field failed this call, which works in 0.1.4.
#[test]
fn put_changed_record_keeps_a_concurrent_change_under_a_reused_key() {
    simulate(async |_| {
        let cluster = under_read_rule().await?;
        let node = &cluster.node(0);
        let old_app = cluster.user_with::<OldNote>("ada").await?.json()?;
        node.put_record(note("ada", "tea")).await?;

        // A tool does not see `merge_fields`, and sets all plain fields.
        for (app, owner) in [(node.json()?, "Ada"), (old_app, "Ada"), (cluster.tool().await?, "ada")] {
            node.remove_record::<Note>(KEY).await?;
            node.put_record(note("ada", "tea")).await?;
            let before = app.get_record("note", &json!(KEY)).await?.expect("the note exists");
            let mut after = before.clone();
            after["body"] = json!("tea, rum");

            node.put_record(Note { owner: "Ada".into(), ..typed(&read(node).await?, "hot tea") }).await?;
            app.put_changed_record("note", &before, &after).await?;
            assert_eq!(read(node).await?, note(owner, "hot tea, rum"));
        }
        Ok(())
    });
}
