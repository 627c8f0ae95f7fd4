//! What only the Rust type of a record can tell about a value that was written from JSON.

use bytes::Bytes;

use super::record::{RecordVtable, unknown_version};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    Key,
    /// The stored value for a draft in JSON, which lacks its keys and may spell its values in any way.
    Complete,
}

impl RecordVtable {
    pub(crate) fn answer(&self, question: Question, value: &[u8]) -> Result<Bytes, String> {
        let answer = match (question, value.first()) {
            (Question::Complete, Some(&version)) => {
                (self.at(version).ok_or_else(|| unknown_version(version))?.convert)(value)?
            }
            _ => (self.rows)(value)?.key,
        };
        Ok(answer.into())
    }
}
