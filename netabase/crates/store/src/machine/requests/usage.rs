//! Counts the space that the results take on disk. From protocol level 7 on.
//!
//! The trusted handles have one space, and the users of the rules another, so neither can use up that of the other. A user may
//! hold a sixteenth of what is free. So a flood ends at 1/17 of the space, and a second user's flood at 1/17 of the rest.
//!
//! Invariant: each row has the sum of [`bytes_of`] over the results of its owners, and exists only if that is not 0.

use bytes::Bytes;

use super::row::Recorded;
use crate::Error;
use crate::command::{OwnerId, RequestOwner};
use crate::storage::{Draft, Rows, StoreError, WriteSet, layout};

/// The approximate size of a row without its value. All nodes must use the same number: it decides which requests are refused.
const ROW_BYTES: u64 = 96;
/// The same with a login, and with the row that counts for its user.
const USER_ROW_BYTES: u64 = 176;
/// A user may hold the free space, divided by this.
const USER_SHARE_DIVISOR: u64 = 16;

/// The owners whose results one row counts.
#[derive(Clone, Copy)]
enum Account {
    Trusted,
    AllUsers,
    User(OwnerId),
}

impl Account {
    fn key(self) -> Bytes {
        match self {
            Account::Trusted => layout::request_usage_key(&[0]),
            Account::AllUsers => layout::request_usage_key(&[1]),
            Account::User(user) => layout::request_usage_key(&[&[2][..], &user.0[..]].concat()),
        }
    }

    fn used_bytes(self, rows: &dyn Rows) -> Result<u64, Error> {
        decode(rows.get(&self.key())?.as_deref())
    }

    fn change(self, draft: &mut Draft<'_>, change: impl Fn(u64) -> u64) -> Result<(), Error> {
        let key = self.key();
        let before = draft.get(&key)?;
        let bytes = change(decode(before.as_deref())?);
        let after = (bytes > 0).then(|| Bytes::copy_from_slice(&bytes.to_be_bytes()));

        let mut rows = WriteSet::default();
        rows.replace(key, before.as_deref(), after);
        draft.write(rows);
        Ok(())
    }
}

pub(super) fn has_space(rows: &dyn Rows, owner: RequestOwner, bytes_max: u64) -> Result<bool, Error> {
    let Some(login) = owner.login() else { return Ok(Account::Trusted.used_bytes(rows)? < bytes_max) };
    let free_bytes = bytes_max.saturating_sub(Account::AllUsers.used_bytes(rows)?);
    Ok(Account::User(login.user).used_bytes(rows)? < free_bytes / USER_SHARE_DIVISOR)
}

/// Returns whether no result counts.
pub(super) fn is_empty(rows: &dyn Rows) -> Result<bool, Error> {
    Ok(Account::Trusted.used_bytes(rows)? == 0 && Account::AllUsers.used_bytes(rows)? == 0)
}

pub(super) fn add(draft: &mut Draft<'_>, recorded: &Recorded) -> Result<(), Error> {
    let bytes = bytes_of(recorded);
    change_accounts(draft, recorded, |used| used.saturating_add(bytes))
}

pub(super) fn subtract(draft: &mut Draft<'_>, recorded: &Recorded) -> Result<(), Error> {
    let bytes = bytes_of(recorded);
    change_accounts(draft, recorded, |used| {
        debug_assert!(used >= bytes, "a result was not counted");
        used.saturating_sub(bytes)
    })
}

fn change_accounts(draft: &mut Draft<'_>, recorded: &Recorded, change: impl Fn(u64) -> u64) -> Result<(), Error> {
    if !recorded.is_counted {
        return Ok(());
    }
    let Some(login) = recorded.owner.login() else { return Account::Trusted.change(draft, change) };
    Account::AllUsers.change(draft, &change)?;
    Account::User(login.user).change(draft, change)
}

/// Not the length of the row, since the reason of a refusal may differ between programs.
fn bytes_of(recorded: &Recorded) -> u64 {
    let row_bytes = if recorded.owner.login().is_some() { USER_ROW_BYTES } else { ROW_BYTES };
    let reason_bytes = recorded.outcome.as_ref().err().map_or(0, |refusal| refusal.reason_bytes());
    row_bytes + (recorded.value.len() + reason_bytes) as u64
}

fn decode(row: Option<&[u8]>) -> Result<u64, Error> {
    let Some(row) = row else { return Ok(0) };
    let damaged = |_| StoreError::Damaged("the size of the requests does not decode".to_owned()).into_error();
    <[u8; 8]>::try_from(row).map(u64::from_be_bytes).map_err(damaged)
}
