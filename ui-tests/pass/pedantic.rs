//! A crate that denies or forbids as many lints as possible. `src/main.rs` adds those that need the root of the crate.
#![forbid(unsafe_code)]
#![deny(
    warnings,
    missing_docs,
    missing_debug_implementations,
    missing_copy_implementations,
    unreachable_pub,
    single_use_lifetimes,
    trivial_casts,
    unused_qualifications,
    unused_results,
    rust_2018_idioms,
    nonstandard_style,
    let_underscore_drop
)]

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

/// An account.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[allow(missing_copy_implementations)]
pub(crate) struct Account {
    /// The key.
    #[netabase(key)]
    id: u64,
    /// The city.
    #[netabase(index)]
    city: Option<String>,
}

/// A booking.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[allow(missing_copy_implementations)]
pub(crate) struct Entry {
    /// The account.
    #[netabase(key)]
    account: u64,
    /// The number of the booking.
    #[netabase(key)]
    seq: u32,
}

/// All record types.
#[derive(Debug, NetabaseSchema)]
pub(crate) enum Bank {
    /// Accounts.
    Account(Account),
    /// Bookings.
    Entry(Entry),
}

fn main() {
    let account = Account { id: 1, city: None };
    let entry = Entry { account: 1, seq: 2 };
    println!("{:?} {:?}", Bank::from(account.clone()), Bank::from(entry.clone()));
    println!("{} {} {:?}", account.key(), entry.key(), Account::by_city("x"));
}
