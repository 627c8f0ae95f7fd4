//! Prints the record types of a cluster or a directory. The types of their fields are those in JSON, since no node stores Rust source.

use netabase::tools::ValueType;
use netabase::{JsonIndex, JsonType};
use serde_json::json;

use crate::failure::Result;
use crate::session::Session;

impl Session<'_> {
    pub(crate) async fn record_types(&self) -> Result {
        let records = self.inspector.records();
        for known in records.types()? {
            let value_type = records.field_types(&known.name).await?;
            let mut described = json!(known);
            described["value"] = match &value_type {
                ValueType::Struct(fields) => fields.iter().map(|(name, field)| (name, type_text(field))).collect(),
                other => type_text(other).into(),
            };
            self.options.print(&described, || description(&known, &value_type))?;
        }
        Ok(())
    }
}

fn description(known: &JsonType, value_type: &ValueType) -> String {
    let pending = known.pending_version.map(|version| format!(", version {version} is pending")).unwrap_or_default();
    let consistency = if known.eventual { "eventual" } else { "linearizable" };
    let mut lines = vec![format!("{} (version {}, {consistency}{pending})", known.name, known.version)];

    match value_type {
        ValueType::Struct(fields) => lines.extend(fields.iter().map(field_text)),
        other => lines.push(type_text(other)),
    }

    lines.push(format!("{}key ({})", if known.generated { "generated " } else { "" }, known.key.join(", ")));
    lines.extend(known.indexes.iter().map(|index| index_line("index", index)));
    lines.extend(known.filters.iter().map(|filter| index_line("filter", filter)));
    lines.join("\n  ") + "\n"
}

fn index_line(kind: &str, index: &JsonIndex) -> String {
    let mut line = format!("{}{kind} {}", if index.unique { "unique " } else { "" }, index.name);
    let fields = index.fields.join(", ");
    if !fields.is_empty() && fields != index.name {
        line += &format!(" ({fields})");
    }
    if let Some(target) = &index.references {
        line += &format!(" references {target}");
    }
    line
}

fn type_text(value_type: &ValueType) -> String {
    match value_type {
        ValueType::Bool => "boolean".into(),
        ValueType::Integer => "integer".into(),
        ValueType::Float => "float".into(),
        ValueType::Text => "text".into(),
        ValueType::Hex => "bytes".into(),
        ValueType::Decimal => "decimal".into(),
        ValueType::Date => "date".into(),
        ValueType::LocalTime => "local time".into(),
        ValueType::Instant => "instant".into(),
        ValueType::Uuid => "UUID".into(),
        ValueType::Address => "address".into(),
        ValueType::Option(inner) => format!("optional {}", type_text(inner)),
        ValueType::List(element) => format!("list of {}", type_text(element)),
        ValueType::Map(entry) => format!("map of {}", type_text(entry)),
        ValueType::Tuple(elements) => format!("[{}]", listed(elements, type_text)),
        ValueType::Struct(fields) => format!("{{{}}}", listed(fields, field_text)),
        ValueType::Enum(variants) => format!("one of ({})", listed(variants, variant_text)),
        _ => "JSON".into(),
    }
}

fn field_text((name, field): &(String, ValueType)) -> String {
    format!("{name}: {}", type_text(field))
}

fn variant_text((name, contents): &(String, Option<ValueType>)) -> String {
    contents.as_ref().map_or_else(|| name.clone(), |contents| format!("{name}: {}", type_text(contents)))
}

fn listed<T>(parts: &[T], text: fn(&T) -> String) -> String {
    parts.iter().map(text).collect::<Vec<_>>().join(", ")
}
