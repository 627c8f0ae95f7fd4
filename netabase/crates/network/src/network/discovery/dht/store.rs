//! All that this node stores for others: provider records and published records.
//!
//! This is not the `MemoryStore` of libp2p, because that limits only the number of keys: each record may have any number of
//! addresses, one machine can fill the store, and records of a key for which no node asks never expire.
//!
//! It is not the store of the database either: that has the records of one network, and this one those of strangers. A node
//! publishes its own records through the same messages as any other node.

use std::{borrow::Cow, iter};

use libp2p::{
    PeerId,
    kad::{
        ProviderRecord, Record, RecordKey,
        store::{RecordStore, Result},
    },
};

use super::{providers::ProviderStore, signed_value::ValueKey, values::ValueStore};

/// libp2p only reads from it. `DhtNode` adds what arrives from other nodes, after it has checked it.
#[derive(Default)]
pub(super) struct DhtStore {
    pub(super) providers: ProviderStore,
    pub(super) values: ValueStore,
}

impl DhtStore {
    /// Returns a number that grows with each stored value and provider record.
    pub(super) fn changes(&self) -> u64 {
        self.values.insertions() + self.providers.insertions()
    }
}

impl RecordStore for DhtStore {
    type RecordsIter<'a> = iter::Empty<Cow<'a, Record>>;
    type ProvidedIter<'a> = iter::Empty<Cow<'a, ProviderRecord>>;

    fn get(&self, key: &RecordKey) -> Option<Cow<'_, Record>> {
        let value = self.values.get(ValueKey::of_record(key)?)?;
        Some(Cow::Owned(Record::new(key.clone(), value.bytes().to_vec())))
    }

    /// Called for each value that this node publishes. `DhtNode::publish` has stored it already.
    fn put(&mut self, _: Record) -> Result<()> {
        Ok(())
    }

    /// Never called: the returned records have no expiry time, because the store removes expired ones itself.
    fn remove(&mut self, _: &RecordKey) {}

    /// Only for the periodic jobs of libp2p, which are off.
    fn records(&self) -> Self::RecordsIter<'_> {
        iter::empty()
    }

    /// Stores a provider record of this node.
    fn add_provider(&mut self, record: ProviderRecord) -> Result<()> {
        self.providers.insert_local(record);
        Ok(())
    }

    fn providers(&self, key: &RecordKey) -> Vec<ProviderRecord> {
        self.providers.of_key(key)
    }

    /// As `records`.
    fn provided(&self) -> Self::ProvidedIter<'_> {
        iter::empty()
    }

    fn remove_provider(&mut self, key: &RecordKey, provider: &PeerId) {
        self.providers.remove(key, provider);
    }
}
