//! Indexes that differ between versions: uniqueness, decoding of old rows, and conflicts of transactions.

use super::*;
use crate::command::Transaction;
use crate::machine::{OpenTransaction, RefusedWrite, WriteRules};

/// Two old rows may have the same value. One of them is converted only after the other has changed.
#[test]
fn an_index_that_becomes_unique_takes_each_value_once() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", version = 2, from = one::Account)]
    struct Account {
        #[netabase(key)]
        id: u64,
        #[netabase(unique)]
        city: String,
    }
    impl From<one::Account> for Account {
        fn from(one::Account { id, city, .. }: one::Account) -> Self {
            Account { id, city }
        }
    }
    let violation = Refusal::UniqueViolation { record: record(), index: crate::schema::IndexId::named("city") };

    let mut node = Node::new::<Account>();
    for id in [1, 2, 4] {
        node.put(&account(id, "a name")).expect("accepted");
    }
    node.reads(1, 2);
    node.reads(2, 2);
    node.upgrade_all();
    let stored = node.machine.versions().get(record()).cloned().expect("the record type is in use");
    assert_eq!(stored.stuck().map(|(rows, _)| rows), Some(2), "records 1 and 4 have the same city");
    assert_eq!(node.versions(), (1, 2));
    node.is_in_order::<Account>();
    for city in ["city 1", "city 2"] {
        assert_eq!(node.put(&Account { id: 4, city: city.into() }), Err(violation.clone()), "{city}");
    }
    node.put(&Account { id: 4, city: "elsewhere".into() }).expect("the value is free");
    node.upgrade().expect("it applies").expect("accepted");
    assert_eq!(node.versions(), (2, 2));
    node.put(&Account { id: 1, city: "city 1".into() }).expect("the record keeps its own value");
    assert_eq!(node.put(&Account { id: 9, city: "city 1".into() }), Err(violation));
    node.is_in_order::<Account>();
}

/// Replacing a row of a version without indexes does not decode it, whatever later versions a program has.
#[test]
fn an_index_in_a_later_version_does_not_affect_earlier_ones() {
    use std::sync::atomic::{AtomicBool, Ordering};

    static STRICT: AtomicBool = AtomicBool::new(false);

    /// Simulates a `Deserialize` that has become stricter.
    fn strict<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
        let text = String::deserialize(deserializer)?;
        let is_taken = text != "old" || !STRICT.load(Ordering::Relaxed);
        if is_taken { Ok(text) } else { Err(serde::de::Error::custom("too old")) }
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", name = "account")]
    struct Plain {
        #[netabase(key)]
        id: u64,
        #[serde(deserialize_with = "strict")]
        text: String,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", name = "account", version = 2, from = Plain)]
    struct Indexed {
        #[netabase(key)]
        id: u64,
        #[netabase(index)]
        text: String,
    }
    impl From<Plain> for Indexed {
        fn from(Plain { id, text }: Plain) -> Self {
            Indexed { id, text }
        }
    }

    let (mut old, mut new) = (Node::new::<Plain>(), Node::new::<Indexed>());
    for node in [&mut old, &mut new] {
        STRICT.store(false, Ordering::Relaxed);
        for id in [1, 2] {
            node.put(&Plain { id, text: "old".into() }).expect("accepted");
        }
        STRICT.store(true, Ordering::Relaxed);
        node.put(&Plain { id: 1, text: "new".into() }).expect("the replaced value is not decoded");
        node.act(Write::Remove { record: record(), key: crate::schema::Key::to_bytes(&2_u64).into() })
            .unwrap()
            .unwrap();
    }
    assert_eq!(old.machine.store().sum(), new.machine.store().sum());
    assert_eq!(old.machine.state_hash().unwrap(), new.machine.state_hash().unwrap());
}

/// A transaction that was refused because of a taken value must conflict once the value is free, even if a later
/// version would write another value.
#[test]
fn refusals_are_noted_in_the_active_version() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", name = "account")]
    struct Named {
        #[netabase(key)]
        id: u64,
        #[netabase(unique)]
        name: String,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", name = "account", version = 2, from = Named)]
    struct Folded {
        #[netabase(key)]
        id: u64,
        #[netabase(unique)]
        name: String,
    }
    impl From<Named> for Folded {
        fn from(Named { id, name }: Named) -> Self {
            Folded { id, name: name.to_uppercase() }
        }
    }
    let named = |id| Bytes::from(Named { id, name: "ada".into() }.__encode().unwrap());

    let mut node = Node::new::<Folded>();
    node.act(Write::Put { record: record(), value: named(1) }).unwrap().expect("accepted");
    let catalog = Catalog::of::<Folded>().expect("a schema");
    let mut open_transaction = OpenTransaction::new(node.machine.views().view());
    let write = Write::Put { record: record(), value: named(2) };
    let refused = open_transaction.write(&WriteRules::new(&catalog), &catalog, &write).expect("it reads");
    assert!(
        matches!(refused, Err(RefusedWrite { refusal: Refusal::UniqueViolation { .. }, blocked_by_expired: false })),
        "{refused:?}"
    );
    let reads = Transaction { reads: open_transaction.into_reads(), ..Transaction::default() };
    node.act(Write::Remove { record: record(), key: crate::schema::Key::to_bytes(&1_u64).into() }).unwrap().unwrap();
    assert_eq!(node.act(Action::Transact(Arc::new(reads))).unwrap(), Err(Refusal::Conflict));
}

/// With another key, a converted record would replace another one.
#[test]
fn a_record_keeps_its_key_from_one_version_to_the_next() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", version = 2, from = one::Account)]
    struct Account {
        #[netabase(key)]
        id: u64,
    }
    impl From<one::Account> for Account {
        fn from(one::Account { id, .. }: one::Account) -> Self {
            Account { id: id + 1 }
        }
    }
    let mut node = Node::new::<Account>();
    for id in [1, 2] {
        node.put(&account(id, "a name")).expect("accepted");
    }
    node.reads(1, 2);
    node.reads(2, 2);
    node.upgrade_all();
    let stored = node.machine.versions().get(record()).cloned().expect("the record type is in use");
    assert!(matches!(stored.stuck(), Some((2, reason)) if reason.contains("its `From` changes the key")), "{stored:?}");
    let late = node.put(&account(7, "under way"));
    assert_eq!(late, Err(Refusal::undecodable(record(), "its `From` changes the key".to_owned())));
    node.is_in_order::<Account>();
}

/// A refusal because of a version that is not active yet is not recorded as the outcome of a request.
#[test]
fn a_request_refused_too_early_succeeds_after_the_upgrade() {
    let mut node = Node::new::<two::Account>();
    let value = Bytes::from(two::Account::from(account(1, "a name")).__encode().unwrap());
    let transaction = Transaction {
        name: Some(crate::command::RequestId([7; 16]).returning("")),
        reads: Vec::new(),
        writes: vec![Write::Put { record: record(), value }],
        ..Transaction::default()
    };
    let call = |node: &mut Node| node.act(Action::Transact(Arc::new(transaction.clone()))).expect("it applies");
    assert_eq!(call(&mut node), Err(Refusal::NotActive { record: record(), active: 1 }));
    node.reads(1, 2);
    node.reads(2, 2);
    node.upgrade_all();
    let done = call(&mut node).expect("the version is active now");
    node.put(&two::Account { visits: 9, ..account(1, "a name").into() }).expect("accepted");
    assert_eq!(call(&mut node), Ok(done), "a repetition is not applied again");
    assert_eq!(node.found(two::Account::all()).unwrap()[0].visits, 9);
}
