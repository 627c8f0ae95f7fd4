//! Translates a condition of SQL into Rust, over a variable `record`.
//!
//! With NULL, a condition can be neither true nor false. A partial index has the rows for which it is true, and a check
//! refuses those for which it is false. So the code tests for one of the two, and is never negated as a whole.

use super::field_type::FieldType;
use super::record::Record;
use crate::sqlite::condition::{Comparison, Condition, Function, Operand};
use crate::sqlite::table::Collation;

/// The code for a condition that never has the wanted outcome.
pub(super) const NEVER: &str = "false";

/// The most digits after the point that `Decimal::new` accepts.
const DECIMAL_SCALE_MAX: usize = 28;

/// Only values of one domain are compared. Between two domains, SQLite converts values by rules that Rust lacks.
#[derive(Clone, Copy, PartialEq)]
enum Domain {
    Integer,
    Float,
    Decimal,
    Text(Collation),
    Bytes,
    Time(FieldType),
}

/// An operand in Rust.
struct Term {
    domain: Domain,
    value: String,
    /// Set if the operand can be NULL.
    guard: Option<Guard>,
}

/// An `Option`, and the variable that holds its content.
struct Guard {
    option: String,
    variable: &'static str,
}

impl Term {
    /// Makes the code false if this operand is NULL.
    fn guarded(&self, code: String) -> String {
        match &self.guard {
            Some(Guard { option, variable }) => format!("{option}.is_some_and(|{variable}| {code})"),
            None => code,
        }
    }
}

/// Returns code that is true if the condition has this outcome in SQLite, or `None` if Rust could get another result.
pub(super) fn has_outcome(record: &Record<'_>, condition: &Condition, outcome: bool) -> Option<String> {
    match condition {
        Condition::Not(inner) => has_outcome(record, inner, !outcome),
        Condition::Any(parts) | Condition::All(parts) if is_disjunction(condition, outcome) => {
            let parts: Option<Vec<_>> = parts.iter().map(|part| has_outcome(record, part, outcome)).collect();
            Some(parts?.join(" || "))
        }
        Condition::Any(parts) | Condition::All(parts) => {
            let factor = |part: &Condition| {
                let code = has_outcome(record, part, outcome)?;
                Some(if is_disjunction(part, outcome) { format!("({code})") } else { code })
            };
            Some(parts.iter().map(factor).collect::<Option<Vec<_>>>()?.join(" && "))
        }
        Condition::Compare(left, comparison, right) => {
            let domain = column_term(record, left, "value").or_else(|| column_term(record, right, "other"))?.domain;
            let left = comparable(record, left, domain, "value")?;
            let right = comparable(record, right, domain, "other")?;
            let code = format!("{} {} {}", left.value, operator(*comparison, outcome), right.value);
            Some(left.guarded(right.guarded(code)))
        }
        Condition::In(left, values) => {
            let domain = column_term(record, left, "value")?.domain;
            let left = comparable(record, left, domain, "value")?;
            let values: Option<Vec<_>> = values.iter().map(|value| literal(value, domain)).collect();
            let not = if outcome { "" } else { "!" };
            Some(left.guarded(format!("{not}[{}].contains(&{})", values?.join(", "), left.value)))
        }
        Condition::IsNull(Operand::Column(column)) => Some(match (record.fields[*column].is_optional, outcome) {
            (true, true) => format!("{}.is_none()", record.access(*column)),
            (true, false) => format!("{}.is_some()", record.access(*column)),
            (false, true) => NEVER.into(),
            (false, false) => "true".into(),
        }),
        Condition::IsNull(_) => None,
    }
}

/// Whether one of its parts is enough for this outcome.
fn is_disjunction(condition: &Condition, outcome: bool) -> bool {
    match condition {
        Condition::Not(inner) => is_disjunction(inner, !outcome),
        Condition::Any(_) => outcome,
        Condition::All(_) => !outcome,
        _ => false,
    }
}

fn operator(comparison: Comparison, outcome: bool) -> &'static str {
    match (comparison, outcome) {
        (Comparison::Equal, true) | (Comparison::NotEqual, false) => "==",
        (Comparison::NotEqual, true) | (Comparison::Equal, false) => "!=",
        (Comparison::Less, true) | (Comparison::AtLeast, false) => "<",
        (Comparison::AtMost, true) | (Comparison::Greater, false) => "<=",
        (Comparison::Greater, true) | (Comparison::AtMost, false) => ">",
        (Comparison::AtLeast, true) | (Comparison::Less, false) => ">=",
    }
}

/// Returns the operand in the form that Rust compares as SQLite does in this domain.
fn comparable(record: &Record<'_>, operand: &Operand, domain: Domain, variable: &'static str) -> Option<Term> {
    if let Some(value) = literal(operand, domain) {
        return Some(Term { domain, value, guard: None });
    }

    let term = column_term(record, operand, variable)?;
    match domain {
        _ if term.domain != domain => None,
        Domain::Bytes | Domain::Text(Collation::RTrim | Collation::Own) => None,
        Domain::Text(Collation::NoCase) => {
            Some(Term { value: format!("{}.to_ascii_lowercase().as_str()", term.value), ..term })
        }
        _ => Some(term),
    }
}

fn literal(operand: &Operand, domain: Domain) -> Option<String> {
    match (operand, domain) {
        (Operand::Number(number), Domain::Integer) => Some(number.parse::<i64>().ok()?.to_string()),
        (Operand::Number(number), Domain::Float) => {
            let number = number.parse::<f64>().ok()?;
            number.is_finite().then(|| format!("{number:?}"))
        }
        (Operand::Number(number), Domain::Decimal) => {
            let digits = number.replacen('.', "", 1).parse::<i64>().ok()?;
            let scale = number.split_once('.').map_or(0, |(_, fraction)| fraction.len());
            (scale <= DECIMAL_SCALE_MAX).then(|| format!("rust_decimal::Decimal::new({digits}, {scale})"))
        }
        (Operand::Text(text), Domain::Text(Collation::Binary)) => Some(format!("{text:?}")),
        (Operand::Text(text), Domain::Text(Collation::NoCase)) => Some(format!("{:?}", text.to_ascii_lowercase())),
        _ => None,
    }
}

/// Translates a column, or a function of one.
fn column_term(record: &Record<'_>, operand: &Operand, variable: &'static str) -> Option<Term> {
    match operand {
        Operand::Column(column) => field_term(record, *column, variable),
        Operand::Call(function, argument) => call(*function, column_term(record, argument, variable)?),
        Operand::Number(_) | Operand::Text(_) => None,
    }
}

fn field_term(record: &Record<'_>, column: usize, variable: &'static str) -> Option<Term> {
    let field = &record.fields[column];
    let domain = match field.field_type {
        FieldType::Date | FieldType::LocalTime | FieldType::UtcTime if !(field.has_number && field.has_text) => {
            Domain::Time(field.field_type)
        }
        FieldType::Text if !field.has_number => Domain::Text(record.table.columns[column].collation),
        // The import converts some values of this column, and SQLite has compared them as they were.
        _ if field.has_text => return None,
        FieldType::Bytes if !field.has_number => Domain::Bytes,
        FieldType::Bool | FieldType::Unsigned | FieldType::Integer => Domain::Integer,
        FieldType::Float => Domain::Float,
        FieldType::Decimal => Domain::Decimal,
        _ => return None,
    };

    let access = record.access(column);
    let content = if field.is_optional { variable } else { &access };
    let value = match field.field_type {
        FieldType::Bool => format!("i64::from({content})"),
        FieldType::Unsigned => format!("{content}.cast_signed()"),
        FieldType::Text if !field.is_optional => format!("{content}.as_str()"),
        _ => content.to_owned(),
    };

    let option = if field.field_type.is_copy() { access } else { format!("{access}.as_deref()") };
    Some(Term { domain, value, guard: field.is_optional.then_some(Guard { option, variable }) })
}

/// The result of a function does not have the collation of its argument. `lower` and `upper` change only ASCII.
fn call(function: Function, argument: Term) -> Option<Term> {
    let value = &argument.value;
    let text = Domain::Text(Collation::Binary);
    let (domain, value) = match (function, argument.domain) {
        (Function::Length, Domain::Bytes) => (Domain::Integer, format!("({value}.len() as i64)")),
        (Function::Length, Domain::Text(_)) => (Domain::Integer, format!("({value}.chars().count() as i64)")),
        (Function::Lower, Domain::Text(_)) => (text, format!("{value}.to_ascii_lowercase().as_str()")),
        (Function::Upper, Domain::Text(_)) => (text, format!("{value}.to_ascii_uppercase().as_str()")),
        (Function::Trim, Domain::Text(_)) => (text, format!("{value}.trim_matches(' ')")),
        _ => return None,
    };
    Some(Term { domain, value, guard: argument.guard })
}
