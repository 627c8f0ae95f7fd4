//! `url::Url`: its text, which sorts like the value.

use std::fmt::Display;

use ::url::Url;

use super::converted::converted_keys;
use super::{IntoField, Key, Text, native_key};
use crate::schema::Bounds;
use crate::schema::selection::{FirstFields, IntoFirst, IntoSelection, NoOption, values};

converted_keys! {
    native_key, Display::fmt;
    Url: String, |url| url.as_str().to_owned(), |text| Url::parse(&text).ok();
}

impl Text for Url {}

impl IntoField<Url> for &Url {
    fn into_field(self) -> Url {
        self.clone()
    }
}

values! { ['a,] &'a Url; }

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::key::tests::check_all;
    use crate::schema::key::{KeyError, decode_all};

    #[test]
    fn keys_sort_and_roundtrip() {
        let texts =
            ["a:", "http://a", "http://a/b", "http://a/b?c#d", "HTTP://A:80/", "https://ä.example/ü", "file:///"];
        check_all(&texts.map(|text| Url::parse(text).unwrap()));
    }

    #[test]
    fn other_text_is_rejected() {
        for text in ["", "a", "HTTP://a/"] {
            assert_eq!(decode_all::<Url>(&text.to_owned().to_bytes()), Err(KeyError::Malformed), "{text}");
        }
    }
}
