//! IP addresses, sorted as in Rust: by their number, and all of version 4 before those of version 6.

use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::converted::converted_keys;
use super::{Spelling, native_key};

const TEXT: Spelling = Spelling::Address { is_text: true };

converted_keys! {
    native_key, Display::fmt;
    Ipv4Addr: u32 as TEXT, |address| address.to_bits(), |bits| Some(Ipv4Addr::from_bits(bits));
    Ipv6Addr: u128 as TEXT, |address| address.to_bits(), |bits| Some(Ipv6Addr::from_bits(bits));
    IpAddr: (u8, u128) as TEXT,
        |address| match address {
            IpAddr::V4(address) => (4, address.to_bits().into()),
            IpAddr::V6(address) => (6, address.to_bits()),
        },
        |(version, bits)| match version {
            4 => Some(Ipv4Addr::from_bits(bits.try_into().ok()?).into()),
            6 => Some(Ipv6Addr::from_bits(bits).into()),
            _ => None,
        };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::key::tests::{check_all, decode_edges};
    use crate::schema::key::{Key, KeyError, decode_all};

    #[test]
    fn keys_sort_and_roundtrip() {
        let four = [0, 1, 0x0A00_0002, 0x0A00_000A, 1 << 31, u32::MAX].map(Ipv4Addr::from_bits);
        let six = [0, 1, 0xFFFF_0A00_0002, 1 << 127, u128::MAX].map(Ipv6Addr::from_bits);
        check_all(&four);
        check_all(&six);
        check_all(&four.map(IpAddr::V4).into_iter().chain(six.map(IpAddr::V6)).collect::<Vec<_>>());
    }

    #[test]
    fn invalid_bytes_are_rejected() {
        decode_edges::<IpAddr>();
        assert_eq!(decode_all::<IpAddr>(&(4_u8, 1_u128 << 32).to_bytes()), Err(KeyError::Malformed));
    }
}
