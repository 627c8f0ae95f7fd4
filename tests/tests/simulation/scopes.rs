//! Devices of three users change private and shared boards, while rights change, links are slow and members fail.
//!
//! At the end each device must equal the members within its scopes, and have nothing else. Each change must count once, or be
//! reported as refused. No device may ever have got a byte of another user's private board.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use netabase::testing::{Cluster, Device, Random, Simulation, Unsynced, fault, note};
use netabase::{Error, Netabase, Result, ScopeState, Tuning};
use netabase_tests::boards::{Boards, Card, FORBIDDEN, Grant, Note, content, is_forbidden, rules};
use tokio::time::{Instant, sleep};

const NODES: usize = 3;
const USERS: [&str; 3] = ["ada", "bob", "cy"];
/// The user of each device.
const DEVICES: [&str; 4] = ["ada", "ada", "bob", "cy"];
/// A private board has the name of its user.
const BOARDS: [&str; 5] = ["ada", "bob", "cy", "first", "second"];
const SHARED: [&str; 2] = ["first", "second"];
/// No card with this id is removed, so it must keep every accepted mark.
const KEPT_CARD: u64 = 0;

/// Only the private board of a user has this text.
fn secret(user: &str) -> String {
    format!("secret of {user}")
}

fn has_other_secret(user: &str, bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    text.contains("secret of") && USERS.iter().any(|other| *other != user && text.contains(&secret(other)))
}

struct Run {
    cluster: Cluster<Boards>,
    random: Random,
    devices: Vec<(Device, Netabase<Boards>)>,
    /// The board of each mark that was stored in the kept card.
    marks: BTreeMap<u64, &'static str>,
    next_mark: u64,
    leaks: Arc<Mutex<Vec<String>>>,
}

impl Run {
    async fn start(random: Random) -> Result<Run> {
        let tuning = Tuning::default().request_timeout(Duration::from_secs(2));
        let cluster = Cluster::<Boards>::start(NODES).tuning(tuning).client_rules(rules()).await?;
        let grants = USERS.iter().flat_map(|user| [*user, "first"].map(|board| Grant::of(user, board, true)));
        cluster.node(0).put_records(grants.chain([Grant::of("ada", "second", true)]).collect::<Vec<_>>()).await?;
        let mut devices = Vec::new();
        for user in DEVICES {
            let device = Device::default();
            let db = cluster.start_device(&device, &format!("user {user}")).await?;
            for board in BOARDS {
                db.subscribe(board).await?;
            }
            devices.push((device, db));
        }
        let leaks = Arc::new(Mutex::new(Vec::new()));
        let users: BTreeMap<_, _> = devices.iter().map(|(device, _)| device.peer_id()).zip(DEVICES).collect();
        let found = Arc::clone(&leaks);
        cluster.observe_messages(move |_, to, bytes| {
            let leak = users.get(&to).filter(|user| has_other_secret(user, bytes));
            found.lock().expect("no panic").extend(leak.map(|user| format!("a message to {user}")));
        });
        Ok(Run { cluster, random, devices, marks: BTreeMap::new(), next_mark: 0, leaks })
    }

    /// Makes a random write on a device, or sometimes on a member.
    async fn write(&mut self) -> Result<()> {
        let (at, node) = (self.random.index(DEVICES.len()), self.random.index(NODES));
        let on_node = self.random.happens(150) && self.cluster.is_running(node);
        let db = if on_node { self.cluster.node(node) } else { self.devices[at].1.clone() };
        let board = [DEVICES[at], "first", "first", "second"][self.random.index(4)];
        let (id, kind, mark) = (self.random.below(3), self.random.index(10), self.next_mark);
        self.next_mark += 1;
        // The rules do not limit a member.
        let is_allowed = !is_forbidden(mark);
        if on_node && !is_allowed {
            return Ok(());
        }
        let text = match board {
            _ if !is_allowed => FORBIDDEN.to_owned(),
            _ if SHARED.contains(&board) => format!("{mark} {}", "-".repeat(self.random.index(2_000))),
            user => format!("{mark} {}", secret(user)),
        };
        note(format_args!(
            "write {mark} of kind {kind} to {board}/{id} on {}",
            if on_node { format!("node {node}") } else { format!("device {at}") }
        ));
        let key = (board.to_owned(), id);
        let written = match kind {
            0 | 1 => db.put_record(Note::of(board, id, &text[..text.len().min(200)])).await.map(drop),
            2 => db.remove_record::<Note>(key).await.map(drop),
            3 if id != KEPT_CARD => db.remove_record::<Card>(key).await.map(drop),
            3 | 4 => change(&db, board, id, move |card| card.title.clone_from(&text)).await,
            5 => change(&db, board, id, move |card| card.rank = mark).await,
            _ => {
                let changed = change(&db, board, id, move |card| card.mark(mark)).await;
                self.marks.extend((changed.is_ok() && id == KEPT_CARD).then_some((mark, board)));
                changed
            }
        };
        match written {
            Err(Error::NotAuthorized { .. } | Error::InvalidCall { .. } | Error::AlreadyExists { .. }) => Ok(()),
            Err(_) if on_node => Ok(()),
            written => written,
        }
    }

    /// Changes the rights, the subscriptions, or the state of a device or a member.
    async fn disturb(&mut self) -> Result<()> {
        let (at, node) = (self.random.index(DEVICES.len()), self.random.index(NODES));
        let (board, choice, kind) = (SHARED[self.random.index(2)], self.random.index(3), self.random.index(10));
        let (user, (device, db)) = (DEVICES[at], &self.devices[at]);
        match kind {
            0 | 1 if self.cluster.is_running(node) && fault(format_args!("{user} gets rights {choice} in {board}")) => {
                let node = self.cluster.node(node);
                // Either outcome is valid.
                let _ = match choice {
                    0 => node.remove_record::<Grant>((user.to_owned(), board.to_owned())).await,
                    _ => node.put_record(Grant::of(user, board, choice == 2)).await,
                };
            }
            2 if fault(format_args!("device {at} goes offline")) => self.cluster.take_offline(device),
            3 if fault(format_args!("device {at} loses power")) => {
                device.cut_power(Unsynced::Lost);
                db.clone().shutdown().await?;
                self.devices[at].1 = self.cluster.start_device(device, &format!("user {user}")).await?;
            }
            4 if fault(format_args!("device {at} leaves {board}, and returns: {}", choice > 0)) => {
                db.unsubscribe(board).await?;
                if choice > 0 {
                    db.subscribe(board).await?;
                }
            }
            5 if choice == 0 && fault(format_args!("the token of device {at} expires")) => db.set_token("expired")?,
            5 if choice > 0 && fault(format_args!("device {at} gets wrong clock {choice}")) => {
                device.skew_clock(if choice == 1 { -86_400 } else { 86_400 });
            }
            6 if fault(format_args!("node {node} reaches only devices")) => {
                for other in (0..NODES).filter(|other| *other != node) {
                    self.cluster.cut(node, other);
                    self.cluster.cut(other, node);
                }
            }
            7 if fault(format_args!("slow links {choice}")) => self.cluster.limit_bandwidth(Some(4_000 << choice)),
            8 | 9 => self.cluster.inject_random_fault(&mut self.random).await,
            _ => {}
        }
        Ok(())
    }

    /// Returns a difference between the members, or between a device and them.
    async fn difference(&self) -> Result<Option<String>> {
        let first = self.cluster.node(0);
        for node in 1..NODES {
            if self.cluster.node(node).content_hash().await? != first.content_hash().await? {
                return Ok(Some(format!("nodes 0 and {node} differ")));
            }
        }
        for (at, (user, (_, db))) in DEVICES.iter().zip(&self.devices).enumerate() {
            let scopes = db.scopes::<String>().await?;
            for board in BOARDS {
                let is_allowed = first.get_record::<Grant>((user.to_string(), board.to_owned())).await?.is_some();
                let state = scopes.iter().find(|status| status.scope == board).map(|status| &status.state);
                if state.is_some_and(|state| *state != if is_allowed { ScopeState::Synced } else { ScopeState::Denied })
                {
                    return Ok(Some(format!("device {at} has {board} in the state {state:?}")));
                }
                let expected =
                    if is_allowed && state.is_some() { content(&first, board).await? } else { Default::default() };
                let found = content(db, board).await?;
                if found != expected {
                    return Ok(Some(format!("device {at} has {found:?}, and not {expected:?}")));
                }
            }
        }
        Ok(None)
    }

    async fn settle(&mut self) -> Result<()> {
        self.cluster.repair().await?;
        for (user, (_, db)) in DEVICES.iter().zip(&self.devices) {
            db.set_token(format!("user {user}"))?;
        }
        self.cluster.converged().await?;
        let deadline = Instant::now() + Duration::from_secs(60);
        while let Some(difference) = self.difference().await? {
            assert!(Instant::now() < deadline, "{difference}");
            sleep(Duration::from_millis(500)).await;
        }
        Ok(())
    }

    async fn check(&self) -> Result<()> {
        let mut refused = BTreeSet::new();
        for (user, (device, db)) in DEVICES.iter().zip(&self.devices) {
            let cards = db.refused_writes::<Card>().await?.into_iter().filter_map(|write| write.record);
            refused.extend(cards.flat_map(|card| card.marks.iter().copied().collect::<Vec<_>>()));
            assert!(!has_other_secret(user, &device.file()), "the file of {user} has a secret of another user");
        }
        assert_eq!(*self.leaks.lock().expect("no panic"), [""; 0]);
        for board in BOARDS {
            let (notes, cards) = content(&self.cluster.node(0), board).await?;
            assert!(notes.iter().all(|note| note.text != FORBIDDEN), "{notes:?}");
            for card in &cards {
                assert!(card.title != FORBIDDEN && !card.marks.iter().copied().any(is_forbidden), "{card:?}");
                assert_eq!(card.count.value(), card.marks.len() as i64, "{card:?}");
            }
            let kept = cards.iter().find(|card| card.id == KEPT_CARD).cloned().unwrap_or_default();
            for (mark, _) in self.marks.iter().filter(|(_, of)| **of == board) {
                assert!(kept.marks.contains(mark) || refused.contains(mark), "mark {mark} is lost: {kept:?}");
            }
            assert_eq!(kept.text.as_str().len(), kept.marks.len(), "{kept:?}");
        }
        Ok(())
    }
}

/// Changes a card, and creates it if this copy has none.
async fn change(
    db: &Netabase<Boards>,
    board: &str,
    id: u64,
    change: impl Fn(&mut Card) + Send + Sync + 'static,
) -> Result<()> {
    let mut new = Card::of(board, id);
    change(&mut new);
    if db.update_record((board.to_owned(), id), change).await?.is_none() {
        db.insert_record(new).await?;
    }
    Ok(())
}

#[test]
fn devices_end_equal_to_the_members_and_get_no_other_scope() {
    Simulation::seeds(8).run(async |random| -> Result<()> {
        let mut run = Run::start(random).await?;
        for _ in 0..3 {
            for _ in 0..4 {
                run.disturb().await?;
                for _ in 0..5 {
                    run.write().await?;
                    let pause_max = Duration::from_millis([1, 10, 400][run.random.index(3)]);
                    sleep(run.random.duration(Duration::ZERO..pause_max)).await;
                }
            }
            run.cluster.repair().await?;
        }
        run.settle().await?;
        run.check().await?;
        for (_, db) in &run.devices {
            db.clone().shutdown().await?;
        }
        run.cluster.shutdown().await
    });
}
