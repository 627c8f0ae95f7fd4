//! A user who is removed from a team gets no record that is written after that removal.
//!
//! Ada joins and leaves a team, while she reads it in each way and at each node. Each record from after a removal has a marker, which
//! must be in none of her results until she joins again. Then each way must show it. Meanwhile, one follower lags.

mod app;
mod cases;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, LocalBoxStream, SelectAll};
use futures::{Stream, StreamExt as _};
use netabase::testing::{Cluster, Device, Random, Simulation, note};
use netabase::{IntoKey, Netabase, Record as _, RecordOf, Result};
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::app::{App, Member, Note, Order, http, member, order, rules};
use super::way::Way;
use crate::Checked;

const TEAM: &str = "red";
const PAUSE: Duration = Duration::from_millis(300);

/// All that Ada has got in each way.
type Seen = RefCell<BTreeMap<String, String>>;

#[test]
fn a_removed_member_gets_no_later_record() {
    Simulation::seeds(1).run(async |random| -> Checked {
        let mut cluster = Cluster::<App>::start(3).client_rules(rules(&Arc::default())).await?;
        cluster.node(0).put_records([member("ada", "home"), member("ada", TEAM)]).await?;

        let Readers { results, seen, writers } = Readers::open(&cluster).await?;
        let read = results.for_each(async |(way, text)| seen.borrow_mut().entry(way).or_default().push_str(&text));
        tokio::select! {
            biased;
            checked = leave_and_join(&mut cluster, random, &seen, &writers) => checked,
            () = read => Err("all readers have ended".into()),
        }
    });
}

async fn leave_and_join(cluster: &mut Cluster<App>, mut random: Random, seen: &Seen, writers: &[Way]) -> Checked {
    for turn in 0..3 {
        sleep(random.duration(PAUSE..2 * PAUSE)).await;
        let leader = cluster.leader().await?;
        let follower = (leader + 1 + random.index(2)) % 3;
        note(format!("turn {turn}: node {leader} leads, and node {follower} may lag"));
        match turn {
            0 => cluster.delay_messages(Duration::ZERO..Duration::from_millis(10)),
            _ => cluster.cut(leader, follower),
        }

        // The notes of the third node reach the follower before the removal does.
        let marker = format!("marker-{turn}");
        let db = cluster.node(3 - leader - follower);
        db.remove_record::<Member>(("ada", TEAM)).await?;
        write(&db, &marker).await?;
        tokio::join!(try_to_write(writers), async {
            sleep(3 * PAUSE).await;
            cluster.calm();
        });
        sleep(2 * PAUSE).await;

        let leaks = ways(seen, |text| text.contains(&marker));
        assert!(leaks.is_empty(), "a record from after the removal is in {leaks:?}");
        assert_eq!(db.count(Order::all()).await? + db.count(Note::all()).await?, 2);

        db.put_record(member("ada", TEAM)).await?;
        let deadline = Instant::now() + Duration::from_secs(30);
        while let missing @ [_, ..] = &ways(seen, |text| !text.contains(&marker))[..] {
            assert!(Instant::now() < deadline, "the addition does not reach {missing:?}");
            sleep(PAUSE).await;
        }
    }
    Ok(())
}

async fn write(db: &Netabase<App>, text: &str) -> Result<()> {
    db.put_record(Note::of(TEAM, 1, text)).await?;
    db.put_record(order(TEAM, 1, text)).await.map(drop)
}

async fn try_to_write(writers: &[Way]) {
    let calls = writers.iter().flat_map(|way| [(way, "order"), (way, "note")]).map(async |(way, table)| {
        let record = json!({"board": TEAM, "id": 2, "text": "late"});
        let answer = match way {
            Way::Handle(db) => db.put_record(table, &record).await.is_ok(),
            Way::Http(http) => http.call("POST", &format!("/records/{table}"), None, Some(&record)).await.is_ok(),
        };
        assert!(!answer, "Ada has written to `{table}` after her removal");
    });
    futures::future::join_all(calls).await;
}

fn ways(seen: &Seen, has: impl Fn(&str) -> bool) -> Vec<String> {
    seen.borrow().iter().filter(|(_, text)| has(text)).map(|(way, _)| way.clone()).collect()
}

#[derive(Default)]
struct Readers {
    /// Each result, after the name of its way.
    results: SelectAll<LocalBoxStream<'static, (String, String)>>,
    seen: Seen,
    writers: Vec<Way>,
}

impl Readers {
    async fn open(cluster: &Cluster<App>) -> Result<Readers> {
        let mut readers = Readers::default();
        for node in 0..3 {
            let client = cluster.client_with_token("ada").await?;
            readers.add_client::<Order>(&format!("orders of client {node}"), &client).await?;
            readers.add_client::<Note>(&format!("notes of client {node}"), &client).await?;
            readers.writers.extend([Way::Handle(client.json()?), Way::Http(http(cluster, node, "ada")?)]);
            readers.repeat(format!("transaction of client {node}"), client, async |db| {
                db.transaction(async |tx| tx.query(Order::all()).await).await
            });

            let device = cluster.start_device(&Device::default(), "ada").await?;
            device.subscribe(TEAM).await?;
            let changes = device.watch(Note::all()).await?;
            readers.add(format!("device {node}"), changes.map(move |change| (change, device.clone())));

            for table in ["order", "note"] {
                readers.repeat(
                    format!("{table} over HTTP at {node}"),
                    http(cluster, node, "ada")?,
                    async move |http| http.call("GET", &format!("/records/{table}?stale=true"), None, None).await,
                );
                // The events end when the rights change, and a page then opens them again.
                let way = Way::Http(http(cluster, node, "ada")?);
                let events =
                    repeated(way, async move |way| way.watch(table).await.expect("HTTP returns errors as text"));
                readers.add(format!("events of {table} at {node}"), events.flatten());
            }
        }
        Ok(readers)
    }

    async fn add_client<R>(&mut self, name: &str, db: &Netabase<App>) -> Result<()>
    where
        R: RecordOf<App> + Clone + Debug,
        (&'static str, u64): IntoKey<R::Key>,
    {
        self.repeat(format!("get: {name}"), db.clone(), async |db| db.get_record::<R>((TEAM, 1_u64)).await);
        self.repeat(format!("query: {name}"), db.clone(), async |db| db.query(R::all()).await);
        self.repeat(format!("stream: {name}"), db.clone(), async |db| db.stream(R::all()).collect::<Vec<_>>().await);
        self.add(format!("live: {name}"), db.live(R::all()).await?);

        // After a lag, the reader of a watch reads again.
        let changes =
            db.watch(R::all()).await?.zip(stream::repeat(db.clone())).then(async |(change, db)| match change {
                Ok(change) => format!("{change:?}"),
                Err(_) => format!("{:?}", db.query(R::all()).await),
            });
        self.add(format!("watch: {name}"), changes);
        Ok(())
    }

    fn repeat<H: 'static, T: Debug + 'static>(
        &mut self,
        way: String,
        handle: H,
        read: impl AsyncFn(&H) -> T + 'static,
    ) {
        self.add(way, repeated(handle, read));
    }

    fn add(&mut self, way: String, results: impl Stream<Item: Debug> + 'static) {
        self.seen.get_mut().insert(way.clone(), String::new());
        self.results.push(results.map(move |result| (way.clone(), format!("{result:?}"))).boxed_local());
    }
}

fn repeated<H, T>(handle: H, read: impl AsyncFn(&H) -> T) -> impl Stream<Item = T> {
    stream::repeat(Rc::new((handle, read))).then(async |reader| {
        sleep(PAUSE).await;
        let (handle, read) = &*reader;
        read(handle).await
    })
}
