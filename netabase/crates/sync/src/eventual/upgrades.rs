//! Keeps the writes of a new program readable for the old one, until the cluster has switched.

use std::sync::{Arc, OnceLock};

use super::Basis;
use crate::command::{Refusal, Write};
use crate::schema::evolution::{self, Choice, Upgrade, Writer};
use crate::schema::{RecordId, RecordVtable, ValueVersion};

type Source = Box<dyn Fn(RecordId) -> Option<Upgrade> + Send + Sync>;

/// The source of the active versions and their phases. A private network has none.
#[derive(Clone, Default)]
pub(super) struct Upgrades(Arc<OnceLock<Source>>);

impl Upgrades {
    pub(super) fn follow(&self, source: Source) {
        // A copy has one cluster.
        let _ = self.0.set(source);
    }

    /// Converts a put to the active version, if `evolution` chooses that. Returns its writer then.
    pub(super) fn convert(
        &self,
        vtable: &RecordVtable,
        basis: &Basis,
        write: &mut Write,
    ) -> Result<Option<Writer>, Refusal> {
        let converted = self.convert_value(vtable, write)?;
        let updated = write.value().filter(|_| basis.has_read());
        Ok(converted.or_else(|| Writer::of_update(vtable, updated?)))
    }

    fn convert_value(&self, vtable: &RecordVtable, write: &mut Write) -> Result<Option<Writer>, Refusal> {
        let (Write::Put { record, value } | Write::Insert { record, value }) = write else { return Ok(None) };
        let record = *record;
        let Some(upgrade) = self.0.get().and_then(|source| source(record)) else { return Ok(None) };

        let written = ValueVersion::of(value);
        match evolution::for_writing(vtable, value.clone(), upgrade) {
            Choice::AsWritten(_) => Ok(None),
            Choice::Converted(converted) => {
                *value = converted;
                Ok(written.number().map(Writer::ConvertedFrom))
            }
            Choice::RefuseLoss | Choice::RefuseUntilSwitch => match upgrade.active {
                Some(active) => Err(Refusal::NotActive { record, active }),
                None => Err(Refusal::UnknownRecord { record }),
            },
        }
    }
}
