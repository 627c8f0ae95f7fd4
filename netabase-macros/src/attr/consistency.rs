//! Parses `consistency = "…"` and `merge_fields` on a struct.

use syn::{Expr, ExprLit, Ident, Lit};

use super::{Item, Value, text};
use crate::diagnostics::{Mistakes, did_you_mean};
use crate::model::Consistency;

const LINEARIZABLE: &str = "linearizable";
const EVENTUAL: &str = "eventual";

pub(super) fn of(item: &Item, mistakes: &mut Mistakes) -> Option<Consistency> {
    let literal = text(item, EVENTUAL, mistakes)?;
    match literal.value().as_str() {
        LINEARIZABLE => return Some(Consistency::Linearizable),
        EVENTUAL => return Some(Consistency::Eventual),
        other => {
            let message = match did_you_mean(other, &[LINEARIZABLE, EVENTUAL]) {
                Some(meant) => format!("unknown consistency `{other}`: did you mean `\"{meant}\"`?"),
                None => format!("unknown consistency: write `\"{LINEARIZABLE}\"`, the default, or `\"{EVENTUAL}\"`"),
            };
            mistakes.at(&literal, message);
        }
    }
    None
}

pub(crate) struct Switch {
    pub(crate) word: Ident,
    pub(crate) is_on: bool,
}

pub(super) fn merge_fields(item: &Item, mistakes: &mut Mistakes) -> Switch {
    let is_on = match &item.value {
        Value::None => true,
        Value::Assigned(Expr::Lit(ExprLit { lit: Lit::Bool(is_on), .. })) => is_on.value,
        _ => {
            mistakes.at(item, "write `merge_fields`, or `merge_fields = false`");
            true
        }
    };
    Switch { word: item.word.clone(), is_on }
}
