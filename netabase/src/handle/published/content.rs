//! A record as the content of a signed value.
//!
//! ```text
//! fingerprint of the version of the record type (32) | stored value
//! ```
//! Without any bytes, the record was removed.

use crate::clock;
use crate::error::{Error, Result};
use crate::schema::{Catalog, Fingerprint, RecordVtable, ValueVersion};

/// Returns the name of a record among those of its publisher.
pub(super) fn name(record: &str, key: &[u8]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_derive_key("netabase name of a published record v1");
    hasher.update(&(record.len() as u64).to_be_bytes()).update(record.as_bytes()).update(key);
    *hasher.finalize().as_bytes()
}

/// Returns `None` if this program does not support the version of the value.
pub(super) fn encode(catalog: &Catalog, record: &str, value: &[u8]) -> Option<Vec<u8>> {
    let fingerprint = catalog.version_fingerprint(record, ValueVersion::of(value).number()?)?;
    Some([&fingerprint.0, value].concat())
}

/// Returns the stored value. `None` if the record was removed or has expired.
#[expect(clippy::disallowed_methods, reason = "hides published records with a `ttl` that have expired")]
pub(super) fn decode<'a>(
    catalog: &Catalog,
    record: &str,
    vtable: &RecordVtable,
    content: &'a [u8],
) -> Result<Option<&'a [u8]>> {
    if content.is_empty() {
        return Ok(None);
    }
    let (Some((theirs, value)), Some(version)) = (content.split_first_chunk(), content.get(32)) else {
        return Err(Error::Codec { record: record.into(), reason: "the published record is too short".into() });
    };
    let (ours, theirs) = (catalog.version_fingerprint(record, *version), Fingerprint(*theirs));
    if ours != Some(theirs) {
        let shown = |fingerprint: Fingerprint| format!("`{record}` version {version} ({})", fingerprint.short());
        let ours = ours.map_or_else(|| format!("no `{record}` version {version}"), shown);
        return Err(Error::SchemaMismatch { ours, theirs: shown(theirs) });
    }
    Ok((!vtable.expires() || !vtable.has_expired(value, clock::now_ms())).then_some(value))
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::*;
    use crate::network::NetworkKeyInternal as _;
    use crate::network::{NetworkKey, Publisher, SignedValue, ValueKey};
    use crate::schema::{Key, Record};

    /// As in `tests/fixtures/bin/cards.rs`.
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
    #[netabase(crate = "crate", consistency = "eventual", publish)]
    struct Profile {
        #[netabase(key)]
        name: String,
        text: String,
    }

    #[test]
    fn the_published_value_of_each_release_can_be_read() {
        let fixtures = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures")).unwrap();
        let files = fixtures.map(|release| release.unwrap().path().join("published-value"));
        let values: Vec<Vec<u8>> = files.filter_map(|file| std::fs::read(file).ok()).collect();
        assert!(!values.is_empty());
        let publisher = Publisher::from_secret(NetworkKey::from_secret([7; 32]).publisher_secret());
        let key = ValueKey::new(publisher.id(), name(Profile::NAME, &String::from("ada").to_bytes()));
        let catalog = Catalog::of::<Profile>().unwrap();
        let (_, vtable) = catalog.records().next().unwrap();
        for value in values {
            let value = SignedValue::parse(value).expect("the signature is valid");
            assert_eq!(value.key(), key);
            let stored = decode(&catalog, Profile::NAME, vtable, value.content()).unwrap().unwrap();
            assert_eq!(Profile::__decode(stored).unwrap(), Profile { name: "ada".into(), text: "Hello!".into() });
        }
    }
}
