//! The records of the benchmark, in three releases: the second one adds an index, and the third one fills a new field.

use netabase::prelude::*;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub(crate) const CUSTOMERS: u64 = 10_000;
pub(crate) const SCORES: u64 = 1_000_000;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Order {
    #[netabase(key)]
    pub(crate) id: Uuid,
    #[netabase(index)]
    pub(crate) customer: u64,
    #[netabase(filter)]
    pub(crate) score: u64,
    pub(crate) shop: u64,
    pub(crate) text: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "order")]
pub(crate) struct OrderV2 {
    #[netabase(key)]
    id: Uuid,
    #[netabase(index)]
    customer: u64,
    #[netabase(filter)]
    score: u64,
    #[netabase(index(since = 2))]
    shop: u64,
    text: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "order")]
pub(crate) struct OrderV3 {
    #[netabase(key)]
    id: Uuid,
    #[netabase(index)]
    customer: u64,
    #[netabase(filter)]
    score: u64,
    #[netabase(index(since = 2))]
    shop: u64,
    text: String,
    #[netabase(since = 3)]
    title: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub(crate) struct Note {
    #[netabase(key)]
    id: Uuid,
    text: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Attachment {
    #[netabase(key)]
    id: Uuid,
    text: String,
}

#[derive(NetabaseSchema)]
pub(crate) enum Shop {
    Order(Order),
    Note(Note),
    Attachment(Attachment),
}

#[derive(NetabaseSchema)]
pub(crate) enum ShopV2 {
    Order(OrderV2),
    Note(Note),
    Attachment(Attachment),
}

#[derive(NetabaseSchema)]
pub(crate) enum ShopV3 {
    Order(OrderV3),
    Note(Note),
    Attachment(Attachment),
}

pub(crate) fn fill_titles() -> netabase::Migrations<ShopV3> {
    netabase::Migrations::new().for_each("fill the titles", |tx, order: OrderV3| {
        tx.put_record(OrderV3 { title: order.text[..8].into(), ..order })
    })
}

/// Returns a number that looks random: the finalizer of SplitMix64.
pub(crate) fn mix(number: u64) -> u64 {
    let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

pub(crate) fn id(number: u64) -> Uuid {
    Uuid::from_u64_pair(mix(number), mix(!number))
}

fn text(number: u64, bytes: usize) -> String {
    (0..bytes as u64 / 16).map(|part| format!("{:016x}", mix(mix(number) ^ part))).collect()
}

/// Has about 200 bytes. Each of 1,000 shops has the same number of orders.
pub(crate) fn order(number: u64) -> Order {
    Order {
        id: id(number),
        customer: mix(number) % CUSTOMERS,
        score: mix(number + 1) % SCORES,
        shop: number % 1_000,
        text: text(number, 176),
    }
}

pub(crate) fn note(number: u64) -> Note {
    Note { id: id(number), text: text(number, 176) }
}

pub(crate) fn attachment(number: u64) -> Attachment {
    Attachment { id: id(number), text: text(number, 200_000) }
}
