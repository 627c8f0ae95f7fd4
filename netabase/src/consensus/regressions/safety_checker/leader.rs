//! One real voter that always campaigns. The other voters answer it late or never, and elect a rival from time to time.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::{Instant, sleep};

use super::{Observer, draw_power_cut};
use crate::consensus::fixture::{accepted, entry};
use crate::consensus::id::{Ballot, Round};
use crate::consensus::message::{Accepted, PaxosAnswer, PaxosRequest};
use crate::consensus::regressions::harness::{Harness, OTHER, eager, item};
use crate::consensus::regressions::scripted_peer::ScriptedPeer;
use crate::consensus::tests::fake_voter::PendingRequest;
use crate::error::Result;
use crate::testing::{Random, Simulation, fault};

/// The acceptor of a scripted voter. It learns no commit.
#[derive(Default)]
struct Acceptor {
    promised: Ballot,
    accepted: BTreeMap<Round, Accepted>,
}

impl Acceptor {
    fn answer(&mut self, request: &PaxosRequest) -> PaxosAnswer {
        match *request {
            PaxosRequest::Prepare { ballot, .. } | PaxosRequest::Propose { ballot, .. } if ballot < self.promised => {
                PaxosAnswer::Supplanted { ballot: self.promised }
            }
            PaxosRequest::Prepare { round, ballot } => {
                self.promised = ballot;
                PaxosAnswer::Promise(self.accepted.range(round..).map(|(_, row)| row.clone()).collect())
            }
            PaxosRequest::Propose { round, ballot, ref entry } => {
                self.promised = ballot;
                self.accepted.insert(round, accepted(round, ballot, entry));
                PaxosAnswer::Accepted
            }
            PaxosRequest::Commit { .. } | PaxosRequest::CommitById { .. } => PaxosAnswer::Committed,
        }
    }
}

/// An answer that is on its way, with the time of its arrival.
type LateAnswer = (Instant, PendingRequest, PaxosAnswer);

struct LeaderRun {
    harness: Harness,
    peers: Vec<ScriptedPeer>,
    acceptors: Vec<Acceptor>,
    observer: Observer,
    answers: Vec<LateAnswer>,
}

#[test]
fn a_leader_follows_the_rules_under_random_answers() {
    Simulation::seeds(12).run(simulate);
}

async fn simulate(mut random: Random) -> Result<()> {
    let voters = [3, 5][random.index(2)];
    let (harness, peers) = Harness::start(voters, random.index(voters), eager()).await;
    peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = true);
    let observer = Observer::of_harness(&harness, &peers);
    let acceptors = peers.iter().map(|_| Acceptor::default()).collect();
    let mut run = LeaderRun { harness, peers, acceptors, observer, answers: Vec::new() };
    for id in 0..400 {
        run.exchange(&mut random, true).await;
        match random.index(200) {
            0..=26 => run.observer.start_write(item(id), &mut random),
            // So many writes get a round of their own while another one is open.
            27..=29 => (1..=70).for_each(|n| run.observer.start_write(item(1_000 * n + id), &mut random)),
            30..=32 if fault("a rival is elected") => run.elect_rival(&mut random),
            33 if fault("reboot") => run.reboot(&mut random).await,
            34 | 35 => {
                run.harness.machine.delay_disk(Some(Duration::ZERO..Duration::from_millis(1 << random.below(7))))
            }
            36..=39 => run.observer.check_node(run.harness.node(), &run.harness.log_disk()),
            _ => {}
        }
    }
    let (db, observer) = (run.harness.handle(), run.observer.clone());
    let mut checked = pin!(observer.check_writes(&db));
    loop {
        run.exchange(&mut random, false).await;
        if let Some(result) = checked.as_mut().now_or_never() {
            run.observer.check_node(run.harness.node(), &run.harness.log_disk());
            return result;
        }
    }
}

impl LeaderRun {
    /// Lets a moment pass. Then the peers handle the new requests, and send the answers that are due.
    async fn exchange(&mut self, random: &mut Random, has_faults: bool) {
        sleep(random.duration(Duration::from_millis(1)..Duration::from_millis(10))).await;
        // Sometimes all answers are late, so that a round stays open while the node loses its leadership.
        let (now, is_slow) = (Instant::now(), has_faults && random.happens(150));
        for (scripted_peer, acceptor) in self.peers.iter_mut().zip(&mut self.acceptors) {
            while let Ok(asked) = scripted_peer.asked.try_recv() {
                let delay = match if has_faults { random.index(40) } else { 39 } {
                    0 => continue,
                    1 => {
                        asked.with_incarnation(OTHER).agree();
                        continue;
                    }
                    drawn if drawn < 6 || is_slow => random.duration(Duration::ZERO..Duration::from_millis(600)),
                    _ => Duration::ZERO,
                };
                let answer = acceptor.answer(&asked.request);
                self.answers.push((now + delay, asked, answer));
            }
        }
        for (_, asked, answer) in self.answers.extract_if(.., |(due, ..)| *due <= now) {
            asked.answer(answer);
        }
    }

    /// The peers are a majority without the node. They promise a greater ballot, and one accepts an entry for a new round.
    fn elect_rival(&mut self, random: &mut Random) {
        let promised = self.acceptors.iter().map(|acceptor| acceptor.promised).max().unwrap_or(0);
        let ballot =
            (promised + 1..).find(|ballot| self.harness.voters.owner(*ballot) != Some(&self.harness.me())).unwrap();
        let last = self.acceptors.iter().filter_map(|acceptor| acceptor.accepted.keys().next_back()).max();
        let round = last.unwrap_or(&0) + 1 + random.below(3);
        self.acceptors.iter_mut().for_each(|acceptor| acceptor.promised = ballot);
        // Otherwise the node learns of the rival only when a request is refused.
        if random.happens(300) {
            self.peers.iter().for_each(|scripted_peer| scripted_peer.script().promised = ballot);
        }
        self.acceptors[random.index(self.peers.len())].answer(&PaxosRequest::Propose {
            round,
            ballot,
            entry: entry(ballot),
        });
    }

    async fn reboot(&mut self, random: &mut Random) {
        self.harness.crash(draw_power_cut(random)).await;
        self.exchange(random, true).await;
        self.answers.clear();
        self.harness.restart(&self.peers).await;
        self.observer.follow([self.harness.node()]);
    }
}
