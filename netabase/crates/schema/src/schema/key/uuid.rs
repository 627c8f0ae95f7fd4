//! `uuid::Uuid`: its 16 bytes, which sort like the value.

use std::fmt::Display;

use ::uuid::Uuid;

use super::converted::converted_keys;
use super::{Generator, Spelling, native_key};

macro_rules! generated_key {
    () => {
        const GENERATOR: Option<Generator> = Some(Generator::Uuid);
        native_key!();
    };
}

converted_keys! {
    generated_key, Display::fmt;
    Uuid: [u8; 16] as Spelling::Uuid, |uuid| uuid.into_bytes(), |bytes| Some(Uuid::from_bytes(bytes));
}

#[cfg(test)]
mod tests {
    use ::uuid::Uuid;

    use crate::schema::key::tests::check_all;

    #[test]
    fn keys_sort_and_roundtrip() {
        let edges = [0, 1, u128::MAX / 2, 1 << 127, u128::MAX - 1, u128::MAX, 0x0123_4567_89ab_cdef << 32];
        check_all(&edges.map(Uuid::from_u128));
    }
}
