//! Converts writes that were encoded before a later version of their record type became active, and were refused for that.

use std::sync::Arc;

use crate::command::{Action, Refusal, Transaction, Write, entry_bytes_max};
use crate::error::{Error, Result};
use crate::machine::WriteRules;
use crate::schema::{Catalog, ValueVersion};

/// Returns the action with all values of the refused record type in the active version. `None` if the refusal has another cause,
/// if this program lacks that version, or if no value is older.
pub(super) fn convert_writes(
    action: &Action,
    refusal: &Refusal,
    catalog: &Catalog,
    record_bytes_max: usize,
) -> Result<Option<Action>> {
    let &Refusal::Outdated { record, active, .. } = refusal else { return Ok(None) };
    let vtable = catalog.record(record).filter(|vtable| catalog.has_types() && vtable.at(active).is_some());
    let Some(vtable) = vtable else { return Ok(None) };
    let name = vtable.name;
    let write_rules = WriteRules::new(catalog);
    let convert = |write: &Write| {
        let mut write = write.clone();
        if let Write::Put { record: of, value } | Write::Insert { record: of, value } = &mut write
            && *of == record
            && ValueVersion::of(value) < active
        {
            // A closure then runs again with the new version. A put is repeated in a transaction, which refuses it with the reason.
            if vtable.check_overtaken(value, active).is_err() {
                return Err(Error::Conflict);
            }

            let converted = write_rules.convert(record, active, value);
            *value = converted.map_err(|reason| Error::Codec { record: name.to_owned(), reason })?;
            if value.len() > record_bytes_max {
                return Err(Error::RecordTooLarge {
                    record: name.to_owned(),
                    bytes: value.len(),
                    bytes_max: record_bytes_max,
                });
            }
        }
        Ok(write)
    };
    let converted = match action {
        Action::Write(write) => Action::Write(convert(write)?),
        Action::Transact(transaction) => {
            let writes = transaction.writes.iter().map(convert).collect::<Result<_>>()?;
            let transaction = Transaction { writes, ..Transaction::clone(transaction) };
            if transaction.bytes() > Action::bytes_max(record_bytes_max) {
                let bytes_max = entry_bytes_max(record_bytes_max);
                let reason =
                    format!("it takes more than {bytes_max} bytes in version {active} of `{name}`: split it up");
                return Err(Error::TransactionTooLarge { reason });
            }
            Action::Transact(Arc::new(transaction))
        }
        _ => return Ok(None),
    };
    Ok((converted != *action).then_some(converted))
}
