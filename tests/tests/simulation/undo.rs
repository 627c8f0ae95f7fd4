//! An admin undoes removals: large and circular ones, during other writes and crashes, and with a history that was cut.

mod several_removals;

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

use netabase::prelude::*;
use netabase::testing::{Cluster, Simulation, limit_batches, now};
use netabase::tools::{Removals, UndoOutcome};
use netabase::{Counter, Result, Schema, Text, Tuning};
use netabase_tests::record;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Team {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(unique)]
    name: String,
}

record!(Person(name = "person") {
    #[netabase(references(Team, cascade))] team: u64,
    #[netabase(references(Self, cascade))] boss: Option<u64>,
    /// Each encoding has another order.
    #[netabase(references(Self, clear))] friends: HashSet<u64>,
    note: String,
});

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(ttl = "expires")]
struct Reading {
    #[netabase(key)]
    id: u64,
    value: f64,
    expires: SystemTime,
}

record!(Memo(consistency = "eventual") { #[netabase(merge)] likes: Counter, #[netabase(merge)] text: Text });

#[derive(NetabaseSchema)]
enum App {
    Team(Team),
    Person(Person),
    Reading(Reading),
    Memo(Memo),
}

fn team(id: u64) -> Team {
    Team { id, name: format!("team {id}") }
}

fn person(id: u64, team: u64) -> Person {
    Person { id, team, ..Person::default() }
}

/// Team 1 has the even ids, and team 2 the odd ones. Each has a chain of bosses, and all people are friends in a ring.
async fn fill(db: &Netabase<App>, count: u64) -> Result<Vec<Person>> {
    db.put_records([team(1), team(2)]).await?;
    db.put_records((0..count).map(|id| person(id, 1))).await?;
    let people = Vec::from_iter((0..count).map(|id| Person {
        boss: Some(if id + 2 < count { id + 2 } else { id }),
        friends: (0..5).map(|step| (id + step) % count).collect(),
        ..person(id, 1 + id % 2)
    }));
    db.put_records(people.clone()).await?;
    Ok(people)
}

/// Returns the removals of a type, and the rounds of all that the list has.
async fn find<S: Schema>(cluster: &Cluster<S>, record_type: &str) -> Result<(Removals, RangeInclusive<u64>)> {
    let removals = cluster.admin().await?.inspector()?.removals(record_type, None, None).await?;
    let list = removals.list(1_000).await?;
    Ok((removals, *list[list.len() - 1].rounds.start()..=*list[0].rounds.end()))
}

async fn people(db: &Netabase<App>) -> Result<Vec<Person>> {
    db.linearizable().query(Person::all()).await
}

#[test]
fn an_undo_continues_after_a_crash() {
    Simulation::seeds(3).run(async |mut random| {
        limit_batches(3);
        let mut cluster = Cluster::<App>::start(3).await?;
        let before = fill(&cluster.node(0), 24).await?;
        cluster.node(0).remove_record::<Team>(1).await?;
        cluster.delay_messages(Duration::from_millis(10)..Duration::from_millis(20));

        let (removals, rounds) = find(&cluster, "team").await?;
        let last = *rounds.end();
        assert_eq!(removals.plan(last..=last).await?.nearby_rounds, Some(rounds.clone()));
        let plan = removals.plan(rounds.clone()).await?;
        assert_eq!([UndoOutcome::Restored, UndoOutcome::ReferencesRestored].map(|it| plan.count(it)), [13, 12]);
        assert_eq!(people(&cluster.node(0)).await?.len(), 12);

        let host = (0..3).find(|host| cluster.peer_id(*host) == removals.node()).expect("it is a member");
        let crash = async {
            let count = 13 + random.below(10);
            while cluster.node(host).count(Person::all()).await.expect("it runs") < count {
                sleep(Duration::from_millis(1)).await;
            }
            cluster.crash(host).await;
        };
        assert!(tokio::join!(removals.undo(rounds.clone()), crash).0.is_err());
        cluster.restart(host).await?;

        let (removals, _) = find(&cluster, "team").await?;
        removals.undo(rounds.clone()).await?;
        assert_eq!(people(&cluster.node(0)).await?, before);
        assert_eq!(removals.undo(rounds).await?.count(UndoOutcome::AlreadyRestored), 25);
        cluster.shutdown().await
    });
}

#[test]
fn writes_during_an_undo_stay() {
    Simulation::seeds(3).run(async |mut random| {
        limit_batches(3);
        let cluster = Cluster::<App>::start(3).await?;
        let db = cluster.node(0);
        fill(&db, 24).await?;
        db.remove_record::<Team>(1).await?;
        cluster.delay_messages(Duration::from_millis(10)..Duration::from_millis(20));

        let (removals, rounds) = find(&cluster, "team").await?;
        let later = Vec::from_iter((0..24).map(|id| Person { note: "later".into(), ..person(id, 2) }));
        let delays = std::iter::repeat_with(|| Duration::from_millis(random.below(500)));
        let writes = futures::future::try_join_all(later.iter().zip(delays).map(async |(person, delay)| {
            sleep(delay).await;
            db.put_record(person.clone()).await
        }));
        tokio::try_join!(removals.undo(rounds), writes)?;
        assert_eq!(people(&db).await?, later);
        cluster.shutdown().await
    });
}

#[test]
fn later_writes_and_other_removals_stay() {
    Simulation::seeds(1).run(async |_| {
        let cluster = Cluster::<App>::start(1).await?;
        let db = cluster.node(0);
        db.put_records((1..=3).map(team)).await?;
        db.put_records([person(1, 1), person(2, 2), person(3, 3), person(4, 1), person(5, 3)]).await?;
        db.put_record(Person { friends: [1, 2, 3].into(), ..person(6, 3) }).await?;
        db.put_record(Person { friends: [3].into(), ..person(7, 1) }).await?;
        let first = db.remove_record::<Person>(5).await?.round().expect("it is an agreed write");
        db.remove_records(Team::range(..3)).await?;
        let last = *find(&cluster, "team").await?.1.end();

        db.put_record(person(4, 3)).await?;
        db.remove_record::<Person>(4).await?;
        db.put_record(team(1)).await?;
        db.put_record(person(7, 1)).await?;

        let removals = cluster.admin().await?.inspector()?.removals("team", Some(&1.into()), None).await?;
        let plan = removals.plan(first..=last).await?;
        assert_eq!([UndoOutcome::WrittenSince, UndoOutcome::LacksReference].map(|it| plan.count(it)), [2, 1]);
        assert_eq!(removals.undo(first..=last).await?, plan);
        let friend = Person { friends: [1, 3].into(), ..person(6, 3) };
        assert_eq!(people(&db).await?, [person(1, 1), person(3, 3), friend, person(7, 1)]);
        cluster.shutdown().await
    });
}

#[test]
fn the_list_joins_large_steps_but_not_single_removals() {
    Simulation::seeds(1).run(async |_| {
        let cluster = Cluster::<App>::start(1).await?;
        let db = cluster.node(0);
        db.put_records((1..140).map(team)).await?;
        for keys in [1..2, 2..3, 3..67, 67..131, 131..140] {
            db.remove_records(Team::range(keys)).await?;
            db.put_record(team(200)).await?;
        }

        let list = find(&cluster, "team").await?.0.list(10).await?;
        assert_eq!(Vec::from_iter(list.iter().map(|entry| entry.removed["team"])), [137, 1, 1]);
        cluster.shutdown().await
    });
}

#[test]
fn the_advice_for_a_unique_value_and_a_cycle_works() {
    Simulation::seeds(1).run(async |_| {
        let cluster = Cluster::<App>::start(1).await?;
        let db = cluster.node(0);
        fill(&db, 8).await?;
        db.update_record::<Person>(7, |person| person.boss = Some(1)).await?;
        let before = people(&db).await?;
        db.remove_record::<Team>(2).await?;
        assert_eq!(db.create_record(Team { id: 0, ..team(2) }).await?.1.id, 3);

        let (removals, rounds) = find(&cluster, "team").await?;
        let report = removals.undo(rounds.clone()).await?;
        assert_eq!(report.count(UndoOutcome::Refused), 5);
        assert_eq!([UndoOutcome::StillCleared, UndoOutcome::LacksReference].map(|it| report.count(it)), [4, 0]);
        assert!(format!("{report:?}").contains("unique index `name`"));

        db.put_record(team(3)).await?;
        assert!(format!("{:?}", removals.undo(rounds.clone()).await?).contains("cycle"));
        db.put_record(person(7, 2)).await?;
        assert_eq!(removals.undo(rounds).await?.count(UndoOutcome::Refused), 0);
        db.put_record(before[7].clone()).await?;
        assert_eq!(people(&db).await?, before);
        assert_eq!(db.create_record(Team::default()).await?.1.id, 4);
        cluster.shutdown().await
    });
}

/// The recipe in the manual once restored 327 of 400 records, and reported success.
#[test]
fn a_removal_whose_beginning_was_pruned_is_refused() {
    Simulation::seeds(1).run(async |_| {
        limit_batches(2);
        let cluster = Cluster::<App>::start(1).tuning(Tuning::default().history_bytes_max(4 << 20)).await?;
        let db = cluster.node(0);
        db.put_record(team(1)).await?;
        db.put_records((0..100).map(|id| Person { note: "x".repeat(60_000), ..person(id, 1) })).await?;
        db.remove_record::<Team>(1).await?;

        let (removals, rounds) = find(&cluster, "team").await?;
        assert!(removals.history_start() > 1);
        assert_eq!(cluster.tool().await?.history_start("team").await?, removals.history_start());
        for rounds in [1..=*rounds.end(), rounds.clone()] {
            assert!(removals.undo(rounds).await.is_err_and(|error| error.to_string().contains("history begins")));
        }
        assert_eq!(db.count(Team::all()).await?, 0);

        // Its own writes push the removal out of the history.
        let removals = removals.partial();
        let plan = removals.plan(rounds.clone()).await?;
        assert_eq!(removals.undo(rounds).await?, plan);
        assert_eq!(db.count(Person::all()).await? + 1, plan.count(UndoOutcome::Restored));
        cluster.shutdown().await
    });
}

#[test]
fn many_records_return_with_their_exact_values_unless_they_have_expired() {
    const NAN: u64 = 0x7ff8_0000_0000_0007;
    Simulation::seeds(1).run(async |_| {
        let cluster = Cluster::<App>::start(1).await?;
        let db = cluster.node(0);
        let expires = |id| now() + Duration::from_secs(if id < 5 { 60 } else { 3_600 });
        db.put_records((0..10_500).map(move |id| Reading { id, value: f64::from_bits(NAN), expires: expires(id) }))
            .await?;
        let first = db.status().await?.applied_round;
        assert_eq!(db.remove_records(Reading::all()).await?, 10_500);
        sleep(Duration::from_secs(61)).await;

        let (removals, rounds) = find(&cluster, "reading").await?;
        let report = removals.undo(first..=*rounds.end()).await?;
        assert_eq!([UndoOutcome::Restored, UndoOutcome::Expired].map(|it| report.count(it)), [10_495, 5]);
        assert_eq!(db.query(Reading::all()).await?.iter().filter(|it| it.value.to_bits() == NAN).count(), 10_495);
        cluster.shutdown().await
    });
}

#[test]
fn merged_fields_return_once_even_if_two_nodes_undo() {
    Simulation::seeds(2).run(async |_| {
        let cluster = Cluster::<App>::start(3).await?;
        cluster.delay_messages(Duration::from_millis(10)..Duration::from_millis(20));
        cluster.node(0).put_record(Memo::default()).await?;
        for (host, word) in ["one ", "two ", "three"].into_iter().enumerate() {
            let edit = |memo: &mut Memo| {
                memo.likes.add(1);
                memo.text.push_str(word);
            };
            cluster.node(host).update_record::<Memo>(0, edit).await?;
            sleep(Duration::from_secs(5)).await;
        }
        cluster.node(0).remove_record::<Memo>(0).await?;
        sleep(Duration::from_secs(5)).await;

        let (removals, rounds) = find(&cluster, "memo").await?;
        assert!(removals.undo(rounds).await.is_err_and(|error| error.to_string().contains("--node")));

        let inspector = cluster.admin().await?.inspector()?;
        let undo = async |host| {
            let removals = inspector.removals("memo", None, Some(cluster.peer_id(host))).await?;
            removals.undo(removals.list(1).await?.remove(0).rounds).await
        };
        tokio::try_join!(undo(1), undo(2))?;
        sleep(Duration::from_secs(5)).await;
        for host in 0..3 {
            let memo = cluster.node(host).get_record::<Memo>(0).await?.expect("it has returned");
            assert_eq!((memo.likes.value(), memo.text.to_string()), (3, "one two three".into()));
        }
        assert_eq!(undo(1).await?.count(UndoOutcome::AlreadyRestored), 1);
        cluster.shutdown().await
    });
}

#[test]
fn values_from_before_an_upgrade_are_converted() {
    record!(NewPerson(name = "person") {
        #[netabase(references(Team, cascade))] team: u64,
        #[netabase(references(Self, cascade))] boss: Option<u64>,
        #[netabase(references(Self, clear))] friends: HashSet<u64>,
        note: String,
        #[netabase(since = 2)] age: u8,
    });

    #[derive(NetabaseSchema)]
    enum NewApp {
        Team(Team),
        Person(NewPerson),
        Reading(Reading),
        Memo(Memo),
    }

    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<App>::start(1).await?;
        let before = fill(&cluster.node(0), 8).await?;
        cluster.node(0).remove_record::<Team>(1).await?;
        cluster.change_schema::<NewApp>()?;
        cluster.stop(0).await?;
        cluster.restart(0).await?;
        let db = cluster.node_with::<NewApp>(0);
        db.finish_upgrade().await?;

        let (removals, rounds) = find(&cluster, "team").await?;
        removals.undo(rounds).await?;
        let after = db.query(NewPerson::all()).await?;
        assert!(after.iter().map(|it| &it.friends).eq(before.iter().map(|it| &it.friends)));
        cluster.shutdown().await
    });
}
