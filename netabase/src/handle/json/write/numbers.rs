//! Carries the counters of generated keys from one database to another.

use crate::command::{Action, NumbersCommand, NumbersStep};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::handle::json::{JsonRecords, RecordType, invalid};
use crate::read::execute::LastNumber;
use crate::schema::{Generator, Plan};
use crate::storage::KEPT_NUMBER_MAX;

/// For the command line.
#[doc(hidden)]
impl JsonRecords {
    /// Returns the greatest number that this record type has used up for its keys, also for records that are removed. `None` if
    /// it has used none, or for a user of the rules. Needs the cargo feature `tools`.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the schema has no such record type, and [`Error::NoQuorum`].
    pub async fn last_number(&self, record_type: &str) -> Result<Option<u64>> {
        let record_type = self.record_type(record_type)?;
        if !has_numbers(record_type)? {
            return Ok(None);
        }
        let last = self.source(record_type).read(Plan::all(record_type.id), record_type.vtable, LastNumber {}).await?;
        Ok((last > 0).then_some(last.min(KEPT_NUMBER_MAX)))
    }

    /// Makes all later generated keys of this record type greater than `last`. Has no effect on a type without generated numbers.
    /// Needs the cargo feature `tools`.
    ///
    /// # Cancel safety
    /// If you drop the future, the call may still take effect. You can repeat it.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if `last` is 2⁶³ or more, and [`Error::NotAuthorized`] for a user of the rules.
    pub async fn skip_numbers(&self, record_type: &str, last: u64) -> Result<()> {
        self.refuse_request_id("skip_numbers")?;
        let origin = self.origin("skip_numbers")?;
        let record_type = self.record_type(record_type)?;
        if !has_numbers(record_type)? {
            return Ok(());
        }
        if last > KEPT_NUMBER_MAX {
            return Err(invalid(format!("{last} would leave too few numbers: skip at most {KEPT_NUMBER_MAX}")));
        }

        let command = NumbersCommand { record: record_type.id, step: NumbersStep::Skip { last } };
        origin.submit(Action::Numbers(command)).await.map(drop)
    }
}

fn has_numbers(record_type: RecordType<'_>) -> Result<bool> {
    let newest = record_type.newest()?;
    Ok(newest.for_tools.generated.is_some() && Generator::of(&newest.key) == Generator::Number)
}
