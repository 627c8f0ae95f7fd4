//! What each user may read and write. The node checks this, so it also holds for a page that was changed.

use netabase::{AgreedRecords, ClientRules, ScopeAccess};
use tasks::Todo;

use crate::App;
use crate::accounts::{Login, token_hash};

/// A page lets its user type 500 characters. The edits of several devices add up.
const TITLE_CHARS_MAX: usize = 2_000;

/// No rule names the accounts and the logins, so no page can access them.
pub(crate) fn rules() -> ClientRules<App, String> {
    ClientRules::new_with(user_of)
        .allow_scopes(|user: &String, owner: &String, _: &AgreedRecords<App>| {
            Ok(if user == owner { ScopeAccess::Write } else { ScopeAccess::None })
        })
        .allow_writes(|_: &String, _before, after: Option<&Todo>| after.is_none_or(|task| fits(&task.title)))
}

fn fits(title: &str) -> bool {
    title.chars().count() <= TITLE_CHARS_MAX
}

fn user_of(token: &str, records: &AgreedRecords<App>) -> netabase::Result<Option<String>> {
    let login = records.get_record::<Login>(token_hash(token))?;
    Ok(login.map(|login| login.user))
}
