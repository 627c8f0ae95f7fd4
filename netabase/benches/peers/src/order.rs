//! A record as applications have them: with a random key and three indexes.

use netabase::prelude::*;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::load::mix;

const CUSTOMERS: u64 = 100_000;
const CITIES: u64 = 1_000;
const NOTE_BYTES: usize = 100;

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Order {
    #[netabase(key)]
    pub(crate) id: Uuid,
    #[netabase(unique)]
    pub(crate) number: String,
    #[netabase(index)]
    pub(crate) customer: u32,
    #[netabase(index)]
    pub(crate) city: String,
    pub(crate) note: String,
}

impl Order {
    /// Returns another order for each number. Its key and its indexed values are pseudo-random.
    pub(crate) fn numbered(number: u64) -> Self {
        let random = mix(number);
        Order {
            id: Uuid::from_u64_pair(mix(random), random),
            number: format!("{random:016x}"),
            customer: (random % CUSTOMERS) as u32,
            city: format!("city {}", mix(random) % CITIES),
            note: "n".repeat(NOTE_BYTES),
        }
    }
}
