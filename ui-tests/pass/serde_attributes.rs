//! serde attributes that work in records.

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Account {
    #[netabase(key)]
    #[serde(rename = "ID")]
    id: u64,
    #[serde(default)]
    #[netabase(index)]
    city: String,
    #[serde(skip)]
    cache: Option<u8>,
    #[serde(skip_serializing, skip_deserializing, default)]
    other_cache: u8,
    #[serde(with = "text")]
    number: u8,
}

#[derive(Clone, Default, Serialize, Deserialize, NetabaseSchema)]
#[serde(tag = "type", default, rename = "login")]
struct Login<T: Default> {
    #[netabase(key)]
    id: u64,
    #[serde(skip_serializing)]
    #[netabase(store)]
    secret: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    #[serde(flatten)]
    rest: std::collections::BTreeMap<String, u8>,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Token(#[netabase(key)] u64, #[serde(skip)] #[netabase(store)] String);

mod text {
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(number: &u8, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(number)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u8, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

fn main() {
    assert_eq!((Login::<u8>::default().key(), Token(1, String::new()).1.len()), (LoginKey(0), 0));
    let account = Account { id: 1, city: "x".into(), cache: None, other_cache: 0, number: 7 };
    let (cache, other, number) = (account.cache, account.other_cache, account.number);
    assert_eq!((account.key(), cache, other, number), (AccountKey(1), None, 0, 7));
}
