//! `Position`: its text, which sorts like the value.

use std::fmt::Display;

use super::converted::converted_keys;
use super::{IntoField, Key, native_key};
use crate::schema::selection::{FirstFields, IntoFirst, IntoSelection, NoOption, values};
use crate::schema::{Bounds, Position};

converted_keys! {
    native_key, Display::fmt;
    Position: String, |position| position.as_str().to_owned(), |text| text.parse().ok();
}

impl IntoField<Position> for &Position {
    fn into_field(self) -> Position {
        self.clone()
    }
}

values! { ['a,] &'a Position; }
