//! Parses `version`, `from`, `into` and `oldest` on a struct, and `since` and `retired` on a field.

use proc_macro2::Ident;
use syn::{Expr, ExprLit, Lit, Path, PathArguments};

use super::{Item, Value};
use crate::diagnostics::Mistakes;
use crate::keyword;

/// `version = 2`, `since = 2` or `retired = 2`
#[derive(Clone)]
pub(crate) struct VersionNumber {
    pub(crate) word: Ident,
    pub(crate) value: u8,
}

/// `from = AccountV1` or `into = AccountV1`
pub(crate) struct PreviousStruct {
    pub(crate) word: Ident,
    pub(crate) path: Path,
    /// Whether the derive has generated that struct.
    pub(crate) is_generated: bool,
}

pub(super) fn number(item: &Item, mistakes: &mut Mistakes) -> Option<VersionNumber> {
    let word = &item.word;
    match &item.value {
        Value::Assigned(Expr::Lit(ExprLit { lit: Lit::Int(literal), .. })) => {
            match literal.base10_parse::<u8>() {
                Ok(value) if value > 0 => return Some(VersionNumber { word: item.word.clone(), value }),
                _ => mistakes.at(literal, "the version must be a number from 1 to 255"),
            };
        }
        Value::Assigned(other) => {
            mistakes.at(other, format!("the version must be a number from 1 to 255: write `{word} = 2`"))
        }
        Value::None | Value::Path(_) | Value::Type(_) | Value::List(_) => {
            mistakes.at(item, format!("`{word}` needs a value: write `{word} = 2`"))
        }
    }
    None
}

pub(super) fn other(item: &Item, mistakes: &mut Mistakes) -> Option<PreviousStruct> {
    let word = item.word.clone();
    let example = if word == keyword::FROM { "from = AccountV1" } else { "into = AccountV1" };
    match &item.value {
        Value::Path(path) => {
            let mut path = path.clone();
            // Remove the `::` of `Tagged::<u64>`, so that it equals `Tagged<u64>`.
            for segment in &mut path.segments {
                if let PathArguments::AngleBracketed(arguments) = &mut segment.arguments {
                    arguments.colon2_token = None;
                }
            }
            return Some(PreviousStruct { word, path, is_generated: false });
        }
        Value::Assigned(other) => {
            let message = format!(
                "the value of `{word}` must be the struct of the previous version: write its name, such as `{example}`"
            );
            mistakes.at(other, message);
        }
        Value::None | Value::Type(_) | Value::List(_) => {
            mistakes.at(item, format!("`{word}` needs the struct of the previous version: write `{example}`"));
        }
    }
    None
}
