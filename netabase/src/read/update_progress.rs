//! What the steps of `update_records` have changed, and why they have stopped.

use crate::error::{Error, Result};
use crate::schema::{KeyForm, shown};

#[derive(Default)]
pub(crate) struct UpdateProgress {
    pub(crate) changed: u64,
    /// The records whose writes may have happened.
    unknown: u64,
    /// The first one, with the key of the record that has caused it.
    failure: Option<(Error, Option<Vec<u8>>)>,
}

impl UpdateProgress {
    /// Returns whether one record causes this error, and not the node or the network.
    pub(crate) fn is_refusal(error: &Error) -> bool {
        matches!(
            error,
            Error::CheckFailed { .. }
                | Error::UniqueViolation { .. }
                | Error::MissingReference { .. }
                | Error::RecordTooLarge { .. }
                | Error::Codec { .. }
                | Error::InvalidCall { .. }
                | Error::NotAuthorized { .. }
        )
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// `records` is the number of writes that share the error, and `key` that of the last one.
    pub(crate) fn fail(&mut self, error: Error, records: usize, key: Option<Vec<u8>>) {
        if error.may_have_happened() {
            self.unknown += records as u64;
        }
        let key = if UpdateProgress::is_refusal(&error) { key } else { None };
        self.failure.get_or_insert((error, key));
    }

    #[cfg(feature = "handle")]
    pub(crate) fn add(&mut self, other: UpdateProgress) {
        self.changed += other.changed;
        self.unknown += other.unknown;
        self.failure = self.failure.take().or(other.failure);
    }

    pub(crate) fn into_result(self, key_form: &KeyForm) -> Result<u64> {
        let UpdateProgress { changed, unknown, failure } = self;
        match failure {
            None => Ok(changed),
            Some((error, None)) if changed == 0 && unknown == 0 => Err(error),
            Some((error, key)) => {
                let key = key.map(|key| shown(key_form, &key));
                Err(Error::UpdateFailed { changed, unknown, key, source: Box::new(error) })
            }
        }
    }
}
