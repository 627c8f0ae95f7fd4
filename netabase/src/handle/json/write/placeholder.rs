//! The placeholder of a generated key in JSON, which a record also gets if `#[serde(default)]` fills in its missing key.

use super::check::Checked;
use crate::error::{Error, Result};
use crate::handle::json::{JsonRecords, RecordType};
use crate::handle::placeholder::Placeholder;
use crate::schema::{OnePlaceholder, is_placeholder};

impl JsonRecords {
    /// Fails if a put under this key would create a record under the placeholder.
    pub(in crate::handle::json) async fn check_placeholder(
        &self,
        record_type: RecordType<'_>,
        key: &[u8],
    ) -> Result<()> {
        if !is_placeholder(key) || !has_generated_key(record_type)? {
            return Ok(());
        }
        let placeholder = Placeholder { record: record_type.stored_type(), key: key.to_vec() };
        let origin = self.origin("write")?;
        if placeholder.has_record(&origin).await? {
            return Ok(());
        }

        let reason = format!(
            "this `{}` has the placeholder of a generated key, so new records would replace each other: create it without a key \
             (`create`, `POST` or `with_new_key`), or import it to keep this key",
            record_type.vtable.name
        );
        Err(Error::InvalidCall { call: "put_record", reason })
    }
}

/// Returns the placeholder if one of these records has it. Fails if several have it.
pub(super) fn only_placeholder(record_type: RecordType<'_>, records: &[Result<Checked>]) -> Result<Option<Vec<u8>>> {
    if !has_generated_key(record_type)? {
        return Ok(None);
    }

    let mut only = OnePlaceholder::new(record_type.vtable.name, true);
    let mut found = None;
    for (key, _) in records.iter().flatten().filter(|(key, _)| is_placeholder(key)) {
        only.check(key)?;
        found = Some(key.clone());
    }
    Ok(found)
}

/// The vtable of a tool does not say that.
pub(super) fn has_generated_key(record_type: RecordType<'_>) -> Result<bool> {
    Ok(record_type.newest()?.for_tools.generated.is_some())
}
