//! Types of std and of other crates as keys: each is converted to a key type that sorts in the same way.

/// Implements `Key` and the query traits for types.
///
/// The first line names the macro that implements cloning and comparing, and the function for `Key::show`. Each type then
/// has the key type in which it is stored, its spelling, and the conversions to and from that key type.
macro_rules! converted_keys {
    ($methods:ident, $show:expr; $($t:ty: $stored:ty $(as $spelling:expr)?, $to:expr, $from:expr;)*) => { $(
        const _: () = {
            use ::std::fmt;

            use $crate::schema::key::{IntoField, Key, KeyError, KeyForm};
            use $crate::schema::Bounds;
            use $crate::schema::selection::{FirstFields, IntoFirst, IntoSelection, NoOption};

            const TO: fn(&$t) -> $stored = $to;
            const FROM: fn($stored) -> Option<$t> = $from;

            #[diagnostic::do_not_recommend]
            impl Key for $t {
                fn encode(&self, out: &mut Vec<u8>) {
                    TO(self).encode(out);
                }
                fn decode(input: &mut &[u8]) -> Result<Self, KeyError> {
                    let stored = <$stored>::decode(input)?;
                    // A conversion may normalize its argument, but a value has only one encoding.
                    FROM(stored.clone_key()).filter(|value| TO(value) == stored).ok_or(KeyError::Malformed)
                }
                fn form() -> KeyForm {
                    <$stored>::form().bare()$(.spelled($spelling))?
                }
                fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                    ($show)(self, f)
                }
                $methods!();
                $crate::schema::key::serde_key!();
            }
            $crate::schema::key::part::identity_part! { $t }
            $crate::schema::selection::values! { [] $t; }
        };
    )* };
}
pub(super) use converted_keys;
