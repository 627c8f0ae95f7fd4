//! The mDNS messages of Netabase: a question for its nodes, and the answer of one node.
//!
//! ```text
//! question: header | _netabase._tcp.local | TXT, IN
//! answer:   header | _netabase._tcp.local | TXT, IN | time to live | length | "12D3KooW…" "/tcp/4001" …
//! ```
//! All messages have this layout. So a decoder needs no names and no counts, and skips the messages of other programs.
//!
//! An answer contains ports, but no IP address: that is the sender of the packet. So no node can make others dial a third
//! machine.

use std::net::Ipv4Addr;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

use super::contact;

/// Longer packets are not read to the end, and are skipped.
pub(super) const PACKET_BYTES_MAX: usize = 512;

const QUESTION_HEADER: [u8; 12] = [0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
const ANSWER_HEADER: [u8; 12] = [0, 0, 0x84, 0, 0, 0, 0, 1, 0, 0, 0, 0];
const NAME_TXT_IN: &[u8] = b"\x09_netabase\x04_tcp\x05local\x00\x00\x10\x00\x01";
/// Nodes ask again before this time is over. They keep an answer for longer, since packets can get lost.
pub(super) const TIME_TO_LIVE_S: u32 = 60;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Message {
    Question,
    Answer { peer: PeerId, addresses: Vec<Multiaddr> },
}

pub(super) fn question() -> Vec<u8> {
    [&QUESTION_HEADER, NAME_TXT_IN].concat()
}

/// Returns the answer of this node for the network of `interface`. `None` if the node does not listen there.
pub(super) fn answer(me: PeerId, listen_addresses: &[Multiaddr], interface: Ipv4Addr) -> Option<Vec<u8>> {
    let here = listen_addresses.iter().filter(|address| address.iter().next() == Some(Protocol::Ip4(interface)));
    let ports = contact::ports(here);
    if ports.is_empty() {
        return None;
    }
    let data = contact::encode(me, &ports)?;
    let length = u16::try_from(data.len()).ok()?.to_be_bytes();
    Some([&ANSWER_HEADER, NAME_TXT_IN, &TIME_TO_LIVE_S.to_be_bytes(), &length, &data].concat())
}

/// Returns the message of another node, which has sent it from the address `from`. `None` for all other packets.
pub(super) fn decode(packet: &[u8], from: Ipv4Addr) -> Option<Message> {
    if packet == question() {
        return Some(Message::Question);
    }
    let record = packet.strip_prefix(&ANSWER_HEADER)?.strip_prefix(NAME_TXT_IN)?;
    let (_time_to_live, record) = record.split_first_chunk::<4>()?;
    let (length, data) = record.split_first_chunk::<2>()?;
    if usize::from(u16::from_be_bytes(*length)) != data.len() {
        return None;
    }
    let (peer, addresses) = contact::decode(data, from.into())?;
    (!addresses.is_empty()).then_some(Message::Answer { peer, addresses })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HERE: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);

    fn addresses(texts: &[&str]) -> Vec<Multiaddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    fn answer_with(texts: &[&str]) -> Vec<u8> {
        let data: Vec<u8> = texts.iter().flat_map(|text| [&[text.len() as u8], text.as_bytes()].concat()).collect();
        let length = (data.len() as u16).to_be_bytes();
        [&ANSWER_HEADER, NAME_TXT_IN, &[0; 4], &length, &data].concat()
    }

    #[test]
    fn an_answer_has_the_ports_of_one_interface_at_the_address_of_its_sender() {
        let peer = PeerId::random();
        let listening = addresses(&["/ip4/10.0.0.1/tcp/7", "/ip4/127.0.0.1/tcp/8", "/ip4/10.0.0.1/udp/9/quic-v1"]);
        let packet = answer(peer, &listening, HERE).unwrap();
        assert!(packet.len() < PACKET_BYTES_MAX);
        let seen = addresses(&["/ip4/10.0.0.2/tcp/7", "/ip4/10.0.0.2/udp/9/quic-v1"]);
        assert_eq!(decode(&packet, Ipv4Addr::new(10, 0, 0, 2)), Some(Message::Answer { peer, addresses: seen }));
        assert_eq!(answer(peer, &listening, Ipv4Addr::new(10, 0, 0, 3)), None);
        assert_eq!(decode(&question(), HERE), Some(Message::Question));
    }

    #[test]
    fn addresses_of_third_machines_and_too_many_ports_are_skipped() {
        let peer = PeerId::random().to_string();
        let peer = peer.as_str();
        assert!(decode(&answer_with(&[peer, "/tcp/7"]), HERE).is_some());
        assert!(decode(&answer_with(&[peer, "/tcp/7/ws"]), HERE).is_some());
        assert!(decode(&answer_with(&[peer, "a later text", "/tcp/7"]), HERE).is_some());
        for texts in [
            &[peer][..],
            &[peer, "/tcp/0"],
            &[peer, "/ip4/10.0.0.9/tcp/7"],
            &[peer, "/dns/victim.example/tcp/7"],
            &[peer, "/tcp/7/p2p-circuit"],
            &["no peer", "/tcp/7"],
            &[peer, "/tcp/1", "/tcp/2", "/tcp/3", "/tcp/4", "/tcp/5"],
        ] {
            assert_eq!(decode(&answer_with(texts), HERE), None, "{texts:?}");
        }
    }

    proptest! {
        #[test]
        fn no_packet_causes_a_panic(end in prop::collection::vec(any::<u8>(), 0..64), cut in 0_usize..200) {
            let packet = answer_with(&[&PeerId::random().to_string(), "/tcp/7"]);
            let cut = cut.min(packet.len());
            decode(&[&packet[..cut], &end].concat(), HERE);
        }
    }
}
