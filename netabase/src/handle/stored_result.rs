//! The return value of a transaction, as it is stored under its request id.
//!
//! ```text
//! [codec(the value)][codec(the record types in it, with their versions), if there are any]
//! ```
//! The results that Netabase 0.1.2 and earlier have stored lack the second part.

use std::any::type_name;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::origin::Origin;
use crate::command::VALUE_BYTES_MAX;
use crate::error::{Error, Result};
use crate::schema::{Catalog, codec};

pub(super) fn encode_result<T: Serialize>(origin: &Origin, value: &T) -> Result<Bytes> {
    let mut stored = codec::encode(value).map_err(|error| codec_error::<T>(error.to_string()))?;
    if stored.len() > VALUE_BYTES_MAX {
        return Err(Error::TransactionTooLarge {
            reason: format!(
                "its closure returned {} bytes, but at most {VALUE_BYTES_MAX} are stored for repetitions: return less, \
                 such as the key of a record",
                stored.len()
            ),
        });
    }

    let versions = versions_in(origin.catalog()?, value);
    if stored.len() + versions.len() <= VALUE_BYTES_MAX {
        stored.extend(versions);
    }
    Ok(stored.into())
}

pub(super) fn decode_result<T: Serialize + DeserializeOwned>(catalog: &Catalog, mut stored: &[u8]) -> Result<T> {
    match codec::decode_from(&mut stored) {
        Ok(value) if stored.is_empty() || stored == versions_in(catalog, &value) => Ok(value),
        _ => Err(codec_error::<T>(
            "the first call under this request id has succeeded, but returned another type, or another version of a record: \
             read the records instead, and use each id for one write only"
                .to_owned(),
        )),
    }
}

fn versions_in(catalog: &Catalog, value: &impl Serialize) -> Vec<u8> {
    let records = catalog.records_in(value);
    if records.is_empty() { Vec::new() } else { codec::encode(&records).expect("plain data always encodes") }
}

fn codec_error<T>(reason: String) -> Error {
    Error::Codec { record: type_name::<T>().to_owned(), reason }
}
