//! The unique indexes and references of a record type, and the values that a record has in them.

use netabase::{JsonRecords, JsonType};
use serde_json::{Value, json};

use super::value::Field;
use crate::failure::Result;
use crate::import::spelling::find_name;
use crate::output::shortened;

pub(super) struct Constraint {
    pub(super) index: String,
    pub(super) kind: Kind,
    fields: Vec<String>,
    /// The fields in which `None` leaves a record out of the index. In the others, it is a value.
    sparse_fields: Vec<String>,
    /// Whether each element of its only field is a value.
    is_list: bool,
    /// The value of its only field that leaves a record out of the index.
    empty: Option<Value>,
}

pub(super) enum Kind {
    Unique,
    /// `table` is `None` if the import has no rows for that type.
    Reference {
        record_type: String,
        table: Option<usize>,
    },
}

impl Constraint {
    /// Leaves out the indexes whose values only the Rust type can compute. `imported` has the record type of each table.
    pub(super) fn all(record_type: &JsonType, fields: &[Field], imported: &[String]) -> Vec<Constraint> {
        let field_of = |name: &str| find_name(name, fields, |field| &field.name);
        let mut constraints = Vec::new();
        for index in &record_type.indexes {
            let covered: Option<Vec<_>> =
                index.fields.iter().map(|label| field_of(lowercased(label).unwrap_or(label))).collect();
            let Some(covered) = covered else { continue };

            let is_list = covered.iter().any(|field| field.is_list());
            let empty = match covered[..] {
                [_] if is_list => Some(json!([])),
                [only] if only.is_optional => Some(Value::Null),
                _ if is_list => continue,
                _ => None,
            };

            let reference = index.references.clone().map(|record_type| {
                let table = imported.iter().position(|name| *name == record_type);
                Kind::Reference { record_type, table }
            });
            for kind in reference.into_iter().chain(index.unique.then_some(Kind::Unique)) {
                let fields = covered.iter().map(|field| field.name.clone()).collect();
                let sparse = covered
                    .iter()
                    .zip(&index.fields)
                    .filter(|(_, label)| covered.len() == 1 || lowercased(label).is_some());
                let sparse_fields = sparse.map(|(field, _)| field.name.clone()).collect();
                constraints.push(Constraint {
                    index: index.name.clone(),
                    kind,
                    fields,
                    sparse_fields,
                    is_list,
                    empty: empty.clone(),
                });
            }
        }
        constraints
    }

    /// Returns the imported table to which it refers.
    pub(super) fn target(&self) -> Option<usize> {
        if let Kind::Reference { table, .. } = self.kind { table } else { None }
    }

    pub(super) fn leads_into(&self, tables: &[usize]) -> bool {
        self.target().is_some_and(|target| tables.contains(&target))
    }

    pub(super) fn is_optional(&self) -> bool {
        self.empty.is_some()
    }

    /// Takes a record out of the index, if that is optional.
    pub(super) fn clear(&self, record: &mut Value) {
        if let Some(empty) = &self.empty {
            record[&self.fields[0]] = empty.clone();
        }
    }

    /// Returns the values of a record in the spelling of their keys. So `1.0` and `1.00` are equal, as they are in the index.
    pub(super) fn values(&self, records: &JsonRecords, own_type: &str, record: &Value) -> Result<Vec<Value>> {
        let mut values = match &self.fields[..] {
            _ if self.sparse_fields.iter().any(|name| record[name].is_null()) => Vec::new(),
            [only] if self.is_list => record[only].as_array().cloned().unwrap_or_default(),
            [only] => vec![record[only].clone()],
            several => vec![several.iter().map(|name| record[name].clone()).collect()],
        };

        for value in values.iter_mut().filter(|value| !value.is_i64()) {
            *value = match &self.kind {
                Kind::Unique => records.parse_key(own_type, Some(&self.index), &value.to_string())?,
                Kind::Reference { record_type, .. } => records.parse_key(record_type, None, &value.to_string())?,
            };
        }
        Ok(values)
    }

    /// Returns the beginning of a message about one of its values.
    pub(super) fn describe(&self, value: &str) -> String {
        let verb = if self.fields.len() == 1 { "is" } else { "are" };
        format!("`{}` {verb} {}", self.fields.join("`, `"), shortened(value))
    }
}

/// Returns `email` for `lowercase(email)`.
fn lowercased(label: &str) -> Option<&str> {
    label.strip_prefix("lowercase(")?.strip_suffix(')')
}
