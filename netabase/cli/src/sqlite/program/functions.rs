//! Prints the functions of a struct: its check, and the keys of its computed indexes.

use std::fmt::{Formatter, Result};

use super::record::{Check, Clause, KeyFunction, Record};
use super::text::write_comment;
use crate::sqlite::table::{Collation, Index, IndexPart};

pub(super) fn write_all(f: &mut Formatter<'_>, record: &Record<'_>) -> Result {
    if let Some(check) = &record.check {
        write_check(f, record, check)?;
    }
    for named in &record.indexes {
        if let Some(function) = &named.function {
            write_key_function(f, record, &named.index, function)?;
        }
    }
    Ok(())
}

pub(super) fn key_type(record: &Record<'_>, index: &Index) -> String {
    tuple(index.columns().map(|column| record.fields[column].field_type.rust().to_owned()).collect())
}

fn write_check(f: &mut Formatter<'_>, record: &Record<'_>, check: &Check) -> Result {
    writeln!(f, "\nfn {}(record: &{}) -> Result<(), &'static str> {{", check.function, record.name)?;
    for Clause { sql, refusal } in &check.clauses {
        let message = format!("CHECK ({sql}) fails");
        writeln!(f, "    if {refusal} {{\n        return Err({message:?});\n    }}")?;
    }
    writeln!(f, "    Ok(())\n}}")
}

fn write_key_function(f: &mut Formatter<'_>, record: &Record<'_>, index: &Index, function: &KeyFunction) -> Result {
    writeln!(f)?;
    write_comment(f, "", &function.reason)?;
    writeln!(f, "fn {}(record: &{}) -> Option<{}> {{", function.name, record.name, key_type(record, index))?;

    let key = tuple(index.parts.iter().map(|part| key_part(record, part)).collect());
    match &function.filter {
        Some(filter) => writeln!(f, "    let is_indexed = {filter};\n    is_indexed.then_some({key})\n}}"),
        None => writeln!(f, "    Some({key})\n}}"),
    }
}

fn key_part(record: &Record<'_>, part: &IndexPart) -> String {
    let field = &record.fields[part.column];
    let access = record.access(part.column);
    if field.field_type.is_copy() {
        return if field.is_optional { format!("{access}?") } else { access };
    }

    let value = if field.is_optional { format!("{access}.as_ref()?") } else { access };
    match part.collation {
        Collation::NoCase => format!("{value}.to_ascii_lowercase()"),
        Collation::RTrim => format!("{value}.trim_end_matches(' ').to_owned()"),
        Collation::Binary | Collation::Own => format!("{value}.clone()"),
    }
}

fn tuple(parts: Vec<String>) -> String {
    let list = parts.join(", ");
    if parts.len() == 1 { list } else { format!("({list})") }
}
