//! Ties each request on channel `Client` to the type of its reply, and encodes both with `schema::codec`.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Round;
use super::client_message::{Request, ServerError};
use crate::schema::codec;

/// A request. Its answer is a `Result<Reply, ServerError>`.
pub(crate) trait Rpc: Clone + Into<Request> {
    type Reply: Serialize + DeserializeOwned;
}

/// Declares a struct for each request, and the enum that carries any of them. `$wrap` turns that enum into a [`Request`].
macro_rules! requests {
    (
        $(#[$enum_doc:meta])*
        enum $name:ident { $($variants:tt)* } as $wrap:path;
        $(
            $(#[$doc:meta])*
            $request:ident { $($(#[$field_doc:meta])* $field:ident: $type:ty),* $(,)? } -> $reply:ty;
        )*
    ) => {
        $(#[$enum_doc])*
        #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        pub(crate) enum $name {
            $($request($request),)*
            $($variants)*
        }

        $(
            $(#[$doc])*
            #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
            pub(crate) struct $request {
                $($(#[$field_doc])* pub(crate) $field: $type,)*
            }

            impl From<$request> for $crate::cluster::client_message::Request {
                fn from(request: $request) -> Self {
                    $wrap($name::$request(request))
                }
            }

            impl $crate::cluster::rpc::Rpc for $request {
                type Reply = $reply;
            }
        )*
    };
}

pub(super) use requests;

/// What precedes each request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Head {
    /// The greatest round that the client has seen. The agreed records in the reply must not be older.
    pub(crate) seen: Round,
    /// The id by which `Release` ends a request that [may take long](Request::may_take_long).
    pub(crate) cancel_id: Option<u64>,
}

impl Request {
    pub(crate) fn encode(&self, head: Head) -> Bytes {
        codec::encode(&(head, self)).expect("plain data always encodes").into()
    }

    #[cfg(feature = "paxos")]
    pub(crate) fn decode(payload: &[u8]) -> Option<(Head, Request)> {
        codec::decode(payload).ok()
    }
}

/// Returns `None` if the answer is invalid.
pub(crate) fn decode_answer<T: DeserializeOwned>(payload: &[u8]) -> Option<Result<T, ServerError>> {
    codec::decode(payload).ok()
}

/// Sends a request that does not depend on earlier ones. Returns `None` unless the node answers it.
#[cfg(feature = "paxos")]
pub(crate) async fn ask_once<R: Rpc>(
    network: &crate::network::Network,
    node: libp2p::PeerId,
    request: R,
    silence_max: std::time::Duration,
) -> Option<Result<R::Reply, ServerError>> {
    let payload = request.into().encode(Head::default());
    decode_answer(
        &network.request_until_silent(node, crate::network::Channel::Client, payload, silence_max).await.ok()?,
    )
}
