//! Follows the cluster in the background, so that no page waits for a dead node.

use std::collections::{HashMap, VecDeque};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::error::Result;
use crate::handle::{JsonQuery, JsonRecords};
use crate::sync::lock;
use crate::tasks::{self, time};
use crate::tools::{Fault, Finding, Inspector, Overview, short_id};

const INTERVAL: Duration = Duration::from_millis(500);
const EVENTS_MAX: usize = 50;
/// A count reads all rows of its type. It is reused for this multiple of its duration, which limits the load of open pages.
const COUNT_REUSE: u32 = 20;

pub(super) struct Monitor {
    state: watch::Receiver<State>,
    /// The number of records of each type, and until when it is reused.
    counts: Mutex<HashMap<String, (u64, Instant)>>,
}

#[derive(Clone, Default)]
pub(super) struct State {
    /// The last overview that succeeded.
    pub(super) overview: Option<Overview>,
    /// Why there is no current one.
    pub(super) error: Option<String>,
    /// The newest one first.
    pub(super) events: VecDeque<(Instant, Tone, String)>,
}

/// The colour of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tone {
    Good,
    Warning,
    Bad,
    Neutral,
}

impl Tone {
    pub(super) fn of(fault: Fault) -> Tone {
        if fault <= Fault::FullDisk { Tone::Bad } else { Tone::Warning }
    }

    pub(super) fn class(self) -> &'static str {
        match self {
            Tone::Good => "good",
            Tone::Warning => "warning",
            Tone::Bad => "bad",
            Tone::Neutral => "neutral",
        }
    }
}

impl Monitor {
    pub(super) fn start(inspector: Inspector) -> Self {
        let (sender, state) = watch::channel(State::default());
        drop(tasks::spawn(async move {
            while !sender.is_closed() {
                let overview = inspector.overview().await;
                sender.send_modify(|state| state.update(overview));
                time::sleep(INTERVAL).await;
            }
        }));
        Monitor { state, counts: Mutex::default() }
    }

    pub(super) fn state(&self) -> State {
        self.state.borrow().clone()
    }

    /// Returns the number of records of a type. `None` if they cannot be read.
    pub(super) async fn count(&self, records: &JsonRecords, name: &str) -> Option<u64> {
        let counts = || lock(&self.counts);
        let (began, known) = (Instant::now(), counts().get(name).copied());
        if self.state.borrow().error.is_some() || known.is_some_and(|(_, until)| began < until) {
            return known.map(|(count, _)| count);
        }
        let count = records.count(name, &JsonQuery::all()).await.ok()?;
        counts().insert(name.to_owned(), (count, began + began.elapsed() * COUNT_REUSE));
        Some(count)
    }
}

impl State {
    fn update(&mut self, overview: Result<Overview>) {
        let events = match (&self.overview, &overview) {
            (Some(before), Ok(after)) => differences(before, after),
            (None, Ok(_)) => vec![(Tone::Neutral, "The console started.".to_owned())],
            (_, Err(_)) if self.error.is_some() => Vec::new(),
            (_, Err(_)) => vec![(Tone::Bad, "The console lost the cluster.".to_owned())],
        };
        events.into_iter().for_each(|(tone, text)| self.events.push_front((Instant::now(), tone, text)));
        self.events.truncate(EVENTS_MAX);
        self.error = overview.map(|overview| self.overview = Some(overview)).err().map(|error| error.to_string());
    }
}

fn differences(before: &Overview, after: &Overview) -> Vec<(Tone, String)> {
    let mut events = Vec::new();
    let mut report = |tone, peer, what: &str| events.push((tone, format!("Node {} {what}.", short_id(peer))));
    for member in &after.members {
        let peer = member.peer_id;
        match before.members.iter().find(|known| known.peer_id == peer) {
            None => report(Tone::Neutral, peer, "joined the cluster"),
            Some(known) if known.state.is_some() && member.state.is_none() => {
                report(Tone::Bad, peer, "stopped answering")
            }
            Some(known) if known.state.is_none() && member.state.is_some() => report(Tone::Good, peer, "answers again"),
            Some(known) if known.role != member.role => {
                report(Tone::Neutral, peer, &format!("became a {}", member.role))
            }
            Some(_) => {}
        }
    }
    for member in
        before.members.iter().filter(|known| after.members.iter().all(|member| member.peer_id != known.peer_id))
    {
        report(Tone::Neutral, member.peer_id, "left the cluster");
    }
    match after.leader {
        leader if leader == before.leader => {}
        Some(leader) => report(Tone::Good, leader, "became the leader"),
        None => events.push((Tone::Warning, "The cluster lost its leader.".to_owned())),
    }
    let is_new = |finding: &&Finding| {
        let is_reported = matches!(finding.fault, Fault::NoQuorum | Fault::MissingMember | Fault::UnreachableAddress);
        !is_reported
            && before.findings.iter().all(|known| (known.fault, known.member) != (finding.fault, finding.member))
    };
    events
        .extend(after.findings.iter().filter(is_new).map(|finding| (Tone::of(finding.fault), finding.problem.clone())));
    events
}
