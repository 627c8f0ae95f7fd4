//! Model of how records without consensus spread between nodes, checked exhaustively with stateright.
//!
//! Three peers write and remove records of two keys. Messages are lost, delayed, duplicated and reordered, sessions are
//! interrupted, one clock is ahead, one peer loses its disk, and a peer may drop a tombstone at any time. In every state
//! that the checker reaches:
//!
//! 1. If a peer's vector covers a row, the peer holds that row or a newer one, or a newer tombstone was dropped.
//!    In particular, no smaller version replaces a peer's own acknowledged write.
//! 2. A record does not come back if every peer had it when it was removed.
//! 3. Sessions between all peers would make them equal.
//!
//! Each variant of [`Rules`] breaks one rule, and the checker has to find a schedule that violates an invariant.

use std::ops::Range;

use stateright::{Checker, HasDiscoveries, Model, Property};

const COVERED: &str = "a vector covers only rows that the peer has";
const REMOVED: &str = "a removed record does not come back";
const SYNCED: &str = "sessions make all peers equal";
const DROPPED: &str = "all drop a tombstone";

const PEERS: usize = 3;
const KEYS: usize = 2;
/// Each peer starts as one writer. The peer that loses its disk returns as another one.
const WRITERS: usize = PEERS + 1;
/// The clocks stand still, and the first one is ahead.
const CLOCKS: [u8; PEERS] = [2, 0, 0];

/// The correct rules, and variants in which the peers break one of them. A sentence with "so" names the broken rule.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Rules {
    Correct,
    /// A peer stores the rows of a session as they arrive. If their writer loses its disk, no peer can close the gap
    /// before them.
    RowsStoredEarly,
    /// A receiver adopts the vector writer by writer, as soon as it lacks no row of that writer.
    VectorByWriter,
    /// A sender reads its vector after the rows: it covers later writes. So both come from one read transaction.
    VectorReadLast,
    /// A receiver refuses a row, such as one from the future, and adopts the vector. So a refusal ends the session.
    RowRefused,
    /// A session continues after its receiver lost its disk. The vector covers rows that only the old disk had.
    SessionOutlivesDisk,
    /// A peer that lost its disk keeps its writer id and starts again at sequence 1.
    WriterReused,
    /// A write gets the time of the clock as its version, even if the row that it replaces has a greater one.
    ClockOnly,
    /// A receiver that has not received a dropped tombstone keeps the removed record. So the sender lists what it has.
    NothingListed,
    /// A receiver keeps its write to a removed record as it is. Peers that still have the tombstone ignore that write.
    /// So the receiver writes the record again, with a later time than all dropped tombstones.
    NotWrittenAgain,
    /// A write gets a smaller version than a tombstone that its peer has dropped, but others have not.
    DroppedTimesIgnored,
    /// A late push revives a record whose tombstone was dropped. So the receiver starts a session instead.
    PushNotChecked,
    /// A receiver takes rows of a sender that has not received all tombstones that the receiver has dropped.
    SenderBehind,
    /// A peer drops a tombstone during a session, in which it receives an earlier write to that key.
    DroppedInSession,
    /// A peer drops a tombstone before it has received all earlier writes to that key. Then one of them may seem to be new.
    /// The peers still agree. In reality, a tombstone is kept for much longer than a write needs to arrive.
    DroppedEarly,
}

/// Per writer, the sequence up to which a peer has every row, or a newer one of the same key.
type Vector = [u8; WRITERS];

fn covers(vector: &Vector, other: &Vector) -> bool {
    vector.iter().zip(other).all(|(own, other)| own >= other)
}

fn join(vector: &Vector, other: &Vector) -> Vector {
    std::array::from_fn(|writer| vector[writer].max(other[writer]))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Row {
    key: usize,
    /// Time and writer: the greatest version of a key wins.
    version: (u8, usize),
    writer: usize,
    sequence: u8,
    removed: bool,
    /// The writer and the sequence of the first write with this content, if a peer wrote it again.
    origin: (usize, u8),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Peer {
    writer: usize,
    vector: Vector,
    rows: [Option<Row>; KEYS],
    /// Per writer, the greatest sequence of a dropped tombstone.
    forgotten: Vector,
    /// The greatest time of a dropped tombstone.
    forgotten_until: u8,
}

impl Peer {
    fn covers(&self, row: &Row) -> bool {
        row.sequence <= self.vector[row.writer]
    }

    /// Ignores covered rows: the peer had them, and may have dropped the tombstone that replaced them.
    fn store(&mut self, row: Row) {
        if !self.covers(&row) && self.rows[row.key].is_none_or(|held| held.version < row.version) {
            self.rows[row.key] = Some(row);
        }
    }

    /// Whether the peer may have dropped a later tombstone of this key.
    fn is_doubtful(&self, row: &Row) -> bool {
        !self.covers(row) && self.rows[row.key].is_none() && row.version.0 <= self.forgotten_until
    }

    fn write(&mut self, key: usize, time: u8, removed: bool, origin: Option<(usize, u8)>) -> Row {
        self.vector[self.writer] += 1;
        let (writer, sequence) = (self.writer, self.vector[self.writer]);
        let origin = origin.unwrap_or((writer, sequence));
        let row = Row { key, version: (time, writer), writer, sequence, removed, origin };
        self.rows[key] = Some(row);
        row
    }

    /// Stores a record as a new write of this peer.
    fn write_again(&mut self, row: &Row) -> Row {
        self.write(row.key, self.forgotten_until + 1, false, Some(row.origin))
    }
}

/// The sender streams the rows that the receiver lacks, and then its vector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Session {
    to: usize,
    rows: [Option<Row>; KEYS],
    /// The sender as it was at the start.
    sender: Peer,
    /// Whether the receiver has not received all tombstones that the sender has dropped. Then the sender also lists
    /// the rows that the receiver has.
    is_complete: bool,
    /// Whether the sender has not received all tombstones that the receiver has dropped.
    is_sender_behind: bool,
}

impl Session {
    /// Returns `None` if the sender has to fetch first, because only it lacks removals.
    fn start(rules: Rules, peers: &mut [Peer; PEERS], from: usize, to: usize) -> Option<Session> {
        let (sender, receiver) = (peers[from], &mut peers[to]);
        let is_complete = !covers(&receiver.vector, &sender.forgotten);
        let is_sender_behind = !covers(&sender.vector, &receiver.forgotten) && rules != Rules::SenderBehind;
        if is_sender_behind && !is_complete {
            return None;
        }
        if rules != Rules::DroppedTimesIgnored {
            receiver.forgotten_until = receiver.forgotten_until.max(sender.forgotten_until);
        }
        let rows = sender.rows.map(|row| row.filter(|row| !receiver.covers(row)));
        let is_complete = is_complete && rules != Rules::NothingListed;
        Some(Session { to, rows, sender, is_complete, is_sender_behind })
    }

    /// Returns the writes that the receiver makes itself.
    fn finish(&self, rules: Rules, receiver: &mut Peer) -> Vec<Row> {
        let Session { rows, sender, is_complete, .. } = self;
        let mut own_writes = Vec::new();
        for row in rows.iter().flatten() {
            if self.is_sender_behind && !row.removed && receiver.is_doubtful(row) {
                own_writes.push(receiver.write_again(row));
            } else {
                receiver.store(*row);
            }
        }
        let missing =
            receiver.rows.into_iter().flatten().filter(|row| *is_complete && sender.rows[row.key] != Some(*row));
        for row in missing {
            if sender.covers(&row) {
                receiver.rows[row.key] = None;
            } else if !row.removed && row.version.0 <= sender.forgotten_until && rules != Rules::NotWrittenAgain {
                own_writes.push(receiver.write_again(&row));
            }
        }
        receiver.vector = join(&receiver.vector, &sender.vector);
        receiver.forgotten = join(&receiver.forgotten, &sender.forgotten);
        own_writes
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    peers: [Peer; PEERS],
    session: Option<Session>,
    /// All writes. Each one may arrive at each peer at any time, any number of times or never.
    pushed: Vec<Row>,
    /// The tombstones of records that every peer had, with the origin of the record.
    removed: Vec<(Row, (usize, u8))>,
    /// The number of writes that the peers have made for users.
    writes: usize,
    disk_lost: bool,
}

impl State {
    fn push(&mut self, rows: impl IntoIterator<Item = Row>) {
        self.pushed.extend(rows);
        self.pushed.sort_unstable();
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Write { peer: usize, key: usize, removed: bool },
    Push { row: Row, to: usize },
    StartSession { from: usize, to: usize },
    ReceiveRow { key: usize },
    FinishSession,
    DropTombstone { peer: usize, key: usize },
    LoseDisk { peer: usize },
}

struct Sync {
    rules: Rules,
    writes_max: usize,
    keys: usize,
    /// The peers of which one may lose its disk.
    disks_fail: Range<usize>,
}

impl Sync {
    /// The peers after sessions between all of them.
    fn synced(&self, state: &State) -> [Peer; PEERS] {
        let mut peers = state.peers;
        for _ in 0..3 {
            for (from, to) in [(0, 1), (1, 2), (2, 0), (0, 2), (2, 1), (1, 0)] {
                // Two peers with the same vector need no session.
                let differ = peers[from].vector != peers[to].vector;
                if let Some(session) = Session::start(self.rules, &mut peers, from, to).filter(|_| differ) {
                    session.finish(self.rules, &mut peers[to]);
                }
            }
        }
        peers
    }
}

impl Model for Sync {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let peers = std::array::from_fn(|writer| Peer { writer, ..Peer::default() });
        vec![State { peers, ..State::default() }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (index, peer) in state.peers.iter().enumerate() {
            if state.writes < self.writes_max {
                // The keys are interchangeable, so the first write uses the first one.
                for key in 0..if state.writes == 0 { 1 } else { self.keys } {
                    actions.push(Action::Write { peer: index, key, removed: false });
                    if peer.rows[key].is_some_and(|row| !row.removed) {
                        actions.push(Action::Write { peer: index, key, removed: true });
                    }
                }
            }
            let missing = state.pushed.iter().filter(|row| !peer.covers(row));
            actions.extend(missing.map(|row| Action::Push { row: *row, to: index }));
            // An interrupted session has no effect, unless rows are stored early.
            if state.session.is_none() || self.rules == Rules::RowsStoredEarly {
                let others = (0..PEERS).filter(|from| *from != index);
                actions.extend(others.map(|from| Action::StartSession { from, to: index }));
            }
            let in_session = state.session.is_some_and(|session| session.to == index);
            if !in_session || self.rules == Rules::DroppedInSession {
                let is_earlier = |row: &Row, other: &Row| other.key == row.key && other.version < row.version;
                let has_earlier =
                    |row: &Row| state.pushed.iter().all(|other| !is_earlier(row, other) || peer.covers(other));
                let may_drop =
                    |row: &Row| has_earlier(row) || matches!(self.rules, Rules::DroppedEarly | Rules::DroppedInSession);
                let tombstones = peer.rows.iter().flatten();
                let tombstones = tombstones.filter(|row| row.removed && peer.covers(row) && may_drop(row));
                actions.extend(tombstones.map(|row| Action::DropTombstone { peer: index, key: row.key }));
            }
            if self.disks_fail.contains(&index) && !state.disk_lost && peer.vector != [0; WRITERS] {
                actions.push(Action::LoseDisk { peer: index });
            }
        }
        if let Some(session) = &state.session {
            if self.rules == Rules::RowsStoredEarly {
                actions.extend(session.rows.iter().flatten().map(|row| Action::ReceiveRow { key: row.key }));
            }
            actions.push(Action::FinishSession);
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Write { peer: index, key, removed } => {
                let peer = &mut state.peers[index];
                // All that is required of clocks: a write gets a greater version than the row that it replaces, and than
                // each dropped tombstone.
                let replaced = peer.rows[key];
                let time = replaced.filter(|_| self.rules != Rules::ClockOnly).map_or(0, |row| row.version.0 + 1);
                let dropped = if self.rules == Rules::DroppedTimesIgnored { 0 } else { peer.forgotten_until + 1 };
                let row = peer.write(key, time.max(dropped).max(CLOCKS[index]), removed, None);
                let had_all = |row: &Row| last.peers.iter().all(|peer| peer.covers(row));
                state.removed.extend(replaced.filter(|old| removed && had_all(old)).map(|old| (row, old.origin)));
                state.push([row]);
                state.writes += 1;
            }
            Action::Push { row, to } => {
                let peer = &mut state.peers[to];
                let is_next = row.sequence == peer.vector[row.writer] + 1;
                if !is_next || peer.is_doubtful(&row) && self.rules != Rules::PushNotChecked {
                    return None;
                }
                peer.store(row);
                peer.vector[row.writer] += 1;
            }
            Action::StartSession { from, to } => {
                let session = Session::start(self.rules, &mut state.peers, from, to)?;
                state.session = Some(session);
                if self.rules == Rules::VectorByWriter {
                    let misses = |writer| session.rows.iter().flatten().any(|row| row.writer == writer);
                    let complete = |writer| if misses(writer) { 0 } else { session.sender.vector[writer] };
                    let peer = &mut state.peers[to];
                    peer.vector = join(&peer.vector, &std::array::from_fn(complete));
                }
            }
            Action::ReceiveRow { key } => {
                let session = state.session.as_mut()?;
                state.peers[session.to].store(session.rows[key].take()?);
            }
            Action::FinishSession => {
                let mut session = state.session.take()?;
                if self.rules == Rules::VectorReadLast {
                    let is_sender = |peer: &&Peer| peer.writer == session.sender.writer;
                    session.sender.vector = last.peers.iter().find(is_sender)?.vector;
                }
                if self.rules == Rules::RowRefused {
                    session.rows = session.rows.map(|row| row.filter(|row| row.version.0 < CLOCKS[0]));
                }
                let own_writes = session.finish(self.rules, &mut state.peers[session.to]);
                state.push(own_writes);
            }
            Action::DropTombstone { peer, key } => {
                let peer = &mut state.peers[peer];
                let row = peer.rows[key].take()?;
                peer.forgotten[row.writer] = peer.forgotten[row.writer].max(row.sequence);
                peer.forgotten_until = peer.forgotten_until.max(row.version.0);
            }
            Action::LoseDisk { peer } => {
                let writer = if self.rules == Rules::WriterReused { peer } else { PEERS };
                state.peers[peer] = Peer { writer, ..Peer::default() };
                state.session.take_if(|session| session.to == peer && self.rules != Rules::SessionOutlivesDisk);
                state.disk_lost = true;
            }
        }
        // Forget a session that can change nothing any more: this saves most of the states.
        state.session.take_if(|session| {
            let to = &state.peers[session.to];
            covers(&to.vector, &session.sender.vector) && !session.is_complete
        });
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(COVERED, |_, state: &State| {
                state.peers.iter().all(|peer| {
                    let is_dropped = |row: &&Row| row.removed && row.sequence <= peer.forgotten[row.writer];
                    let known = || peer.rows.iter().flatten().chain(state.pushed.iter().filter(is_dropped));
                    let has = |row: &Row| known().any(|other| other.key == row.key && other.version >= row.version);
                    state.pushed.iter().all(|row| !peer.covers(row) || has(row))
                })
            }),
            Property::always(REMOVED, |_, state: &State| {
                let mut records =
                    state.peers.iter().flat_map(|peer| peer.rows.iter().flatten().filter(|row| !row.removed));
                !records.any(|row| {
                    state.removed.iter().any(|(removal, origin)| *origin == row.origin && removal.version < row.version)
                })
            }),
            Property::always(SYNCED, |model: &Self, state: &State| {
                let records = |peer: Peer| peer.rows.map(|row| row.filter(|row| !row.removed));
                let [first, others @ ..] = model.synced(state);
                others.into_iter().all(|peer| records(peer) == records(first) && peer.vector == first.vector)
            }),
            Property::sometimes(DROPPED, |_, state: &State| {
                state.peers.iter().all(|peer| peer.forgotten != [0; WRITERS])
            }),
        ]
    }
}

#[test]
#[ignore = "takes long: `.ci/long` runs it"]
fn the_protocol_is_correct() {
    for (rules, writes_max, keys, disks_fail) in [
        (Rules::Correct, 2, 2, 0..3),
        (Rules::Correct, 3, 1, 0..0), // 2..3 also passes, but has 2,400,000 states instead of 230,000
        (Rules::Correct, 3, 2, 0..0),
        (Rules::RowsStoredEarly, 2, 2, 0..0),
        (Rules::DroppedEarly, 3, 1, 0..0),
        (Rules::DroppedEarly, 2, 2, 2..3),
    ] {
        let model = Sync { rules, writes_max, keys, disks_fail };
        let checker = model.checker().threads(2).spawn_bfs().join();
        for property in [COVERED, SYNCED].into_iter().chain((rules != Rules::DroppedEarly).then_some(REMOVED)) {
            checker.assert_no_discovery(property);
        }
        checker.assert_any_discovery(DROPPED);
    }
}

#[test]
fn the_checker_finds_every_broken_rule() {
    for (rules, writes_max, keys, disks_fail, property) in [
        (Rules::RowsStoredEarly, 2, 1, 2..3, SYNCED),
        (Rules::VectorByWriter, 2, 1, 0..0, COVERED),
        (Rules::VectorReadLast, 2, 2, 0..0, COVERED),
        (Rules::RowRefused, 1, 1, 0..0, COVERED),
        (Rules::SessionOutlivesDisk, 2, 2, 2..3, COVERED),
        (Rules::WriterReused, 2, 2, 2..3, COVERED),
        (Rules::ClockOnly, 2, 1, 0..0, COVERED),
        (Rules::NothingListed, 2, 1, 0..0, SYNCED),
        (Rules::NotWrittenAgain, 3, 1, 0..0, SYNCED),
        (Rules::DroppedTimesIgnored, 3, 1, 0..0, SYNCED),
        (Rules::PushNotChecked, 3, 1, 0..0, SYNCED),
        (Rules::SenderBehind, 3, 1, 0..0, SYNCED),
        (Rules::DroppedInSession, 3, 1, 0..0, SYNCED),
        (Rules::DroppedEarly, 2, 1, 2..3, REMOVED),
    ] {
        let model = Sync { rules, writes_max, keys, disks_fail };
        let checker = model.checker().finish_when(HasDiscoveries::AllOf([property].into())).spawn_bfs().join();
        assert!(checker.discovery(property).is_some(), "{rules:?} does not violate: {property}");
    }
}
