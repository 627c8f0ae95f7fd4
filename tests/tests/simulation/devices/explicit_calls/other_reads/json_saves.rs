//! Saves whose values have no stamp, and saves of a record that all nodes have lost.

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{JsonQuery, Result};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    EXCHANGE_TIME, KEY, LACKS, Note, REUSED, assert_refused, note, read, simulate, through_json, typed, under_read_rule,
};

fn page(id: u64, body: &str) -> Value {
    json!(Note { id, ..note("ada", body) })
}

fn with(record: &Value, field: &str, value: &str) -> Value {
    let mut changed = record.clone();
    changed[field] = json!(value);
    changed
}

fn isolate_nodes(cluster: &mut Cluster<Note>) {
    for from in 0..3 {
        cluster.cut(from, (from + 1) % 3);
        cluster.cut(from, (from + 2) % 3);
    }
}

/// Crashes the only node that has note 2, and returns it.
async fn fail_over(cluster: &mut Cluster<Note>) -> Result<usize> {
    let mut host = 0;
    while cluster.node(host).get_record::<Note>((1, 2)).await?.is_none() {
        host += 1;
    }
    cluster.crash(host).await;
    cluster.heal();
    sleep(EXCHANGE_TIME).await;
    Ok(host)
}

/// Regression: the backspace had no effect, and a new record lost the edit or got its text twice.
#[test]
fn after_a_failover_a_json_save_fails_until_its_read_arrives() {
    simulate(async |_| {
        let mut cluster = Cluster::<Note>::start(3).await?;
        let client = cluster.client().await?;
        let app = client.json()?;
        app.put_record("note", &page(1, "tea")).await?;
        sleep(Duration::from_secs(2)).await;

        isolate_nodes(&mut cluster);
        app.put_changed_record("note", &page(1, "tea"), &page(1, "tea ri")).await?;
        client.put_record(Note { id: 2, ..note("ada", "tea ri") }).await?;
        app.query("note", &JsonQuery::all()).await?;
        app.insert_record("note", &page(3, "tea ri")).await?;
        let first = fail_over(&mut cluster).await?;

        // This backend has never seen the reads.
        let backend = cluster.node((first + 1) % 3).json()?;
        for id in 1..=3 {
            let before = page(id, "tea ri");
            let after = page(id, "tea rum");
            assert_refused(app.put_changed_record("note", &before, &after).await, LACKS);
            assert_refused(app.put_changed_record("note", &before, &with(&after, "owner", "bob")).await, LACKS);
            assert_refused(app.save_changes("note", &before, &after).await, LACKS);
            assert_refused(backend.save_changes("note", &before, &after).await, LACKS);
        }

        // Templates, copies and edits elsewhere need nothing from the missing node.
        app.put_changed_record("note", &page(4, "new"), &with(&page(4, "new list"), "owner", "bob")).await?;
        app.put_changed_record("note", &page(2, "tea ri"), &page(5, "tea ri")).await?;
        app.put_changed_record("note", &page(1, "tea ri"), &with(&page(1, "tea ri"), "memo", "soon")).await?;

        cluster.restart(first).await?;
        sleep(EXCHANGE_TIME).await;
        for id in 1..=3 {
            app.put_changed_record("note", &page(id, "tea ri"), &page(id, "tea rum")).await?;
            assert_eq!(client.get_record::<Note>((1, id)).await?.expect("the note exists").body, "tea rum");
        }

        app.remove_record("note", &json!([1, 2])).await?;
        app.put_changed_record("note", &page(2, "tea rum"), &page(2, "late")).await?;
        assert_eq!(client.get_record::<Note>((1, 2)).await?, None);
        Ok(())
    });
}

#[test]
fn after_a_restore_a_save_tells_lost_text_from_removed_text() {
    simulate(async |_| {
        let mut cluster = Cluster::<Note>::start(1).await?;
        cluster.node(0).put_record(note("ada", "hot milk, tea")).await?;
        cluster.node(0).put_record(typed(&read(&cluster.node(0)).await?, "milk, tea")).await?;
        cluster.stop(0).await?;
        let backup = cluster.copy_directory(0);
        cluster.restart(0).await?;
        cluster.node(0).put_record(typed(&read(&cluster.node(0)).await?, "milk, tea ri")).await?;
        cluster.stop(0).await?;
        cluster.put_back(0, backup);
        cluster.restart(0).await?;

        let node = &cluster.node(0);
        let [before, after] = ["milk, tea ri", "milk, tea rum"].map(|body| through_json(&note("ada", body)));
        assert_refused(node.save_changes(&before, &after).await, LACKS);
        assert_refused(node.json()?.save_changes("note", &json!(before), &json!(after)).await, LACKS);

        node.json()?.save_changes("note", &page(1, "hot milk, tea"), &page(1, "hot oat milk, tea")).await?;
        assert_eq!(read(node).await?.body, "oat milk, tea");
        Ok(())
    });
}

/// Regression: the typed put failed for ever, although it works in 0.1.4.
#[test]
fn a_client_stores_its_record_again_if_no_node_has_it() {
    simulate(async |_| {
        let mut cluster = Cluster::<Note>::start(3).await?;
        let client = cluster.client().await?;
        let app = client.json()?;
        isolate_nodes(&mut cluster);
        let kept = note("ada", "tea");
        client.put_record(kept.clone()).await?;
        app.put_record("note", &page(2, "tea")).await?;
        let first = fail_over(&mut cluster).await?;

        let edited = typed(&kept, "tea, rum");
        assert_refused(client.put_record(edited.clone()).await, LACKS);
        cluster.node((first + 1) % 3).remove_member(cluster.peer_id(first)).await?;
        sleep(EXCHANGE_TIME).await;

        client.put_record(edited.clone()).await?;
        assert_eq!(read(&client).await?, edited);
        let renamed = with(&page(2, "tea, rum"), "owner", "bob");
        app.put_changed_record("note", &page(2, "tea"), &renamed).await?;
        assert_eq!(app.get_record("note", &json!([1, 2])).await?, Some(renamed));
        Ok(())
    });
}

/// Regression: a changed owner looked like a rename of the record that was read.
#[test]
fn a_json_put_stays_out_of_the_next_record_under_its_key() {
    simulate(async |_| {
        let cluster = under_read_rule().await?;
        let node = &cluster.node(0);
        node.put_record(note("ada", "diary")).await?;
        let before = node.json()?.get_record("note", &json!(KEY)).await?.expect("the note exists");
        node.remove_record::<Note>(KEY).await?;
        node.put_record(note("nobody", "plans")).await?;
        node.put_record(Note { owner: "bob".into(), ..read(node).await? }).await?;

        assert_refused(node.json()?.put_changed_record("note", &before, &page(1, "secret diary")).await, REUSED);
        assert_eq!(read(node).await?, note("bob", "plans"));
        Ok(())
    });
}

/// Regression: the put failed, although it works in 0.1.4.
#[test]
fn a_json_save_reaches_its_own_record_under_a_reused_key() {
    simulate(async |_| {
        let cluster = under_read_rule().await?;
        let node = &cluster.node(0);
        let ada = cluster.client_with_token("ada").await?.json()?;
        node.put_record(note("ada", "old")).await?;
        node.remove_record::<Note>(KEY).await?;
        node.put_record(note("ada", "tea")).await?;
        let before = ada.get_record("note", &json!(KEY)).await?.expect("the note exists");

        node.put_record(Note { owner: "bob".into(), ..read(node).await? }).await?;
        let after = with(&page(1, "tea, rum"), "owner", "Ada");
        ada.put_changed_record("note", &before, &after).await?;

        node.put_record(Note { owner: "ADA".into(), ..read(node).await? }).await?;
        ada.save_changes("note", &after, &with(&after, "body", "tea, rum!")).await?;
        assert_eq!(read(node).await?, note("ADA", "tea, rum!"));
        Ok(())
    });
}

/// Regression: the template counted as a read, although it works in 0.1.4.
#[test]
fn a_device_creates_a_record_from_a_template_in_a_cleared_scope() {
    simulate(async |_| {
        let cluster = Cluster::<Note>::start(1).await?;
        let phone = Device::default();
        let app = cluster.start_device(&phone, "ada").await?.json()?;
        app.subscribe(&json!(1)).await?;
        app.put_record("note", &page(1, "tea")).await?;
        app.synced().await?;
        cluster.take_offline(&phone);
        app.unsubscribe(&json!(1)).await?;
        app.subscribe(&json!(1)).await?;

        let edited = |id| with(&page(id, "tea, rum"), "owner", "bob");
        assert_refused(app.put_changed_record("note", &page(1, "tea"), &edited(1)).await, "not fetched");
        app.put_changed_record("note", &page(2, "tea"), &edited(2)).await?;
        assert_eq!(app.get_record("note", &json!([1, 2])).await?, Some(edited(2)));
        Ok(())
    });
}
