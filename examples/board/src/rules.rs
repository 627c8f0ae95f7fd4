//! What each user may read and write. The nodes check this, so it also holds for a page that was changed.

use std::sync::Arc;

use netabase::{AgreedRecords, ClientRules, ScopeAccess};
use netabase_board::{Board, Card, Right};

use crate::logins::{Logins, User};

/// The title of the board that each user gets, and cannot share.
pub(crate) const PRIVATE: &str = "Private";
const BOARD_CHARS_MAX: usize = 80;
const TEXT_CHARS_MAX: usize = 200;

pub(crate) fn rules(logins: Arc<Logins>) -> ClientRules<Board, User> {
    ClientRules::new(move |token| logins.user(token))
        .allow_scopes(|user: &User, board: &String, records: &AgreedRecords<Board>| {
            Ok(match records.get_record::<Right>((user.name.clone(), board.clone()))? {
                Some(Right { may_edit: true, .. }) => ScopeAccess::Write,
                Some(_) => ScopeAccess::Read,
                None => ScopeAccess::None,
            })
        })
        .allow_writes(|_: &User, before: Option<&Card>, after: Option<&Card>| {
            // Two edits may merge into a text that is too long. Such a card can still be moved and shortened.
            let chars = |card: Option<&Card>| card.map_or(0, |card| card.text.to_string().chars().count());
            chars(after) <= TEXT_CHARS_MAX.max(chars(before))
        })
        .allow_reads(|user: &User, right: &Right| right.user == user.name || own_title(user, right).is_some())
        .allow_writes(|user: &User, before: Option<&Right>, after: Option<&Right>| {
            before.into_iter().chain(after).all(|right| {
                let is_short = right.board.chars().count() <= BOARD_CHARS_MAX;
                is_short && own_title(user, right).is_some_and(|title| title != PRIVATE)
            })
        })
}

/// Returns the title of the board, if this user is its owner.
fn own_title<'r>(user: &User, right: &'r Right) -> Option<&'r str> {
    right.board.split_once('/').filter(|(owner, _)| *owner == user.name).map(|(_, title)| title)
}
