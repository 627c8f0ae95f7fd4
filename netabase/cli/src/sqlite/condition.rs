//! Parses the simple conditions of checks and partial indexes.
//!
//! ```text
//! condition = condition OR condition | condition AND condition | NOT condition | ( condition ) | predicate
//! predicate = operand [ comparison operand | IS [NOT] NULL | [NOT] IN ( operand, … ) | [NOT] BETWEEN operand AND operand ]
//! operand   = column | number | text | function ( operand )
//! ```
//! Anything else leaves tokens over. The condition is then not simple as a whole, so no part of it is misread.

use super::table::Table;
use super::tokens::{Kind, Token};

/// Bounds the recursion, here and in the translation to Rust.
const TOKENS_MAX: usize = 1_000;

#[derive(Clone, PartialEq)]
pub(super) enum Condition {
    Any(Vec<Condition>),
    All(Vec<Condition>),
    Not(Box<Condition>),
    Compare(Operand, Comparison, Operand),
    In(Operand, Vec<Operand>),
    IsNull(Operand),
}

#[derive(Clone, PartialEq)]
pub(super) enum Operand {
    Column(usize),
    /// As it is written, with its sign.
    Number(String),
    Text(String),
    Call(Function, Box<Operand>),
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Function {
    Length,
    Lower,
    Upper,
    Trim,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    AtMost,
    Greater,
    AtLeast,
}

impl Condition {
    /// `None` if it is not simple.
    pub(super) fn parse(tokens: &[Token], table: &Table) -> Option<Condition> {
        if tokens.len() > TOKENS_MAX {
            return None;
        }

        let mut parser = Parser { tokens, table };
        let condition = parser.any()?;
        parser.tokens.is_empty().then_some(condition)
    }

    pub(super) fn negated(self) -> Condition {
        Condition::Not(Box::new(self))
    }
}

struct Parser<'p> {
    /// Those that are left.
    tokens: &'p [Token],
    table: &'p Table,
}

impl Parser<'_> {
    /// Consumes these keywords and symbols if all of them come next.
    fn take(&mut self, expected: &[&str]) -> bool {
        let Some((next, rest)) = self.tokens.split_at_checked(expected.len()) else { return false };
        let is_next = next.iter().zip(expected).all(|(token, expected)| token.is(expected));
        if is_next {
            self.tokens = rest;
        }
        is_next
    }

    fn require(&mut self, expected: &str) -> Option<()> {
        self.take(&[expected]).then_some(())
    }

    fn list<T>(&mut self, separator: &str, element: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut elements = vec![element(self)?];
        while self.take(&[separator]) {
            elements.push(element(self)?);
        }
        Some(elements)
    }

    fn any(&mut self) -> Option<Condition> {
        let mut parts = self.list("OR", Self::all)?;
        if parts.len() == 1 { parts.pop() } else { Some(Condition::Any(parts)) }
    }

    fn all(&mut self) -> Option<Condition> {
        let mut parts = self.list("AND", Self::single)?;
        if parts.len() == 1 { parts.pop() } else { Some(Condition::All(parts)) }
    }

    fn single(&mut self) -> Option<Condition> {
        if self.take(&["NOT"]) {
            return self.single().map(Condition::negated);
        }
        if self.take(&["("]) {
            let condition = self.any()?;
            self.require(")")?;
            return Some(condition);
        }

        let left = self.operand()?;
        if self.take(&["IS", "NULL"]) || self.take(&["ISNULL"]) {
            return Some(Condition::IsNull(left));
        }
        if self.take(&["IS", "NOT", "NULL"]) || self.take(&["NOT", "NULL"]) || self.take(&["NOTNULL"]) {
            return Some(Condition::IsNull(left).negated());
        }
        if self.take(&["NOT"]) {
            return self.membership(left).map(Condition::negated);
        }
        if self.tokens.first().is_some_and(|next| next.is("IN") || next.is("BETWEEN")) {
            return self.membership(left);
        }

        Some(match self.comparison() {
            Some(comparison) => Condition::Compare(left, comparison, self.operand()?),
            None => Condition::Compare(left, Comparison::NotEqual, Operand::Number("0".into())),
        })
    }

    fn membership(&mut self, left: Operand) -> Option<Condition> {
        if self.take(&["IN", "("]) {
            let values = self.list(",", Self::operand)?;
            self.require(")")?;
            return Some(Condition::In(left, values));
        }

        self.require("BETWEEN")?;
        let from = Condition::Compare(left.clone(), Comparison::AtLeast, self.operand()?);
        self.require("AND")?;
        let to = Condition::Compare(left, Comparison::AtMost, self.operand()?);
        Some(Condition::All(vec![from, to]))
    }

    fn comparison(&mut self) -> Option<Comparison> {
        let symbols = [
            ("=", Comparison::Equal),
            ("==", Comparison::Equal),
            ("<>", Comparison::NotEqual),
            ("!=", Comparison::NotEqual),
            ("<", Comparison::Less),
            ("<=", Comparison::AtMost),
            (">", Comparison::Greater),
            (">=", Comparison::AtLeast),
        ];
        symbols.into_iter().find(|&(symbol, _)| self.take(&[symbol])).map(|(_, comparison)| comparison)
    }

    fn operand(&mut self) -> Option<Operand> {
        let functions = [
            ("length", Function::Length),
            ("lower", Function::Lower),
            ("upper", Function::Upper),
            ("trim", Function::Trim),
        ];
        if let Some((_, function)) = functions.into_iter().find(|&(name, _)| self.take(&[name, "("])) {
            let argument = self.operand()?;
            self.require(")")?;
            return Some(Operand::Call(function, Box::new(argument)));
        }

        let sign = if self.take(&["-"]) { "-" } else { "" };
        let token = self.tokens.split_off_first()?;
        if token.kind == Kind::Number {
            return Some(Operand::Number(format!("{sign}{}", token.text)));
        }
        if !sign.is_empty() || token.is("NULL") {
            return None;
        }

        match token.name().and_then(|name| self.table.position(name)) {
            Some(column) => Some(Operand::Column(column)),
            None if token.is("TRUE") => Some(Operand::Number("1".into())),
            None if token.is("FALSE") => Some(Operand::Number("0".into())),
            None if matches!(token.kind, Kind::Text | Kind::NameOrText) => Some(Operand::Text(token.text.clone())),
            None => None,
        }
    }
}
