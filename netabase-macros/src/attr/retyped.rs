//! Parses `retyped(2, from = u32, with = to_cents, back = to_euros, serde(default))`.

use proc_macro2::Ident;
use syn::parse::{Parse, ParseStream, Parser};
use syn::{Attribute, Error, Expr, LitInt, LitStr, MetaList, Token, Type, parse_quote};

use super::{Item, Value, VersionNumber};
use crate::diagnostics::Mistakes;
use crate::keyword;

pub(crate) struct Retyped {
    pub(crate) version: VersionNumber,
    pub(crate) from: Type,
    pub(crate) with: Option<Expr>,
    pub(crate) back: Option<Expr>,
    /// The attributes that the field had with the old type.
    pub(crate) serde: Vec<Attribute>,
}

pub(super) fn of(item: &Item, mistakes: &mut Mistakes) -> Option<Retyped> {
    let parsed = match &item.value {
        Value::List(list) => Parser::parse2(|input: ParseStream<'_>| arguments(item, input), list.clone()),
        _ => Err(incomplete(item)),
    };
    parsed.map_err(|error| mistakes.found(error)).ok()
}

fn incomplete(item: &Item) -> Error {
    Error::new_spanned(&item.word, "`retyped` needs the next version and the old type: write `retyped(2, from = u32)`")
}

fn arguments(item: &Item, input: ParseStream<'_>) -> syn::Result<Retyped> {
    let value = input.parse::<LitInt>().and_then(|number| number.base10_parse()).map_err(|_| incomplete(item))?;
    let version = VersionNumber { word: item.word.clone(), value };

    let mut from = None;
    let mut with = None;
    let mut back = None;
    let mut serde = Vec::new();
    while input.parse::<Option<Token![,]>>()?.is_some() && !input.is_empty() {
        let word: Ident = input.fork().parse()?;
        match word.to_string().as_str() {
            keyword::FROM => assign(&mut from, input)?,
            keyword::WITH => assign(&mut with, input)?,
            keyword::BACK => assign(&mut back, input)?,
            keyword::SERDE => {
                let list: MetaList = input.parse()?;
                serde.push(parse_quote!(#[#list]));
            }
            _ => {
                let message = format!("`retyped` has no argument `{word}`: write `from`, `with`, `back` or `serde`");
                return Err(Error::new_spanned(word, message));
            }
        }
    }
    Ok(Retyped { version, from: from.ok_or_else(|| incomplete(item))?, with, back, serde })
}

/// Parses `word = value`.
fn assign<T: Parse>(slot: &mut Option<T>, input: ParseStream<'_>) -> syn::Result<()> {
    let word: Ident = input.parse()?;
    if slot.is_some() {
        return Err(Error::new_spanned(&word, format!("`{word}` appears twice: remove one")));
    }
    if input.parse::<Token![=]>().is_err() || input.is_empty() {
        return Err(Error::new_spanned(&word, format!("missing value: write `{word} = …`")));
    }
    if input.peek(LitStr) {
        let text: LitStr = input.parse()?;
        return Err(Error::new_spanned(&text, format!("remove the quotes: write `{word} = {}`", text.value())));
    }

    *slot = Some(input.parse()?);
    Ok(())
}
