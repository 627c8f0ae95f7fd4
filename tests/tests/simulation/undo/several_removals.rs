//! Removals that touch the same records are undone one by one.

use netabase::Result;
use netabase::prelude::*;
use netabase::testing::{Cluster, Simulation, limit_batches};
use netabase::tools::{UndoOutcome, UndoReport};
use serde::{Deserialize, Serialize};

use super::{Team, find, team};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct User {
    #[netabase(key)]
    id: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Issue {
    #[netabase(key)]
    id: u64,
    #[netabase(references(Team, clear))]
    team: Option<u64>,
    #[netabase(references(User, clear))]
    who: Vec<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Comment {
    #[netabase(key)]
    id: u64,
    #[netabase(references(Team, cascade))]
    team: u64,
    #[netabase(references(User, cascade))]
    author: u64,
}

#[derive(NetabaseSchema)]
enum Tracker {
    Team(Team),
    User(User),
    Issue(Issue),
    Comment(Comment),
}

fn issue(who: &[u64]) -> Issue {
    Issue { id: 1, team: Some(1), who: who.to_vec() }
}

async fn start() -> Result<Cluster<Tracker>> {
    let cluster = Cluster::<Tracker>::start(1).await?;
    cluster.node(0).put_record(team(1)).await?;
    cluster.node(0).put_records((1..=3).map(|id| User { id })).await?;
    cluster.node(0).put_record(issue(&[1, 2, 3])).await?;
    Ok(cluster)
}

async fn undo(cluster: &Cluster<Tracker>, record_type: &str, round: Option<u64>) -> Result<UndoReport> {
    let round = round.expect("it is an agreed write");
    find(cluster, record_type).await?.0.undo(round..=round).await
}

#[test]
fn a_record_that_was_removed_since_gets_its_references_from_a_repetition() {
    Simulation::seeds(1).run(async |_| {
        let cluster = start().await?;
        let db = cluster.node(0);
        let first = db.remove_record::<User>(1).await?.round();
        let second = db.remove_record::<Issue>(1).await?.round();
        assert_eq!(undo(&cluster, "user", first).await?.count(UndoOutcome::RemovedSince), 1);

        undo(&cluster, "issue", second).await?;
        undo(&cluster, "user", first).await?;
        assert_eq!(db.get_record::<Issue>(1).await?, Some(issue(&[1, 2, 3])));
        cluster.shutdown().await
    });
}

#[test]
fn cleared_references_return_in_any_order() {
    Simulation::seeds(1).run(async |_| {
        let cluster = start().await?;
        let db = cluster.node(0);
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            let removals = [
                ("user", db.remove_record::<User>(1).await?.round()),
                ("user", db.remove_record::<User>(2).await?.round()),
                ("team", db.remove_record::<Team>(1).await?.round()),
            ];
            for (record_type, round) in order.map(|number: usize| removals[number]) {
                assert_eq!(undo(&cluster, record_type, round).await?.count(UndoOutcome::ReferencesRestored), 1);
            }
            assert_eq!(db.get_record::<Issue>(1).await?, Some(issue(&[1, 2, 3])));

            let again = undo(&cluster, "user", removals[0].1).await?;
            assert_eq!((again.count(UndoOutcome::AlreadyRestored), again.nearby_rounds), (2, None));
        }
        cluster.shutdown().await
    });
}

#[test]
fn an_edit_of_the_references_stays() {
    Simulation::seeds(1).run(async |_| {
        let cluster = start().await?;
        let db = cluster.node(0);
        let round = db.remove_record::<User>(1).await?.round();
        db.put_record(issue(&[3])).await?;

        assert_eq!(undo(&cluster, "user", round).await?.count(UndoOutcome::WrittenSince), 1);
        assert_eq!(db.get_record::<Issue>(1).await?, Some(issue(&[3])));
        cluster.shutdown().await
    });
}

#[test]
fn an_earlier_cascade_of_another_type_is_left_out() {
    Simulation::seeds(1).run(async |_| {
        limit_batches(3);
        let cluster = start().await?;
        let db = cluster.node(0);
        db.put_records((0..24).map(|id| Comment { id, team: 1, author: 1 + id % 2 })).await?;
        db.remove_record::<User>(1).await?;
        db.remove_record::<Team>(1).await?;

        let (removals, rounds) = find(&cluster, "team").await?;
        let report = removals.undo(rounds).await?;
        assert_eq!([UndoOutcome::Restored, UndoOutcome::Refused].map(|it| report.count(it)), [13, 0]);
        assert_eq!(db.get_record::<Issue>(1).await?, Some(issue(&[2, 3])));
        cluster.shutdown().await
    });
}

#[test]
fn a_single_command_that_clears_references_is_undone_after_an_erasure() {
    Simulation::seeds(1).run(async |_| {
        let cluster = start().await?;
        let db = cluster.node(0);
        db.forget_history().await?;
        let round = db.remove_record::<User>(1).await?.round();

        undo(&cluster, "user", round).await?;
        assert_eq!(db.get_record::<Issue>(1).await?, Some(issue(&[1, 2, 3])));
        cluster.shutdown().await
    });
}
