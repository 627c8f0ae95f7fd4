//! Request ids for writes in JSON.
//!
//! Invariant: each public write begins with [`JsonRecords::for_call`] or [`JsonRecords::refuse_request_id`], so none ignores an id.

use std::borrow::Cow;

use serde_json::{Value, json};

use super::JsonRecords;
#[cfg(doc)]
use crate::Netabase;
use crate::command::{Fingerprint, RequestId, WriteRequest};
use crate::error::{Error, Result};

impl JsonRecords {
    /// Names the next write, as [`Netabase::request_id`] does: a repetition under the same id returns the outcome of the first
    /// call. Another call fails with [`Error::RequestIdReused`]. The JSON is compared as you pass it, except for the order of fields.
    /// To repeat a typed call in JSON, give both a [`fingerprint`](Self::fingerprint).
    ///
    /// An id works with `put_record`, `insert_record`, `update_record`, `save_changes` and `remove_record`. All
    /// other writes refuse it with [`Error::InvalidCall`].
    ///
    /// For records with `consistency = "eventual"`, each copy keeps the ids for a week. So a client without a copy must
    /// repeat the call at the same member.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # use serde_json::json;
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// let records = db.json()?;
    /// records.put_record("account", &json!({"id": 7})).await?;
    /// let removal = records.request_id(*b"removal 00000042");
    /// for _ in 0..2 {
    ///     assert!(removal.remove_record("account", &json!(7)).await?.existed());
    /// }
    /// # db.shutdown().await
    /// # }
    /// ```
    #[must_use]
    pub fn request_id(&self, id: [u8; 16]) -> JsonRecords {
        JsonRecords { request: Some(WriteRequest::new(RequestId(id))), ..self.clone() }
    }

    /// Describes the request with a [`request_id`](Self::request_id), for example by its body. If the first call under that id had a
    /// fingerprint too, these two are compared in place of the keys and values. So a repetition may have a fresh time.
    #[must_use]
    pub fn fingerprint(&self, bytes: impl AsRef<[u8]>) -> JsonRecords {
        JsonRecords { fingerprint: Some(Fingerprint::of(bytes.as_ref())), ..self.clone() }
    }

    /// Returns the records through which a call with these arguments writes.
    pub(super) fn for_call(&self, call: &'static str, arguments: &[&Value]) -> Result<Cow<'_, JsonRecords>> {
        let Some(mut request) = self.request else {
            self.refuse_request_id(call)?;
            return Ok(Cow::Borrowed(self));
        };
        // A tab never uses a number twice, and it completes the arguments with what is stored by then.
        if request.is_numbered {
            return Ok(Cow::Borrowed(self));
        }

        let mut shown = json!([call, arguments]);
        shown.sort_all_objects();
        request.hashes.fingerprint = self.fingerprint;
        let request = request.with_arguments(Fingerprint::of(shown.to_string().as_bytes()));
        Ok(Cow::Owned(JsonRecords { request: Some(request), ..self.clone() }))
    }

    /// Fails if this call would ignore a request id or a fingerprint.
    pub(super) fn refuse_request_id(&self, call: &'static str) -> Result<()> {
        let reason = match (self.request, self.fingerprint) {
            (None, None) => return Ok(()),
            (None, Some(_)) => "a `fingerprint` describes a request with an id: call `request_id` too, or neither",
            (Some(_), _) => {
                "it cannot count once under a request id: use records without `request_id`, or write each record with a call and an \
                 id of its own"
            }
        };
        Err(Error::InvalidCall { call, reason: reason.to_owned() })
    }
}
