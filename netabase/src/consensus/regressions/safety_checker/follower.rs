//! One real voter that never campaigns. The other voters send it random requests, while its disks are slow or full, or lose power.

use std::io::ErrorKind;
use std::time::Duration;

use redb::StorageBackend as _;
use tokio::time::{Instant, sleep};

use super::{Observer, draw_power_cut};
use crate::command::Entry;
use crate::consensus::fixture::{accepted, entry_of};
use crate::consensus::guard::WINDOW;
use crate::consensus::id::{Ballot, Round};
use crate::consensus::log::{LastSeen, Mirror};
use crate::consensus::message::{Accepted, HeartbeatRequest, PaxosAnswer, PaxosRequest};
use crate::consensus::regressions::far_behind::{cluster_of, offer_snapshot, snapshot};
use crate::consensus::regressions::harness::{Harness, OTHER, passive};
use crate::consensus::regressions::scripted_peer::{PendingAnswer, ScriptedPeer};
use crate::error::Result;
use crate::testing::waiting::{DEADLINE, until, until_within};
use crate::testing::{ForgetfulDiskInternal as _, Random, Simulation, Unsynced, fault, note, spawn};

/// The body of each entry repeats this. It is no batch, so the node has no effect.
const BODY: &[u8] = b"the body of an entry ";

#[derive(Clone, Copy, Debug)]
enum Step {
    Prepare {
        round: Round,
        ballot: Ballot,
    },
    Propose {
        round: Round,
        ballot: Ballot,
    },
    /// The others choose the next rounds, and send the commit of the last one.
    Choose {
        rounds: u64,
        ballot: Ballot,
    },
    Heartbeat,
    /// The others replace their logs by a snapshot.
    Prune,
    /// A voter proposes from a replaced directory, or from a second process.
    ProposeAsAnother {
        is_replaced: bool,
    },
    Reboot(Unsynced),
    SlowDisk(Duration),
    FullLog(bool),
    FullDirectory(bool),
}

/// After each of these, the node may have forgotten a vote.
#[derive(Clone, Copy, Debug)]
enum VoteLoss {
    PeerHasCountedALaterVote,
    PeerKnowsAnotherDirectory,
    PeerKnowsALaterStart,
    PeerKnowsALaterRound,
    FailedSync(ErrorKind),
    ChangedBytes,
}

const VOTE_LOSSES: [VoteLoss; 7] = [
    VoteLoss::PeerHasCountedALaterVote,
    VoteLoss::PeerKnowsAnotherDirectory,
    VoteLoss::PeerKnowsALaterStart,
    VoteLoss::PeerKnowsALaterRound,
    VoteLoss::FailedSync(ErrorKind::Other),
    VoteLoss::FailedSync(ErrorKind::StorageFull),
    VoteLoss::ChangedBytes,
];

struct FollowerRun {
    harness: Harness,
    peers: Vec<ScriptedPeer>,
    observer: Observer,
    /// The greatest ballot that a peer has used.
    ballot: Ballot,
    /// The chosen rows, from round 1 on.
    chosen: Vec<Accepted>,
}

#[test]
fn a_follower_follows_the_rules_under_random_requests() {
    Simulation::seeds(12).run(simulate);
}

async fn simulate(mut random: Random) -> Result<()> {
    let (harness, peers) = Harness::start(3, 0, passive()).await;
    let observer = Observer::of_harness(&harness, &peers);
    let mut run = FollowerRun { harness, peers, observer, ballot: 1, chosen: Vec::new() };
    for _ in 0..60 {
        let step = run.draw(&mut random);
        let pause = Duration::from_millis([0, 0, 0, 3, 20, 300][random.index(6)]);
        if fault(format_args!("{step:?}")) {
            run.take(step).await;
        }
        if !pause.is_zero() {
            sleep(random.duration(Duration::ZERO..pause)).await;
            run.check(random.happens(300)).await;
        }
    }
    run.repair();
    run.check_catch_up().await;
    run.check_group_commit().await;
    let loss = VOTE_LOSSES[random.index(VOTE_LOSSES.len())];
    note(format_args!("{loss:?}"));
    run.check_loss(loss).await;
    Ok(())
}

impl FollowerRun {
    fn next_round(&self) -> Round {
        self.chosen.len() as u64 + 1
    }

    /// Returns the first ballot of a peer from this one on.
    fn ballot_from(&self, first: Ballot) -> Ballot {
        (first.max(1)..).find(|ballot| self.harness.voters.owner(*ballot) != Some(&self.harness.me())).unwrap()
    }

    fn owner(&self, ballot: Ballot) -> &ScriptedPeer {
        self.peers.iter().find(|scripted| self.harness.voters.owner(ballot) == Some(&scripted.peer)).unwrap()
    }

    /// Returns the only entry that may be proposed in this round under this ballot.
    fn entry(&self, round: Round, ballot: Ballot) -> Entry {
        let chosen = self.chosen.get(usize::try_from(round - 1).unwrap()).filter(|row| row.ballot <= ballot);
        let body = || BODY.repeat(if (round + ballot).is_multiple_of(4) { 1_000 } else { 1 });
        chosen.map_or_else(|| entry_of(round << 32 | ballot, body().into()), |row| row.entry.clone())
    }

    fn propose(&self, round: Round, ballot: Ballot) -> PendingAnswer {
        self.owner(ballot).ask(PaxosRequest::Propose { round, ballot, entry: self.entry(round, ballot) })
    }

    fn send_heartbeat(&self) {
        let (ballot, decided) = (self.ballot, self.next_round() - 1);
        let heartbeat = HeartbeatRequest::Heartbeat {
            ballot,
            decided,
            synced_by_all_round: 0,
            comparison: None,
            synced_rounds: Vec::new(),
        };
        drop(self.owner(ballot).send_on_heartbeat_channel(heartbeat));
    }

    fn draw(&self, random: &mut Random) -> Step {
        let round = self.next_round().saturating_add_signed([-2, -1, 0, 0, 0, 1, 3, 8][random.index(8)]).max(1);
        let ballot = self.ballot_from(self.ballot.saturating_add_signed([-3, -1, 0, 0, 0, 0, 1][random.index(7)]));
        let next_ballot = self.ballot_from(self.ballot + random.below(2));
        match random.index(30) {
            0..=3 => Step::Prepare { round, ballot: [ballot, next_ballot][random.index(2)] },
            4..=12 => Step::Propose { round, ballot },
            13..=18 => Step::Choose { rounds: [1, 1, 1, 3][random.index(4)], ballot: next_ballot },
            19 | 20 => Step::Heartbeat,
            21 => Step::Prune,
            22 => Step::ProposeAsAnother { is_replaced: random.happens(500) },
            23 => Step::Reboot(draw_power_cut(random)),
            24 | 25 => Step::SlowDisk(Duration::from_millis([2, 20, 300][random.index(3)])),
            26..=28 => Step::FullLog(random.happens(400)),
            _ => Step::FullDirectory(random.happens(500)),
        }
    }

    async fn take(&mut self, step: Step) {
        if let Step::Prepare { ballot, .. } | Step::Propose { ballot, .. } | Step::Choose { ballot, .. } = step {
            self.ballot = self.ballot.max(ballot);
        }
        match step {
            Step::Prepare { round, ballot } => drop(self.owner(ballot).ask(PaxosRequest::Prepare { round, ballot })),
            Step::Propose { round, ballot } => drop(self.propose(round, ballot)),
            Step::Choose { rounds, ballot } => {
                let Accepted { round, entry, .. } = self.choose(rounds);
                drop(self.owner(ballot).ask(PaxosRequest::Commit { round, ballot, entry }));
            }
            Step::Heartbeat => self.send_heartbeat(),
            Step::Prune => {
                let round = self.choose(2).round;
                offer_snapshot(&self.peers, &snapshot(cluster_of(&self.harness), round, 10));
                self.send_heartbeat();
            }
            Step::ProposeAsAnother { is_replaced } => self.propose_as_another(is_replaced),
            Step::Reboot(unsynced) => {
                self.harness.crash(unsynced).await;
                self.repair();
                self.restart().await;
            }
            Step::SlowDisk(delay) => self.harness.machine.delay_disk(Some(Duration::ZERO..delay)),
            Step::FullLog(is_full) => {
                let disk = self.harness.log_disk();
                disk.limit_bytes(is_full.then(|| disk.bytes_used()));
            }
            Step::FullDirectory(is_full) => self.harness.disks().refuse_markers(is_full),
        }
    }

    /// Returns the last of the new rows.
    fn choose(&mut self, rounds: u64) -> Accepted {
        for round in self.next_round()..self.next_round() + rounds {
            let chosen = accepted(round, self.ballot, &self.entry(round, self.ballot));
            self.observer.choose(&chosen);
            self.peers.iter().for_each(|scripted_peer| scripted_peer.script().chosen.push(chosen.clone()));
            self.chosen.push(chosen);
        }
        self.chosen.last().cloned().unwrap()
    }

    fn propose_as_another(&self, is_replaced: bool) {
        let owner = self.owner(self.ballot);
        let greeting = owner.script().greeting.clone();
        if is_replaced {
            owner.script().greeting.incarnation = OTHER;
        } else if self.harness.durable(|log| log.seen(&owner.peer)).is_some() {
            owner.script().greeting.start += 1;
        } else {
            return;
        }
        let pending = self.propose(self.next_round(), self.ballot);
        owner.script().greeting = greeting;
        drop(spawn(async { assert!(pending.await.is_err(), "D9, D14: the node answers another process") }));
    }

    fn repair(&self) {
        self.harness.machine.delay_disk(None);
        self.harness.log_disk().limit_bytes(None);
        self.harness.disks().refuse_markers(false);
    }

    async fn restart(&mut self) {
        self.harness.restart(&self.peers).await;
        self.observer.follow([self.harness.node()]);
    }

    async fn check(&self, reads_disk: bool) {
        let node = self.harness.node();
        assert!(
            node.failure().is_none() && node.local_status().votes,
            "the node has lost its vote: {:?}",
            node.failure()
        );
        if reads_disk {
            self.observer.check_node(node, &self.harness.log_disk());
        }
        let log = node.replica().unwrap().log();
        until_within(Duration::from_millis(400), || !log.is_paused() || node.local_status().full).await;
    }

    async fn check_catch_up(&mut self) {
        let (last, deadline) = (self.choose(1).round, Instant::now() + DEADLINE);
        let is_busy = || {
            let status = self.harness.node().local_status();
            status.full || status.fetches_snapshot || status.durable < last
        };
        while is_busy() {
            assert!(
                Instant::now() < deadline,
                "the node has not reached round {last}: {:?}",
                self.harness.node().local_status()
            );
            self.send_heartbeat();
            sleep(Duration::from_millis(200)).await;
        }
        self.check(true).await;
    }

    /// Proposals that arrive during a commit share the next one (D4).
    async fn check_group_commit(&mut self) {
        const COMMIT: Duration = Duration::from_millis(20);
        self.harness.machine.delay_disk(Some(COMMIT..COMMIT));
        self.ballot = self.ballot_from(self.ballot + 1);
        let (rounds, began) = (self.next_round()..self.next_round() + WINDOW as u64, Instant::now());
        for pending in rounds.map(|round| self.propose(round, self.ballot)).collect::<Vec<_>>() {
            assert_eq!(pending.await, Ok(PaxosAnswer::Accepted));
        }
        assert!(began.elapsed() < 4 * COMMIT, "D4: a window of proposals took {:?}", began.elapsed());
        self.repair();
    }

    /// The node gives up its vote, also for later starts (D9, D13, D14).
    async fn check_loss(&mut self, loss: VoteLoss) {
        let node = self.peers[0].greet().await;
        let (greeting, ballot) = (self.peers[0].script().greeting.clone(), self.ballot_from(self.ballot + 1));
        let seen = LastSeen { incarnation: node.incarnation, start: node.start, durable: 0 };
        match loss {
            VoteLoss::PeerHasCountedALaterVote => self.peers[0].script().greeting.counted = ballot,
            VoteLoss::PeerKnowsAnotherDirectory => self.peers[0].script().greeting.remembered = Some(OTHER),
            VoteLoss::PeerKnowsALaterStart => {
                self.peers[0].script().greeting.seen = Some(LastSeen { start: !seen.start, ..seen })
            }
            VoteLoss::PeerKnowsALaterRound => {
                let durable = self.harness.durable(Mirror::end) + 1;
                self.peers[0].script().greeting.seen = Some(LastSeen { durable, ..seen });
            }
            VoteLoss::FailedSync(error) => {
                self.harness.log_disk().fail_syncs_with(Some(error));
                let answer = self.propose(self.next_round(), ballot).await;
                assert!(answer.is_err(), "D13: the node votes although its sync has failed");
                self.harness.log_disk().fail_syncs(false);
                until(|| self.harness.node().failure().is_some()).await;
            }
            VoteLoss::ChangedBytes => {}
        }
        if let VoteLoss::ChangedBytes = loss {
            self.harness.stop().await;
            self.change_entries_on_disk();
        } else {
            self.harness.crash(Unsynced::Kept).await;
        }
        self.restart().await;
        until(|| !self.harness.node().local_status().votes).await;
        self.peers[0].script().greeting = greeting;
        self.harness.crash(Unsynced::Lost).await;
        self.restart().await;
        assert!(self.propose(self.next_round(), ballot).await.is_err(), "the node votes again");
    }

    fn change_entries_on_disk(&self) {
        let disk = self.harness.log_disk();
        let mut bytes = vec![0; usize::try_from(disk.len().unwrap()).unwrap()];
        disk.read(0, &mut bytes).unwrap();
        // Each page with entries gets one wrong byte.
        for (page, bytes) in bytes.chunks(4_096).enumerate().filter(|(_, bytes)| bytes.contains(&BODY[0])) {
            if let Some(at) = bytes.windows(BODY.len()).position(|window| window == BODY) {
                disk.write((page * 4_096 + at) as u64, b"?").unwrap();
            }
        }
    }
}
