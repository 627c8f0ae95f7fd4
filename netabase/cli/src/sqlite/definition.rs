//! Reads from a `CREATE` statement what no pragma reports.

use super::condition::Condition;
use super::table::{Collation, Rule, Table};
use super::tokens::{Token, parenthesized, tokenize};

pub(super) struct Definition {
    sql: String,
    tokens: Vec<Token>,
}

impl Definition {
    pub(super) fn new(sql: String) -> Definition {
        Definition { tokens: tokenize(&sql), sql }
    }

    /// Returns the columns and constraints of a table, the parts of an index, or the arguments of a virtual table.
    fn items(&self) -> impl Iterator<Item = &[Token]> {
        parenthesized(&self.tokens).split(|token| token.depth == 1 && token.is(","))
    }

    pub(super) fn collation(&self, column_name: &str) -> Collation {
        let column = self.items().find(|item| item.first().is_some_and(|name| name.text == column_name));
        let clause = column.unwrap_or_default().windows(2).rfind(|pair| pair[0].depth == 1 && pair[0].is("COLLATE"));
        clause.map_or(Collation::Binary, |pair| Collation::named(&pair[1].text))
    }

    pub(super) fn checks(&self, table: &Table) -> Vec<Rule> {
        let starts = self.tokens.iter().enumerate().filter(|(_, token)| token.depth == 1 && token.is("CHECK"));
        starts.map(|(start, _)| self.rule(parenthesized(&self.tokens[start..]), table)).collect()
    }

    /// Whether a constraint replaces or skips a row instead of refusing it.
    pub(super) fn resolves_conflicts(&self) -> bool {
        self.tokens.windows(2).any(|pair| pair[0].is("CONFLICT") && (pair[1].is("REPLACE") || pair[1].is("IGNORE")))
    }

    /// Whether a full-text table takes its texts from another table.
    pub(super) fn has_external_content(&self) -> bool {
        self.items().any(|item| match item {
            [option, equals, table] => option.is("content") && equals.is("=") && !table.text.is_empty(),
            _ => false,
        })
    }

    /// Returns the `WHERE` of a partial index.
    pub(super) fn filter(&self, table: &Table) -> Option<Rule> {
        let keyword = self.tokens.iter().position(|token| token.depth == 0 && token.is("WHERE"))?;
        Some(self.rule(&self.tokens[keyword + 1..], table))
    }

    /// Returns the column if this part of an index is `lower(column)` or `upper(column)`.
    pub(super) fn folded_column(&self, part: usize, table: &Table) -> Option<usize> {
        let [function, open, column, close, rest @ ..] = self.items().nth(part)? else { return None };
        let is_call = (function.is("lower") || function.is("upper")) && open.is("(") && close.is(")");
        let is_whole_part = match rest {
            [] => true,
            [order] => order.is("ASC") || order.is("DESC"),
            _ => false,
        };
        if is_call && is_whole_part { table.position(column.name()?) } else { None }
    }

    fn rule(&self, tokens: &[Token], table: &Table) -> Rule {
        let mut sql = String::new();
        let mut previous_end = None;
        for token in tokens {
            if previous_end.is_some_and(|end| end < token.span.start) {
                sql.push(' ');
            }
            sql.push_str(&self.sql[token.span.clone()]);
            previous_end = Some(token.span.end);
        }

        let columns = tokens.iter().filter_map(|token| table.position(token.name()?)).collect();
        Rule { sql, columns, condition: Condition::parse(tokens, table) }
    }
}
