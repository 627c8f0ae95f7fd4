//! XChaCha20-Poly1305 on the assembly of ring, which takes less than half the time of the portable code.
//!
//! ring has only the cipher with nonces of 96 bits. Section 2.3 of draft-irtf-cfrg-xchacha defines the longer ones on top of that:
//! HChaCha20 turns the key and the first 16 bytes of the nonce into a subkey, and the last 8 bytes follow four zeros.

use chacha20::cipher::consts::U10;
use ring::aead::{self, Aad, CHACHA20_POLY1305, LessSafeKey, UnboundKey};
use zeroize::Zeroizing;

use super::{Key, Nonce, Tag};

pub(super) fn encrypt(key: &Key, nonce: &Nonce, associated: &[u8], text: &mut [u8]) -> Option<Tag> {
    let (subkey, nonce) = derive(key, nonce)?;
    subkey.seal_in_place_separate_tag(nonce, Aad::from(associated), text).ok()?.as_ref().try_into().ok()
}

pub(super) fn decrypt<'t>(
    key: &Key,
    nonce: &Nonce,
    associated: &[u8],
    text: &'t mut [u8],
    tag: &Tag,
) -> Option<&'t [u8]> {
    let (subkey, nonce) = derive(key, nonce)?;
    Some(subkey.open_in_place_separate_tag(nonce, Aad::from(associated), (*tag).into(), text, 0..).ok()?)
}

fn derive(key: &Key, nonce: &Nonce) -> Option<(LessSafeKey, aead::Nonce)> {
    let (first, last) = nonce.split_first_chunk::<16>()?;
    // The parameter counts double rounds.
    let subkey = Zeroizing::new(Key::from(chacha20::hchacha::<U10>(key.into(), first.into())));
    let subkey = LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &*subkey).ok()?);

    let mut short_nonce = [0; aead::NONCE_LEN];
    short_nonce[4..].copy_from_slice(last);
    Some((subkey, aead::Nonce::assume_unique_for_key(short_nonce)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::portable;
    use super::*;

    /// The key, the nonce, the texts and the tag are those of appendix A.3.1 of the draft.
    #[test]
    fn both_implementations_match_the_published_vector() {
        let key: Key = std::array::from_fn(|at| 0x80 + at as u8);
        let nonce: Nonce = std::array::from_fn(|at| 0x40 + at as u8);
        let associated = &0x5051_5253_c0c1_c2c3_c4c5_c6c7_u128.to_be_bytes()[4..];
        let text = b"Ladies and Gentlemen of the class of '99: If I could offer you only one tip for the future, sunscreen would be it.";
        let tag = 0xc087_5924_c1c7_9879_47de_afd8_780a_cf49_u128;

        let mut sealed = *text;
        assert_eq!(portable::encrypt(&key, &nonce, associated, &mut text.clone()), Some(tag.to_be_bytes()));
        assert_eq!(encrypt(&key, &nonce, associated, &mut sealed), Some(tag.to_be_bytes()));

        let wrong_tag = (tag ^ 1).to_be_bytes();
        assert_eq!(portable::decrypt(&key, &nonce, associated, &mut sealed.clone(), &wrong_tag), None);
        assert_eq!(decrypt(&key, &nonce, associated, &mut sealed, &wrong_tag), None);
    }

    proptest! {
        #[test]
        fn both_implementations_give_the_same_bytes(
            key: Key,
            nonce: Nonce,
            associated: Vec<u8>,
            text in prop::collection::vec(any::<u8>(), 0..5_000),
        ) {
            let mut ours = text.clone();
            let mut theirs = text.clone();
            let tag = encrypt(&key, &nonce, &associated, &mut ours).unwrap();
            prop_assert_eq!(Some(tag), portable::encrypt(&key, &nonce, &associated, &mut theirs));
            prop_assert_eq!(&ours, &theirs);

            prop_assert_eq!(decrypt(&key, &nonce, &associated, &mut theirs, &tag), Some(&text[..]));
            prop_assert_eq!(portable::decrypt(&key, &nonce, &associated, &mut ours, &tag), Some(&text[..]));
        }
    }
}
