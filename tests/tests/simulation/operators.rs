//! Random actions of operators on the disks and members of a cluster. The cases are in `netabase/docs/internals/consensus.md`,
//! "The life of a cluster".
//!
//! Each seed creates a cluster and applies a few incidents. After each one, there must be exactly one cluster, it must
//! accept writes, and every node must hold all acknowledged writes. A minority must refuse writes.

use std::collections::BTreeSet;
use std::time::Duration;

use netabase::testing::{Cluster, Random, Simulation, Unsynced, fault};
use netabase::{Error, Role, Tuning};
use netabase_tests::Note;
use tokio::time::Instant;

const DEADLINE: Duration = Duration::from_secs(40);

/// An action of the operator, or a failure of machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Incident {
    /// The disks of a minority are replaced.
    LostDisks,
    /// The disks of a majority are replaced, and a survivor is recovered with `recover_alone`.
    LostMajority,
    /// All founders lose their disks at the same time, while the other nodes are a majority.
    LostFounders,
    /// The directory of a voter is replaced by an older copy.
    OldCopy,
    /// All nodes lose power, and one of them is killed again after the restart.
    PowerCut,
    /// A founder is removed from the cluster, and a new node joins.
    Replaced,
}

const INCIDENTS: [Incident; 6] = [
    Incident::LostDisks,
    Incident::LostMajority,
    Incident::LostFounders,
    Incident::OldCopy,
    Incident::PowerCut,
    Incident::Replaced,
];

struct OperatorRun {
    cluster: Cluster<Note>,
    random: Random,
    founders: usize,
    /// The indexes of the current members. All of them are voters.
    voters: Vec<usize>,
    written: BTreeSet<u64>,
    next: u64,
}

impl OperatorRun {
    async fn new(mut random: Random) -> netabase::Result<OperatorRun> {
        let voters = [1, 3, 5, 7][random.index(4)];
        let founders = if voters > 3 && random.index(2) == 0 { 3 } else { voters.min(1 + 2 * random.index(2)) };
        let tuning = Tuning::default().request_timeout(Duration::from_secs(3));
        let mut cluster = Cluster::start(founders).tuning(tuning).await?;
        for _ in founders..voters {
            cluster.join(0, Role::Voter).await?;
        }
        Ok(OperatorRun { cluster, random, founders, voters: (0..voters).collect(), written: BTreeSet::new(), next: 1 })
    }

    /// Returns up to `count` random voters in random order.
    fn random_voters(&mut self, count: usize) -> Vec<usize> {
        let mut voters = self.voters.clone();
        (0..count.min(voters.len())).map(|_| voters.remove(self.random.index(voters.len()))).collect()
    }

    /// Writes three notes, each at random nodes until one of them accepts it.
    async fn write(&mut self) {
        for _ in 0..3 {
            let (id, deadline) = (self.next, Instant::now() + DEADLINE);
            self.next += 1;
            loop {
                let node = self.random_voters(1)[0];
                match self.cluster.node(node).put_record(Note::of(id)).await {
                    Ok(_) => {
                        self.written.insert(id);
                        break;
                    }
                    Err(error) => assert!(Instant::now() < deadline, "no node accepts note {id}: {error}"),
                }
            }
        }
    }

    /// Checks that there is one cluster that accepts writes, in which every node votes and holds all acknowledged
    /// writes.
    async fn check(&mut self) -> netabase::Result<()> {
        self.write().await;
        for &node in &self.voters {
            // Wait, because the next incident could otherwise remove one vote too many.
            let deadline = Instant::now() + DEADLINE;
            while self.cluster.node(node).status().await?.role != Role::Voter {
                assert!(Instant::now() < deadline, "node {node} did not get its vote back in time");
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        self.cluster.converged().await?;
        let mut clusters = BTreeSet::new();
        for &node in &self.voters {
            let db = self.cluster.node(node);
            clusters.insert(db.status().await?.cluster);
            for &id in &self.written {
                assert_eq!(db.get_record::<Note>(id).await?, Some(Note::of(id)), "note {id} at {node}");
            }
        }
        assert_eq!(clusters.len(), 1, "{clusters:?}");
        Ok(())
    }

    async fn replace_disks(&mut self, places: &[usize]) {
        for &node in places {
            self.cluster.crash(node).await;
            self.cluster.lose_directory(node);
        }
    }

    async fn apply(&mut self, incident: Incident) -> netabase::Result<()> {
        let voters = self.voters.len();
        match incident {
            Incident::LostDisks => {
                let lost = self.random_voters(voters.div_ceil(2) - 1);
                self.replace_disks(&lost).await;
                self.cluster.restart_together(&lost).await
            }
            Incident::LostMajority if voters > 1 => {
                self.cluster.converged().await?;
                let mut lost = self.random_voters(voters / 2 + 1);
                if lost.len() == voters {
                    lost.pop();
                }
                let left =
                    self.voters.iter().copied().find(|node| !lost.contains(node)).expect("one voter has kept its disk");
                self.replace_disks(&lost).await;
                self.cluster.restart_together(&lost).await?;
                let refused = self.cluster.node(lost[0]).put_record(Note::of(0)).await;
                assert!(
                    matches!(refused, Err(Error::NoQuorum | Error::Timeout)),
                    "a minority accepted a write: {refused:?}"
                );
                for node in self.voters.clone() {
                    self.cluster.crash(node).await;
                }
                self.cluster.recover_alone(left).await?;
                self.voters = vec![left];
                for _ in 0..2 {
                    self.voters.push(self.cluster.join(left, Role::Voter).await?);
                }
                // The founders have left the cluster, so `LostFounders` no longer applies.
                self.founders = 0;
                Ok(())
            }
            Incident::LostFounders if self.founders > 0 && 2 * self.founders < voters => {
                let founders: Vec<usize> = (0..self.founders).filter(|node| self.voters.contains(node)).collect();
                self.replace_disks(&founders).await;
                self.cluster.restart_together(&founders).await
            }
            Incident::OldCopy if voters > 2 => {
                let node = self.random_voters(1)[0];
                self.cluster.stop(node).await?;
                let copy = self.cluster.copy_directory(node);
                self.cluster.restart(node).await?;
                self.check().await?;
                let epoch = self.cluster.node(node).status().await?.epoch;
                self.cluster.crash(node).await;
                self.cluster.put_back(node, copy);
                self.cluster.restart(node).await?;
                // The node loses its vote as soon as a peer detects the old copy, and gets it back in the next epoch.
                let deadline = Instant::now() + DEADLINE;
                while self.cluster.node(node).status().await?.epoch == epoch {
                    assert!(Instant::now() < deadline, "node {node} votes with an old copy, or stays without a vote");
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                Ok(())
            }
            Incident::PowerCut => {
                let unsynced = Unsynced::Torn { seed: self.next };
                self.cluster.crash_all(unsynced).await;
                let voters = self.voters.clone();
                self.cluster.restart_together(&voters).await?;
                let node = self.random_voters(1)[0];
                self.cluster.crash(node).await;
                self.cluster.restart(node).await
            }
            Incident::Replaced if voters > 2 => {
                let gone = self.voters.remove(0);
                let other = self.voters[0];
                self.cluster.join(other, Role::Voter).await.map(|node| self.voters.push(node))?;
                let (leaving, deadline) = (self.cluster.peer_id(gone), Instant::now() + DEADLINE);
                // The leader refuses the removal while a voter seems unavailable.
                while let Err(error) = self.cluster.node(other).remove_member(leaving).await {
                    assert!(Instant::now() < deadline, "node {gone} cannot be removed: {error}");
                }
                self.cluster.crash(gone).await;
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[test]
fn random_operator_actions_keep_one_cluster_and_all_writes() {
    Simulation::seeds(8).run(async |random| {
        let mut run = OperatorRun::new(random).await?;
        run.check().await?;
        for _ in 0..2 {
            let incident = INCIDENTS[run.random.index(INCIDENTS.len())];
            if fault(format_args!("{incident:?} of {} voters, {} founders", run.voters.len(), run.founders)) {
                run.apply(incident).await?;
                run.check().await?;
            }
        }
        run.cluster.shutdown().await
    });
}
