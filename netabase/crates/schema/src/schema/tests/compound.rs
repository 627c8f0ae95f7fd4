//! Indexes over several fields and named indexes: their bytes and their bounds.

use proptest::prelude::*;
use serde::{Deserialize, Serialize};

use super::{difference, plan};
use crate::NetabaseSchema;
use crate::schema::{After, Catalog, IndexId, Key, Record, leading};

use std::ops::Bound::{Excluded, Included};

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

#[test]
fn index_rows_have_the_fields_in_the_declared_order() {
    let names: Vec<_> = Account::__VTABLE.indexes.iter().map(|index| (index.name, index.unique)).collect();
    assert_eq!(names, [("nickname", true), ("all", false), ("city_balance", false)]);
    let value = account(7, "a", -1, None).__encode().expect("it encodes");
    let rows = (Account::__VTABLE.rows)(&value).expect("it has rows");
    let balance = [0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff];
    let city_balance = [&b"a\0\0"[..], &balance].concat();
    // A single-field index leaves out `None`. In an index over several fields, `None` is a value.
    assert_eq!(rows.index_keys, [vec![], vec![[&[0][..], &city_balance].concat()], vec![city_balance]]);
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
    #[test]
    fn index_keys_sort_like_tuples(a in any_account(), b in any_account()) {
        let tuple = |account: &Account| (account.nick.clone(), account.city.clone(), account.balance);
        let bytes = |account: &Account| account.__index_keys()[1][0].clone();
        prop_assert_eq!(bytes(&a).cmp(&bytes(&b)), tuple(&a).cmp(&tuple(&b)));
        let key: AccountByAllKey = tuple(&a);
        prop_assert_eq!(key.to_bytes(), bytes(&a));
    }
}

#[test]
fn leading_fields_are_a_prefix_of_the_bytes() {
    let bounds = |query| {
        let plan = plan::<Account, Account>(&query);
        (plan.lower, plan.upper)
    };
    let paris = b"Paris\0\0".to_vec();
    assert_eq!(
        bounds(Account::by_city_balance(leading("Paris"))),
        (Included(paris), Excluded(b"Paris\0\x01".to_vec()))
    );
    let one = bounds(Account::by_city_balance(leading("Paris")));
    assert_eq!(bounds(Account::by_city_balance(leading(("Paris",)))), one, "one field, or a tuple of one");
    let text = |text: &str| text.to_owned().to_bytes();
    let without_name = bounds(Account::by_all(leading(None::<String>)));
    assert_eq!(without_name, (Included(vec![0]), Excluded(vec![1])));
    let two = [vec![1], text("x"), text("y")].concat();
    let mut above = two.clone();
    *above.last_mut().expect("it is not empty") = 1;
    assert_eq!(bounds(Account::by_all(leading((Some("x"), "y")))), (Included(two), Excluded(above)));
}

#[test]
fn an_index_is_searched_with_its_key_type() {
    let key: AccountByCityBalanceKey = ("Paris".to_owned(), -10);
    let query = plan::<Account, _>(&Account::by_city_balance(key.clone()));
    assert_eq!((query.index, query.lower), (Some(IndexId::named("city_balance")), Included(key.to_bytes())));
    let after = plan::<Account, _>(&Account::by_city_balance(..).after_record(&account(7, "Paris", -10, None))).after;
    assert_eq!(after, Some(After::Row { index_key: key.to_bytes(), key: vec![7] }));
}

/// One record, `Thing`, in several modules, each with different indexes over the same fields.
macro_rules! things {
    ($($module:ident { $(#[$attribute:meta])* } { $(#[$index:meta])? })*) => { $(
        mod $module {
            use crate::NetabaseSchema;
            use serde::{Deserialize, Serialize};
            #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
            #[netabase(crate = "crate")]
            $(#[$attribute])*
            pub(super) struct Thing {
                #[netabase(key)]
                id: u8,
                $(#[$index])?
                one: u16,
                two: u16,
            }
        }
    )* };
}

things! {
    base { #[netabase(index(name = "by_a", fields(one, two)), index(name = "by_b", fields(two, id)))] } {}
    moved { #[netabase(index(name = "by_b", fields(two, id)))] #[netabase(index(fields(one, two), name = "by_a"))] } {}
    turned { #[netabase(index(name = "by_a", fields(two, one)), index(name = "by_b", fields(two, id)))] } {}
    fewer { #[netabase(index(name = "by_a", fields(one, two)))] } {}
    plain {} { #[netabase(index)] }
    named_alike {} { #[netabase(index(name = "by_one"))] }
    named {} { #[netabase(index(name = "by_first"))] }
}

/// Peers with different index rows under the same name would have different states.
#[test]
fn which_fields_an_index_has_is_part_of_the_schema() {
    assert_eq!(difference::<base::Thing, moved::Thing>(), None, "the order of the attributes does not matter");
    let (ours, theirs) = difference::<base::Thing, turned::Thing>().expect("their index rows differ");
    assert!(ours.contains("fields(one, two)") && theirs.contains("fields(two, one)"), "{ours} {theirs}");
    assert!(difference::<base::Thing, fewer::Thing>().is_some());
    assert_eq!(difference::<plain::Thing, named_alike::Thing>(), None);
    assert!(difference::<plain::Thing, named::Thing>().is_some());
}

/// These fingerprints are stored in directories. If one changes for the same types, users can no longer open their
/// data.
#[test]
fn the_fingerprint_of_compound_indexes_is_stable() {
    let catalog = Catalog::of::<Account>().expect("it opens");
    assert_eq!(catalog.fingerprint().short(), "5be72a439a7a");
}
