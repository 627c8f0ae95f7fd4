//! From protocol level 2 on, the leader converts rows, and all nodes store its values.

use std::sync::atomic::{AtomicU64, Ordering};

use super::*;
use crate::command::{Conversion, RequestId, Transaction, entry_bytes_max, single_command_body_bytes};

const RECORD_BYTES_MAX: usize = 1 << 20;

/// A version whose conversion gives another value each time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate", name = "account", version = 2, from = one::Account)]
struct Numbered {
    #[netabase(key)]
    id: u64,
    name: String,
    number: u64,
}

impl From<one::Account> for Numbered {
    fn from(old: one::Account) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Numbered { id: old.id, name: old.name.repeat(2), number: NEXT.fetch_add(1, Ordering::Relaxed) }
    }
}

impl Node {
    /// Returns a node that has stored these accounts in version 1, and has then activated level 2 and version 2.
    fn converting<S: Schema>(accounts: impl IntoIterator<Item = one::Account>) -> Node {
        let mut node = Node::new::<S>();
        for account in accounts {
            node.put(&account).expect("accepted");
        }
        node.announce_second_level();
        node.upgrade().expect("it is applied").expect("it is accepted");
        node
    }

    fn announce_second_level(&mut self) {
        for id in [1, 2] {
            let vote_log = VoteLogId { incarnation: [id; 16], resets: 0 };
            let reads = [(record(), 2), (RecordId::LEVEL, 2)].into();
            let announce = MembershipChange::Announce { member: member(id), vote_log, addresses: Vec::new(), reads };
            self.act(announce).expect("it is applied").expect("it is accepted");
        }
        self.act(Action::Upgrade(RecordId::LEVEL)).expect("it is applied").expect("it is accepted");
    }

    fn prepare(&self) -> Conversion {
        self.machine.next_conversion(record(), 0, RECORD_BYTES_MAX).expect("rows remain")().expect("in-memory read")
    }

    fn convert(&mut self, conversion: &Conversion) {
        self.act(Action::Convert(Arc::new(conversion.clone()))).expect("in-memory read").expect("it is never refused");
    }

    fn due(&self) -> Option<DueUpgrade> {
        self.machine.due_upgrade(|_, _| true).map(|(_, due)| due)
    }

    fn convert_all(&mut self) {
        while self.due() == Some(DueUpgrade::Rows) {
            self.convert(&self.prepare());
        }
    }
}

fn accounts(count: u64) -> impl Iterator<Item = one::Account> {
    (0..count).map(|id| account(id, &format!("name {id}")))
}

#[test]
fn nodes_stay_equal_although_each_conversion_gives_other_bytes() {
    let [mut leader, mut follower] = [(); 2].map(|()| Node::converting::<Numbered>(accounts(300)));
    for node in [&mut leader, &mut follower] {
        node.put(&account(1_000, "under way")).expect("the pass has not begun");
        node.upgrade().unwrap().unwrap();
    }
    while leader.due().is_some() {
        let conversion = leader.prepare();
        leader.convert(&conversion);
        follower.convert(&conversion);
    }
    assert_eq!((follower.versions(), follower.found(Numbered::all()).unwrap().len()), ((2, 2), 301));
    assert_eq!(leader.machine.state_hash().unwrap(), follower.machine.state_hash().unwrap());
    assert_eq!(leader.machine.store().sum(), follower.machine.store().sum());
    follower.is_in_order::<Numbered>();
}

#[test]
fn a_late_or_repeated_conversion_undoes_no_write() {
    let mut node = Node::converting::<two::Account>(accounts(4));
    let late = node.prepare();
    node.put(&two::Account { visits: 7, ..account(0, "new").into() }).unwrap();
    node.act(Write::Remove { record: record(), key: crate::schema::Key::to_bytes(&1_u64).into() }).unwrap().unwrap();
    node.put(&account(2, "changed in the old version")).unwrap();
    node.convert(&late);
    node.convert(&late);
    assert_eq!(node.versions(), (1, 2), "the leader has not seen the value of record 2");
    node.convert(&Conversion { version: 1, ..node.prepare() });
    assert_eq!(node.versions(), (1, 2), "the values are for another version");
    node.convert_all();
    node.convert(&late);
    let names: Vec<_> = node.found(two::Account::all()).unwrap().into_iter().map(|account| account.name).collect();
    assert_eq!(names, ["new", "changed in the old version", "name 3"]);
    assert_eq!(node.versions(), (2, 2));
    node.is_in_order::<two::Account>();
}

#[test]
fn a_row_that_is_written_all_the_time_does_not_stop_the_pass() {
    let mut node = Node::converting::<two::Account>(accounts(2));
    let outdated = Err(Refusal::Outdated { record: record(), version: 1, active: 2 });
    for step in 0..2 {
        let conversion = node.prepare();
        assert_eq!(node.put(&account(0, &format!("step {step}"))) == outdated, step > 0);
        node.convert(&conversion);
        node = node.reopened::<two::Account>().unwrap();
    }
    assert_eq!(node.versions(), (2, 2));
}

#[test]
fn an_outdated_request_succeeds_with_converted_values() {
    let mut node = Node::converting::<two::Account>(accounts(1));
    node.convert_all();
    let mut request = |value: Vec<u8>| {
        let writes = vec![Write::Put { record: record(), value: value.into() }];
        let transaction = Transaction {
            name: Some(RequestId([7; 16]).returning("")),
            reads: Vec::new(),
            writes,
            ..Transaction::default()
        };
        node.act(Action::Transact(Arc::new(transaction))).unwrap()
    };
    assert!(matches!(request(account(5, "late").__encode().unwrap()), Err(Refusal::Outdated { .. })));
    request(two::Account::from(account(5, "late")).__encode().unwrap()).expect("the refusal was not recorded");
}

#[test]
fn every_command_fits_into_an_entry() {
    let sizes = [300_000, 300_000, RECORD_BYTES_MAX / 2 - 20, 10, 600_000, 10];
    let mut node = Node::converting::<Numbered>((0..).zip(sizes).map(|(id, size)| account(id, &"x".repeat(size))));
    while node.due() == Some(DueUpgrade::Rows) {
        let conversion = node.prepare();
        let action = Action::Convert(Arc::new(conversion.clone()));
        let command = Command::Execute { session: SESSION, number: 1, floor: 1, action }.encode();
        assert!(single_command_body_bytes(command.as_bytes().len()) <= entry_bytes_max(RECORD_BYTES_MAX));
        node.convert(&conversion);
    }
    let (records, reason) = node.machine.versions().get(record()).unwrap().stuck().expect("one record is too large");
    assert!(records == 1 && reason.contains("key 4") && reason.contains("record_bytes_max"), "{records}: {reason}");
}

#[test]
fn a_stuck_pass_continues_when_the_named_records_are_corrected() {
    let names = [(1, "twin"), (2, "twin"), (3, "cursed")];
    let mut node = Node::converting::<two::Account>(names.map(|(id, name)| account(id, name)));
    let query = |node: &Node| node.found(two::Account::by_name("twin"));
    for (named, corrected) in [("keys 1 and 2", 1), ("key 3", 3)] {
        node.convert_all();
        node = node.reopened::<two::Account>().unwrap();
        node.put(&two::Account::from(account(9, "unrelated"))).unwrap();
        assert_eq!(node.due(), Some(DueUpgrade::Stuck));
        let stuck = query(&node).unwrap_err();
        assert!(matches!(&stuck, Error::ConversionStuck { reason, .. } if reason.contains(named)), "{stuck}");
        node.put(&two::Account::from(account(corrected, &format!("name {corrected}")))).unwrap();
        assert_eq!(node.due(), Some(DueUpgrade::Rows));
    }
    node.convert_all();
    assert_eq!(query(&node).unwrap()[0].id, 2);
    node.is_in_order::<two::Account>();
}

#[test]
fn a_pass_of_the_first_level_continues_at_the_second() {
    let mut node = Node::new::<two::Account>();
    for account in accounts(300) {
        node.put(&account).unwrap();
    }
    node.reads(1, 2);
    node.reads(2, 2);
    node.upgrade().unwrap().unwrap();
    node.upgrade().unwrap().unwrap();
    node.announce_second_level();
    assert!(matches!(node.put(&account(0, "behind the pass")), Err(Refusal::Outdated { .. })));
    assert_eq!(node.prepare().values.len(), 300 - 256);
    node.convert_all();
    assert_eq!(node.versions(), (2, 2));
    node.is_in_order::<two::Account>();
}
