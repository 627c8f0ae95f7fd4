//! Adapts the devices and the members of 0.1.2. At their protocol level, a request has one scope, and no patches.

use super::message::{Request, Wanted};

/// Returns the request for a member with the second level. Its answer counts as a list of one.
pub(super) fn lower(request: Request) -> Option<Request> {
    Some(match request {
        Request::FetchMany { scopes, bytes_max, .. } => {
            let Wanted { scope, above } = scopes.into_iter().next()?;
            Request::Fetch { scope, above, bytes_max }
        }
        Request::UploadMany(uploads) => {
            Request::Upload(uploads.into_iter().next().filter(|(_, patches)| patches.is_empty())?.0)
        }
        other => other,
    })
}

/// Returns the same request at the current level. The device must get the only answer in the list.
pub(super) fn raise(request: Request) -> Request {
    match request {
        Request::Fetch { scope, above, bytes_max } => {
            Request::FetchMany { scopes: vec![Wanted { scope, above }], bytes_max, takes_patches: false }
        }
        Request::Upload(upload) => Request::UploadMany(vec![(upload, Vec::new())]),
        other => other,
    }
}
