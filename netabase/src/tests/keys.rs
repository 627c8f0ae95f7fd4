//! Queries of a `Store` on indexes over several fields, and on key types of the user.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;
use serde::{Deserialize, Serialize};

use crate::store::Store;
use crate::{NetabaseKey, NetabaseSchema, Query, Record as _, StoreKind, leading, starts_with};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate")]
#[allow(clippy::duplicated_attributes, reason = "a field may be in two indexes")]
#[netabase(index(name = "by_city_balance", fields(city, balance)))]
#[netabase(index(name = "by_all", fields(nick, city, balance)))]
struct Account {
    #[netabase(key)]
    id: u8,
    city: String,
    balance: i64,
    #[netabase(unique(name = "by_nickname"))]
    nick: Option<String>,
}

fn account(id: u8, city: &str, balance: i64, nick: Option<&str>) -> Account {
    Account { id, city: city.to_owned(), balance, nick: nick.map(str::to_owned) }
}

fn any_account() -> impl Strategy<Value = Account> {
    // Strings that are prefixes of each other, and strings with the terminator byte.
    let text = "[a\\x00]{0,2}";
    (any::<u8>(), text, -2..3i64, proptest::option::of(text)).prop_map(|(id, city, balance, nick)| Account {
        id,
        city,
        balance,
        nick,
    })
}

proptest! {
    /// Compares each query with a filter over all records.
    #[test]
    fn queries_match_a_filter(accounts in vec(any_account(), 0..20), one in any_account(), two in any_account()) {
        let store = Store::<Account>::open("", StoreKind::Memory).expect("it opens");
        let mut nicks = BTreeSet::new();
        let mut all: Vec<Account> = Vec::new();
        for mut account in accounts {
            account.nick = account.nick.filter(|nick| nicks.insert(nick.clone()));
            all.retain(|other| other.id != account.id);
            // The replaced record may have freed its nickname; the test does not use it again.
            store.put_record(account.clone()).expect("it is stored");
            all.push(account);
        }
        let pair = |account: &Account| (account.city.clone(), account.balance);
        all.sort_by_key(|account| (pair(account), account.id));
        let (low, high) = (pair(&one).min(pair(&two)), pair(&one).max(pair(&two)));
        let expected = |matches: &dyn Fn(&Account) -> bool| -> Vec<Account> {
            all.iter().filter(|account| matches(account)).cloned().collect()
        };
        let cases = [
            (Account::by_city_balance(..), expected(&|_| true)),
            (Account::by_city_balance(low.clone()), expected(&|account| pair(account) == low)),
            (Account::by_city_balance(low.clone()..high.clone()), expected(&|a| (&low..&high).contains(&&pair(a)))),
            (Account::by_city_balance(low.clone()..=high.clone()), expected(&|a| (&low..=&high).contains(&&pair(a)))),
            (Account::by_city_balance(low.clone()..), expected(&|account| pair(account) >= low)),
            (Account::by_city_balance(..high.clone()), expected(&|account| pair(account) < high)),
            (Account::by_city_balance(leading(&low.0)), expected(&|account| account.city == low.0)),
            (Account::by_city_balance(leading((&low.0, low.1))), expected(&|account| pair(account) == low)),
        ];
        for (query, mut expected) in cases {
            prop_assert_eq!(&store.query(query.clone()).expect("a query"), &expected, "{:?}", query);
            prop_assert_eq!(store.count(query.clone()).expect("a query"), expected.len() as u64);
            let first = &expected[..expected.len().min(3)];
            prop_assert_eq!(&store.query(query.clone().limit(3)).expect("a query"), first);
            if let Some(last) = first.last() {
                let rest = store.query(query.clone().after_record(last)).expect("a query");
                prop_assert_eq!(&rest, &expected[first.len()..], "{:?} after {:?}", query, last);
            }
            expected.reverse();
            prop_assert_eq!(&store.query(query.clone().reverse()).expect("a query"), &expected, "{:?}", query);
            if let Some((first, rest)) = expected.split_first() {
                let found = store.query(query.clone().reverse().after_record(first)).expect("a query");
                prop_assert_eq!(&found, rest, "{:?} back from {:?}", query, first);
            }
        }
    }
}

#[test]
fn records_with_none_sort_first_and_are_all_indexed() {
    let store = Store::<Account>::open("", StoreKind::Memory).expect("it opens");
    let accounts = [account(1, "Rome", 1, Some("b")), account(2, "Rome", 1, None), account(3, "Paris", 9, Some("a"))];
    store.put_records(accounts).expect("they are stored");
    let ids = |query: Query<Account>| {
        store.query(query).expect("a query").iter().map(|account| account.id).collect::<Vec<_>>()
    };
    assert_eq!(ids(Account::by_all(..)), [2, 3, 1]);
    assert_eq!(ids(Account::by_all(leading(None::<String>))), [2]);
    assert_eq!(ids(Account::by_all((None::<String>, "Rome", 1))), [2]);
    assert_eq!(ids(Account::by_all((Some("a"), "", 0)..)), [3, 1]);
    assert_eq!(ids(Account::by_nickname(..)), [3, 1]);
    assert_eq!(ids(Account::by_nickname(starts_with("b"))), [1]);
    // A changed record leaves no old index row.
    store.put_record(account(3, "Paris", -9, None)).expect("it is stored");
    assert_eq!(ids(Account::by_all(..)), [3, 2, 1]);
    assert_eq!(ids(Account::by_city_balance(leading("Paris"))), [3]);
    assert_eq!(ids(Account::by_city_balance(("Paris", 9))), [0; 0]);
    store.verify().expect("index rows and records agree");
}

/// Found by fuzzing. The query returned an error, because it still searched the index for the record. A later `limit`
/// call also overwrote the empty result.
#[test]
fn no_rows_follow_a_record_that_is_not_in_the_index() {
    let store = Store::<Account>::open("", StoreKind::Memory).expect("a store");
    store.put_record(account(1, "Paris", 1, Some("a"))).expect("it is stored");
    let last = account(7, "Paris", 1, None);
    for query in [
        Account::by_nickname(..).after_record(&last),
        Account::by_nickname(..).after_record(&last).limit(5),
        Account::by_nickname(..).limit(5).after_record(&last).reverse(),
    ] {
        assert_eq!(store.query(query.clone()).expect("it reads").len(), 0);
        assert_eq!(store.count(query.clone()).expect("it reads"), 0);
    }
    assert_eq!(store.count(Account::by_nickname(..)).expect("it reads"), 1);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, NetabaseKey)]
#[netabase(crate = "crate")]
enum Status {
    Open,
    Paid,
    Closed,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseKey)]
#[netabase(crate = "crate")]
struct Label(String);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate")]
struct Task {
    #[netabase(key)]
    label: Label,
    #[netabase(index)]
    status: Status,
}

#[test]
fn queries_work_with_user_defined_keys() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = Store::<Task>::open(folder.path().join("tasks"), StoreKind::Redb).expect("it opens");
    let task = |label: &str, status| Task { label: Label(label.to_owned()), status };
    let tasks = [task("a", Status::Closed), task("ab", Status::Open), task("b", Status::Paid), task("c", Status::Open)];
    store.put_records(tasks.clone()).expect("they are stored");
    let labels = |query| -> Vec<String> {
        store.query(query).expect("they are read").into_iter().map(|task: Task| task.label.0).collect()
    };
    assert_eq!(labels(Task::by_status(Status::Open)), ["ab", "c"]);
    assert_eq!(labels(Task::by_status(Status::Paid..)), ["b", "a"]);
    assert_eq!(labels(Task::by_status(..).reverse()), ["a", "b", "c", "ab"]);
    assert_eq!(labels(Task::range(starts_with("a"))), ["a", "ab"]);
    assert_eq!(store.get_record::<Task>(&tasks[2].label).expect("it is read").as_ref(), Some(&tasks[2]));
}
