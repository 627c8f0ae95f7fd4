//! Continuous backups to a bucket whose requests fail, take long, or arrive late, while the nodes crash and restart.
//!
//! Each restore must be a state that the writer has caused, and have each write that the status had reported as saved.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use netabase::prelude::*;
use netabase::testing::{self, Bucket, Cluster, Simulation, fault};
use netabase::{Restore, Tuning, tools};
use netabase_tests::{Memo, Note, Random, Records};
use tokio::time::sleep;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const SECOND: Duration = Duration::from_secs(1);
const STEPS: usize = 60;
/// Together they exceed the memory for increments.
const LARGE_NOTES: u64 = 12;
const LARGE_BYTES: usize = 900_000;

/// The step that has last written each record.
#[derive(Clone, Debug, Default, PartialEq)]
struct State {
    notes: BTreeMap<u64, String>,
    memos: BTreeMap<u64, String>,
}

/// What a restore may find in a copy of the bucket.
struct Claim {
    bucket: Bucket,
    series: String,
    /// The states from the last saved one on.
    states: Vec<State>,
    /// A time, and all states until then.
    earlier: (SystemTime, Vec<State>),
}

struct Run {
    cluster: Cluster<Records>,
    bucket: Bucket,
    /// Each with the time at which its write has returned. All writes go through the first node.
    states: Vec<(SystemTime, State)>,
}

impl Run {
    async fn write(&mut self, random: &mut Random, id: u64, bytes: usize) -> Result {
        let mut state = self.states.last().ok_or("no state")?.1.clone();
        let step = self.states.len().to_string();
        let db = self.cluster.node(0);
        let is_removal = bytes == 0 && random.happens(250);
        if bytes == 0 && random.happens(400) {
            if is_removal {
                db.remove_record::<Memo>(id).await?;
            } else {
                db.put_record(Memo { id, text: step.clone() }).await?;
            }
            state.memos.insert(id, step);
            state.memos.retain(|other, _| !is_removal || *other != id);
        } else {
            if is_removal {
                db.remove_record::<Note>(id).await?;
            } else {
                db.put_record(Note { id, writer: step.clone(), text: "x".repeat(bytes) }).await?;
            }
            state.notes.insert(id, step);
            state.notes.retain(|other, _| !is_removal || *other != id);
        }
        self.states.push((testing::now(), state));
        Ok(())
    }

    async fn disturb(&mut self, random: &mut Random) -> Result {
        let node = random.index(self.cluster.len());
        match random.index(40) {
            0..4 => {
                let per_thousand = [0, 200, 500, 1_000][random.index(4)];
                if fault(format!("{per_thousand} of 1,000 requests fail")) {
                    self.bucket.fail(per_thousand);
                }
            }
            4..6 => {
                let delay = random.duration(Duration::from_millis(1)..8 * SECOND);
                if fault(format!("requests take up to {delay:?}")) {
                    self.bucket.delay(Some(Duration::ZERO..delay));
                }
            }
            6 if fault(format!("node {node} crashes")) => self.cluster.crash(node).await,
            7 if fault(format!("node {node} stops")) => self.cluster.stop(node).await?,
            8 if random.happens(100) => {
                for id in 0..LARGE_NOTES {
                    self.write(random, id, LARGE_BYTES).await?;
                }
            }
            _ => {}
        }
        self.cluster.restart(node).await?;
        Ok(())
    }

    /// Returns `None` while the status knows of no backup.
    async fn claim(&self, random: &mut Random) -> Result<Option<Claim>> {
        let asked = testing::now();
        let status = self.cluster.node(0).status().await?.backups.ok_or("no backups")?;
        let continuous = status.continuous.ok_or("no increments")?;
        let (Some(last), Some(_)) = (status.last, continuous.round) else { return Ok(None) };

        let is_saved = |(time, _): &(SystemTime, State)| continuous.lag.is_zero() || *time < asked - continuous.lag;
        let saved = self.states.iter().rposition(is_saved).unwrap_or(0);
        let states = |range: &[(SystemTime, State)]| range.iter().map(|(_, state)| state.clone()).collect();
        let earlier = random.index(self.states.len());
        Ok(Some(Claim {
            bucket: self.bucket.copy(),
            series: last.to_string_lossy().split('-').nth(1).ok_or("no series")?.to_owned(),
            states: states(&self.states[saved..]),
            earlier: (self.states[earlier].0, states(&self.states[..=earlier])),
        }))
    }
}

async fn simulate(mut random: Random) -> Result<Vec<Claim>> {
    netabase_tests::draw_encryption(&random);
    let bucket = Bucket::new(random.next_number());
    let setup = Cluster::start([1, 1, 3][random.index(3)]).memory_bytes(64 << 20);
    let setup = setup.tuning(Tuning::default().backup_delay(SECOND)).continuous_backups(bucket.place(), 20 * SECOND, 2);
    let mut run = Run { cluster: setup.await?, bucket, states: vec![(testing::now(), State::default())] };

    let mut claims = Vec::new();
    for step in 1..=STEPS {
        run.disturb(&mut random).await?;
        let id = random.below(LARGE_NOTES);
        run.write(&mut random, id, 0).await?;
        sleep(random.duration(Duration::from_millis(1)..2 * SECOND)).await;
        if step % (STEPS / 2) == 0 {
            claims.extend(run.claim(&mut random).await?);
        }
    }

    // A slow bucket that often fails still gets everything.
    run.bucket.fail(200);
    loop {
        match run.claim(&mut random).await? {
            Some(claim) if claim.states.len() == 1 => {
                claims.push(claim);
                return Ok(claims);
            }
            _ => sleep(SECOND).await,
        }
    }
}

async fn restored(backup: Restore) -> Result<State> {
    let dir = tempfile::tempdir()?;
    let report = tools::restore_with(backup, dir.path()).await?;
    assert!(report.warnings.iter().all(|warning| !warning.contains("damaged")), "{report:?}");
    let db = Netabase::<Records>::start().data_dir(dir.path()).await?;
    let notes = db.query(Note::all()).await?.into_iter().map(|note| (note.id, note.writer)).collect();
    let memos = db.query(Memo::all()).await?.into_iter().map(|memo| (memo.id, memo.text)).collect();
    db.shutdown().await?;
    Ok(State { notes, memos })
}

/// The two kinds of records are in two stores, which a node reads one after the other.
fn check_among(found: &State, states: &[State]) -> Result {
    let is_known =
        states.iter().any(|state| state.notes == found.notes) && states.iter().any(|state| state.memos == found.memos);
    if is_known { Ok(()) } else { Err(format!("{found:?} is none of {states:?}").into()) }
}

async fn check(claim: &Claim, is_last: bool) -> Result {
    let of_writer = || Restore::scheduled(claim.bucket.place()).series(&claim.series);
    check_among(&restored(of_writer()).await?, &claim.states)?;
    if !is_last {
        return Ok(());
    }

    // Another node may lack the last eventual writes.
    let newest = restored(Restore::scheduled(claim.bucket.place())).await?;
    assert_eq!(newest.notes, claim.states[0].notes);

    let (time, states) = &claim.earlier;
    match restored(of_writer().before(*time)).await {
        Err(error) if error.to_string().contains("nothing from before") => Ok(()),
        found => check_among(&found?, states),
    }
}

#[test]
fn each_restore_is_an_earlier_state_with_all_saved_writes() -> Result {
    let runtime = tokio::runtime::Runtime::new()?;
    let claims = RefCell::new(Vec::new());
    let simulation = Simulation::seeds(6).time_limit(3_600 * SECOND);
    for run in simulation.runs(async |random| simulate(random).await.map(|found| drop(claims.replace(found)))) {
        assert!(run.failure.is_none(), "{run}");
        let claims = claims.take();
        for (index, claim) in claims.iter().enumerate() {
            let checked = runtime.block_on(check(claim, index + 1 == claims.len()));
            assert!(checked.is_ok(), "{run}\nclaim {index}: {checked:?}\n{:#?}", claim.bucket.names());
        }
    }
    Ok(())
}

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, NetabaseSchema)]
#[netabase(ttl = "ends")]
struct Session {
    #[netabase(key)]
    id: u64,
    ends: SystemTime,
}

fn session(id: u64) -> Session {
    Session { id, ends: testing::now() + 3_600 * SECOND }
}

#[test]
fn an_idle_node_sends_nothing_and_a_busy_one_keeps_two_intervals() {
    Simulation::seeds(1).run(async |_| -> Result {
        let bucket = Bucket::new(0);
        let cluster = Cluster::<Session>::start(1).continuous_backups(bucket.place(), 200 * SECOND, 2).await?;
        let db = cluster.node(0);
        db.put_record(session(0)).await?;
        sleep(10 * SECOND).await;
        assert_eq!(
            db.status().await?.backups.and_then(|status| status.continuous).map(|it| it.lag),
            Some(Duration::ZERO)
        );

        let requests = bucket.requests();
        sleep(180 * SECOND).await;
        assert_eq!(bucket.requests(), requests);

        for id in 0..7 {
            db.put_record(session(id)).await?;
            sleep(50 * SECOND).await;
        }
        let names = bucket.names();
        assert!(
            names[1].ends_with(".backup") && names.iter().filter(|name| name.ends_with(".backup")).count() == 2,
            "{names:?}"
        );
        assert_eq!(names.iter().filter(|name| name.ends_with(".increment")).count(), 6, "{names:?}");
        Ok(())
    });
}
