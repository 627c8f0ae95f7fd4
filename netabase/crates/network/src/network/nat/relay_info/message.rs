//! The message of a relay, and the substream that carries it.
//!
//! ```text
//! length  observed address  length  peer id  length  peer id …
//! ```
//! Each length has one byte. Without an observed address, the first one is 0.

use std::{io, iter};

use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, future::BoxFuture};
use libp2p::{
    Multiaddr, PeerId, Stream, StreamProtocol,
    core::{InboundUpgrade, OutboundUpgrade, UpgradeInfo},
};

use super::RESERVATIONS_MAX;
use crate::network::protocol::RELAY_INFO_PROTOCOL;

/// The greatest length of a message: an address and `RESERVATIONS_MAX` peer ids of 38 bytes.
const BYTES_MAX: usize = 256 + RESERVATIONS_MAX * 39;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::network) struct RelayInfo {
    /// The address from which the relay sees the receiver.
    pub(super) observed: Option<Multiaddr>,
    /// The nodes that the receiver can reach through the relay.
    pub(super) reachable: Vec<PeerId>,
}

impl RelayInfo {
    fn encode(&self) -> Vec<u8> {
        let observed = self.observed.as_ref().map(Multiaddr::to_vec).unwrap_or_default();
        let peers = self.reachable.iter().map(|peer| peer.to_bytes());
        let mut bytes = Vec::new();
        for part in iter::once(observed).chain(peers) {
            // Neither IP addresses with a port nor peer ids are longer. An empty part is skipped by the receiver.
            let length = u8::try_from(part.len()).unwrap_or(0);
            bytes.push(length);
            bytes.extend(&part[..usize::from(length)]);
        }
        bytes
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let observed = take_part(&mut bytes)?;
        let mut info = RelayInfo { observed: Multiaddr::try_from(observed.to_vec()).ok(), reachable: Vec::new() };
        info.observed.take_if(|address| address.is_empty());
        while !bytes.is_empty() {
            info.reachable.extend(PeerId::from_bytes(take_part(&mut bytes)?));
        }
        Some(info)
    }
}

/// Removes the first part, which begins with its length.
fn take_part<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_first()?;
    let (part, rest) = rest.split_at_checked(usize::from(*length))?;
    *bytes = rest;
    Some(part)
}

/// Reads one message.
#[derive(Clone, Debug, Default)]
pub(in crate::network) struct Incoming;

impl UpgradeInfo for Incoming {
    type Info = StreamProtocol;
    type InfoIter = iter::Once<StreamProtocol>;

    fn protocol_info(&self) -> Self::InfoIter {
        iter::once(RELAY_INFO_PROTOCOL)
    }
}

impl InboundUpgrade<Stream> for Incoming {
    type Output = RelayInfo;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<RelayInfo>>;

    fn upgrade_inbound(self, stream: Stream, _: StreamProtocol) -> Self::Future {
        async move {
            let mut bytes = Vec::new();
            stream.take(BYTES_MAX as u64).read_to_end(&mut bytes).await?;
            RelayInfo::decode(&bytes).ok_or_else(|| io::ErrorKind::InvalidData.into())
        }
        .boxed()
    }
}

impl UpgradeInfo for RelayInfo {
    type Info = StreamProtocol;
    type InfoIter = iter::Once<StreamProtocol>;

    fn protocol_info(&self) -> Self::InfoIter {
        iter::once(RELAY_INFO_PROTOCOL)
    }
}

/// Writes the message. Its handler has one type for the results of both directions, and this one receives nothing.
impl OutboundUpgrade<Stream> for RelayInfo {
    type Output = Option<RelayInfo>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Option<RelayInfo>>>;

    fn upgrade_outbound(self, mut stream: Stream, _: StreamProtocol) -> Self::Future {
        async move {
            stream.write_all(&self.encode()).await?;
            stream.close().await.map(|()| None)
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_decoded_as_it_was_encoded() {
        let address: Multiaddr = "/ip6/2001:db8::1/udp/4001/quic-v1".parse().unwrap();
        let reachable: Vec<PeerId> = (0..RESERVATIONS_MAX).map(|_| PeerId::random()).collect();
        for observed in [None, Some(address)] {
            for reachable in [Vec::new(), reachable.clone()] {
                let info = RelayInfo { observed: observed.clone(), reachable };
                let bytes = info.encode();
                assert!(bytes.len() <= BYTES_MAX);
                assert_eq!(RelayInfo::decode(&bytes), Some(info));
            }
        }
    }

    #[test]
    fn a_false_message_has_no_effect() {
        for invalid in [&[][..], &[5], &[0, 200, 1]] {
            assert_eq!(RelayInfo::decode(invalid), None);
        }
        assert_eq!(
            RelayInfo::decode(&[1, 255, 2, 1, 1]),
            Some(RelayInfo::default()),
            "neither an address nor a peer id"
        );
    }
}
