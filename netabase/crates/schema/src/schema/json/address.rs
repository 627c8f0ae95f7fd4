//! Network addresses between their usual text and bincode.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};
use std::str::FromStr;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::schema::codec;
use crate::schema::shape::AddressType;

impl AddressType {
    pub(super) fn example(self) -> &'static str {
        match self {
            AddressType::Ip | AddressType::Ipv4 => "192.0.2.1",
            AddressType::Ipv6 => "2001:db8::1",
            AddressType::Socket | AddressType::SocketV4 => "192.0.2.1:80",
            AddressType::SocketV6 => "[2001:db8::1]:80",
        }
    }

    /// Decodes the address at the start of the input.
    pub(super) fn read(self, input: &mut &[u8]) -> Result<String, String> {
        match self {
            AddressType::Ip => read::<IpAddr>(input),
            AddressType::Ipv4 => read::<Ipv4Addr>(input),
            AddressType::Ipv6 => read::<Ipv6Addr>(input),
            AddressType::Socket => read::<SocketAddr>(input),
            AddressType::SocketV4 => read::<SocketAddrV4>(input),
            AddressType::SocketV6 => read::<SocketAddrV6>(input),
        }
    }

    /// Returns `None` if the text is no such address.
    pub(super) fn encode(self, text: &str) -> Option<Vec<u8>> {
        match self {
            // bincode would drop the zone of `[fe80::1%3]:80`.
            _ if text.contains('%') => None,
            AddressType::Ip => encode::<IpAddr>(text),
            AddressType::Ipv4 => encode::<Ipv4Addr>(text),
            AddressType::Ipv6 => encode::<Ipv6Addr>(text),
            AddressType::Socket => encode::<SocketAddr>(text),
            AddressType::SocketV4 => encode::<SocketAddrV4>(text),
            AddressType::SocketV6 => encode::<SocketAddrV6>(text),
        }
    }
}

fn read<A: DeserializeOwned + ToString>(input: &mut &[u8]) -> Result<String, String> {
    codec::decode_from::<A>(input).map(|address| address.to_string()).map_err(|error| error.to_string())
}

fn encode<A: FromStr + Serialize>(text: &str) -> Option<Vec<u8>> {
    codec::encode(&text.parse::<A>().ok()?).ok()
}
