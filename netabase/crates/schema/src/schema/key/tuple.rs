//! Tuples: the encoded fields, concatenated. Composite keys have the same layout.

use std::cmp::Ordering;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{DebugPart, DeserializeKey, Key, KeyError, KeyForm, SerializeKey};

macro_rules! tuples {
    ($(($first:ident $zero:tt $($rest:ident $n:tt)*))*) => { $(
        #[diagnostic::do_not_recommend]
        impl<$first: Key, $($rest: Key),*> Key for ($first, $($rest,)*) {
            fn encode(&self, out: &mut Vec<u8>) {
                self.$zero.encode(out);
                $(self.$n.encode(out);)*
            }
            fn decode(input: &mut &[u8]) -> Result<Self, KeyError> {
                Ok(($first::decode(input)?, $($rest::decode(input)?,)*))
            }
            fn form() -> KeyForm {
                KeyForm::Tuple(vec![$first::form(), $($rest::form()),*])
            }
            fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.$zero.show(f)?;
                $(f.write_str("/")?; self.$n.show(f)?;)*
                Ok(())
            }
            fn serialize_key<S_: Serializer>(&self, serializer: S_) -> Result<S_::Ok, S_::Error> {
                (SerializeKey(&self.$zero), $(SerializeKey(&self.$n),)*).serialize(serializer)
            }
            #[allow(non_snake_case)]
            fn deserialize_key<'de, D_: Deserializer<'de>>(deserializer: D_) -> Result<Self, D_::Error> {
                let ($first, $($rest,)*) = <(DeserializeKey<$first>, $(DeserializeKey<$rest>,)*)>::deserialize(deserializer)?;
                Ok(($first.0, $($rest.0,)*))
            }
            fn clone_key(&self) -> Self {
                (self.$zero.clone_key(), $(self.$n.clone_key(),)*)
            }
            fn debug_key(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_tuple("").field(&DebugPart(&|f| self.$zero.debug_key(f)))
                    $(.field(&DebugPart(&|f| self.$n.debug_key(f))))*.finish()
            }
            fn compare_key(&self, other: &Self) -> Ordering {
                self.$zero.compare_key(&other.$zero)$(.then_with(|| self.$n.compare_key(&other.$n)))*
            }
        }
    )* };
}

tuples! { (A 0) (A 0 B 1) (A 0 B 1 C 2) (A 0 B 1 C 2 D 3) (A 0 B 1 C 2 D 3 E 4) (A 0 B 1 C 2 D 3 E 4 F 5) }
