//! The keys of indexes with `lowercase` and `words`: text without its case, and a text to search for.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashSet, VecDeque};
use std::fmt::Display;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::converted::converted_keys;
use super::{IntoField, Key, Spelling, Text, native_key};
use crate::schema::index::{IndexKeys, distinct};

/// A text in lower case: the key of an index with `lowercase`. Pass an ordinary string to such an index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lowercase(pub String);

/// The key of an index with `words`. Pass an ordinary string to such an index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Words(pub String);

converted_keys! {
    native_key, |text: &Self, f| text.0.fmt(f);
    Lowercase: String as Spelling::Lowercase, |text| lowercase(&text.0), |text| Some(Lowercase(text));
    Words: String as Spelling::Words, |text| text.0.clone(), |text| Some(Words(text));
}

macro_rules! from_strings {
    ($($key:ident: $($t:ty),*;)*) => { $($(
        #[diagnostic::do_not_recommend]
        impl IntoField<$key> for $t {
            fn into_field(self) -> $key {
                $key(self.into())
            }
        }
    )*)* };
}

from_strings! { Lowercase: String, &str, &String; Words: String, &str, &String; }

impl Text for Lowercase {
    fn __fold(prefix: &str) -> Cow<'_, str> {
        lowercase(prefix).into()
    }
}

/// Unlike `str::to_lowercase`, this treats a sigma alike wherever it stands, so the start of a text gives the start of its key.
pub fn lowercase(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).map(|letter| if letter == 'ς' { 'σ' } else { letter }).collect()
}

/// Requires that a field with `lowercase` or `words` is a text, or an `Option`, a list or a set of them.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not text, so it has no lower case and no words",
    label = "expected a `String`, or an `Option`, a list or a set of them",
    note = "remove `lowercase` or `words`, or compute the keys with `index(name = \"by_…\", with = …, key_type = …)` on the \
            struct"
)]
pub trait Texts {
    #[doc(hidden)]
    const HAS_MANY: bool = false;
    /// Whether it is always exactly one text.
    #[doc(hidden)]
    const IS_ONE: bool = false;

    #[doc(hidden)]
    fn visit(&self, visit: &mut dyn FnMut(&str));

    #[doc(hidden)]
    fn lowercase_keys(&self) -> IndexKeys {
        let mut keys = Vec::new();
        self.visit(&mut |text| keys.push(lowercase(text).to_bytes()));
        distinct(keys)
    }

    #[cfg(feature = "search")]
    #[doc(hidden)]
    fn word_keys(&self) -> IndexKeys {
        let mut keys = Vec::new();
        self.visit(&mut |text| keys.extend(super::words::indexed(text).iter().map(Key::to_bytes)));
        distinct(keys)
    }
}

/// Returns the keys of an index with `words`, or an error that names the missing feature.
#[doc(hidden)]
#[cfg(feature = "search")]
#[macro_export]
macro_rules! __word_keys {
    ($keys:expr) => {
        $keys
    };
}

#[doc(hidden)]
#[cfg(not(feature = "search"))]
#[macro_export]
macro_rules! __word_keys {
    ($keys:expr) => {
        ::core::compile_error!(
            "an index with `words` needs a feature of netabase: add `features = [\"search\"]` in Cargo.toml"
        )
    };
}

#[diagnostic::do_not_recommend]
impl<T: Text + Key> Texts for T {
    const IS_ONE: bool = true;

    fn visit(&self, visit: &mut dyn FnMut(&str)) {
        if let Ok(text) = String::decode(&mut &self.to_bytes()[..]) {
            visit(&text);
        }
    }
}

macro_rules! strings {
    ($($t:ty),*) => { $(
        #[diagnostic::do_not_recommend]
        impl Texts for $t {
            const IS_ONE: bool = true;

            fn visit(&self, visit: &mut dyn FnMut(&str)) {
                visit(self);
            }
        }
    )* };
}

strings!(Box<str>, Arc<str>, Cow<'static, str>);

macro_rules! collections {
    ($([$($hasher:ident)?] $t:ty: $has_many:expr;)*) => { $(
        #[diagnostic::do_not_recommend]
        impl<T: Texts, $($hasher)?> Texts for $t {
            const HAS_MANY: bool = $has_many;

            fn visit(&self, visit: &mut dyn FnMut(&str)) {
                self.iter().for_each(|texts| texts.visit(visit));
            }
        }
    )* };
}

collections! {
    [] Option<T>: T::HAS_MANY;
    [] Vec<T>: true;
    [] VecDeque<T>: true;
    [] BTreeSet<T>: true;
    [S] HashSet<T, S>: true;
}
