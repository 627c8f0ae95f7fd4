//! Prints the program. A name from the file appears only as an identifier from `Names`, or escaped in a comment or a string.

use std::collections::BTreeMap;
use std::fmt::{Display, Formatter, Result};

use super::field_type::FieldType;
use super::functions;
use super::record::{NamedIndex, OnRemoval, Record};
use crate::sqlite::table::{Collation, Index, IndexPart};

/// A larger row can exceed the default limit of 1 MiB, since JSON takes up to four bytes for each byte of a blob.
const SMALL_ROW_BYTES_MAX: usize = 250_000;

pub(super) struct Program<'a> {
    pub(super) records: Vec<Record<'a>>,
    pub(super) left_out: Vec<String>,
}

impl Display for Program<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        self.write_header(f)?;
        writeln!(f, "\nuse netabase::prelude::*;\nuse serde::{{Deserialize, Serialize}};")?;
        for record in &self.records {
            self.write_struct(f, record)?;
            functions::write_all(f, record)?;
        }

        writeln!(f, "\n#[derive(NetabaseSchema)]\npub enum Tables {{")?;
        for Record { name, .. } in &self.records {
            writeln!(f, "    {name}({name}),")?;
        }
        writeln!(f, "}}")?;
        self.write_main(f)
    }
}

impl Program<'_> {
    fn write_header(&self, f: &mut Formatter<'_>) -> Result {
        let fields = self.records.iter().flat_map(|record| &record.fields);
        let crates: BTreeMap<_, _> = fields.filter_map(|field| field.field_type.dependency()).collect();
        let features: Vec<_> = crates.keys().collect();

        writeln!(
            f,
            "// Save this as src/main.rs. It needs these dependencies, with the path of your clone of Netabase:\n//"
        )?;
        writeln!(f, r#"//   netabase = {{ path = "../netabase/netabase", features = {features:?} }}"#)?;
        for (name, version) in &crates {
            writeln!(f, r#"//   {name} = {{ version = "{version}", features = ["serde"] }}"#)?;
        }
        writeln!(f, r#"//   serde = {{ version = "1", features = ["derive"] }}"#)?;
        writeln!(f, r#"//   tokio = {{ version = "1", features = ["macros", "rt-multi-thread", "signal"] }}"#)?;

        writeln!(
            f,
            "//\n// Unlike a column, a field refuses values of other types, such as a negative `u64`. Review the types."
        )?;
        if !self.left_out.is_empty() {
            writeln!(f, "//\n// Left out:")?;
        }
        self.left_out.iter().try_for_each(|line| writeln!(f, "// - {line}"))
    }

    fn write_struct(&self, f: &mut Formatter<'_>, record: &Record<'_>) -> Result {
        let table = record.table;
        writeln!(f)?;
        if is_renamed(&table.name, &record.name) {
            writeln!(f, "// The table {:?}.", table.name)?;
        }
        for comment in &record.comments {
            write_comment(f, "", comment)?;
        }

        writeln!(f, "#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]")?;
        if !record.implies_stored_name() {
            writeln!(f, "#[netabase(name = {:?})]", table.record_name)?;
        }
        for index in &record.indexes {
            write_index(f, record, index)?;
        }
        if let Some(check) = &record.check {
            writeln!(f, "#[netabase(check = {})]", check.function)?;
        }

        writeln!(f, "pub struct {} {{", record.name)?;
        // The order of the fields decides the order within the key.
        let others = (0..table.columns.len()).filter(|position| !table.key.contains(position));
        for position in table.key.iter().copied().chain(others) {
            self.write_field(f, record, position)?;
        }
        writeln!(f, "}}")
    }

    fn write_field(&self, f: &mut Formatter<'_>, record: &Record<'_>, position: usize) -> Result {
        let column = &record.table.columns[position];
        let field = &record.fields[position];
        if is_renamed(&column.name, &column.field) && !column.is_added {
            writeln!(f, "    // The column {:?}.", column.name)?;
        }
        for comment in &field.comments {
            write_comment(f, "    ", comment)?;
        }

        let attributes = self.attributes(record, position);
        if !attributes.is_empty() {
            writeln!(f, "    #[netabase({})]", attributes.join(", "))?;
        }

        let name = record.identifier(position);
        let rust = field.field_type.rust();
        if field.is_optional {
            writeln!(f, "    pub {name}: Option<{rust}>,")
        } else {
            writeln!(f, "    pub {name}: {rust},")
        }
    }

    fn attributes(&self, record: &Record<'_>, position: usize) -> Vec<String> {
        let field = &record.fields[position];
        let mut attributes = Vec::new();
        if record.table.key.contains(&position) {
            attributes.push("key".into());
            if field.field_type == FieldType::Unsigned && field.reference.is_none() {
                attributes.push("generated".into());
            }
        }
        if let Some(index) = &field.index {
            attributes.push(format!(
                "{}{}",
                kind(index),
                if index.has(Collation::NoCase) { "(lowercase)" } else { "" }
            ));
        }
        if let Some(reference) = field.reference {
            let rule = match reference.on_removal {
                OnRemoval::Refuse => "",
                OnRemoval::Cascade => ", cascade",
                OnRemoval::Clear => ", clear",
            };
            attributes.push(format!("references({}{rule})", self.records[reference.target].name));
        }
        attributes
    }

    /// `Role` and `Limits` have their paths, since a table can have such a name.
    fn write_main(&self, f: &mut Formatter<'_>) -> Result {
        let limits = if self.records.iter().any(|record| record.row_bytes_max > SMALL_ROW_BYTES_MAX) {
            "\n    let start = start.limits(netabase::Limits::default().record_bytes_max(16 << 20));"
        } else {
            ""
        };
        write!(
            f,
            r#"
#[tokio::main]
pub async fn main() -> Result<(), Box<dyn std::error::Error>> {{
    let start = Netabase::<Tables>::start().data_dir("netabase-data");{limits}
    let db = start.listen("/ip4/127.0.0.1/tcp/0").await?;

    // `kill`, systemd and Docker stop a program with SIGTERM. A backup of the directory needs a clean shutdown.
    #[cfg(unix)]
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = tokio::signal::windows::ctrl_close()?;

    // The invite gives full access for a day. Keep this directory out of version control.
    let invite = db.shared_invite(netabase::Role::Admin, std::time::Duration::from_secs(86_400)).await?;
    std::fs::write("netabase-data/admin.invite", invite.to_string())?;
    println!("The node is running. In another terminal, run: netabase --invite netabase-data/admin.invite import FILE");

    tokio::select! {{
        _ = terminate.recv() => {{}}
        interrupted = tokio::signal::ctrl_c() => interrupted?,
    }}
    Ok(db.shutdown().await?)
}}"#
        )
    }
}

/// A comment can quote SQL. A line break in that would end the comment, and turn the rest into code.
pub(super) fn write_comment(f: &mut Formatter<'_>, indent: &str, comment: &str) -> Result {
    write!(f, "{indent}// ")?;
    for letter in comment.chars() {
        match letter {
            '"' | '\'' | '\\' => write!(f, "{letter}")?,
            _ => write!(f, "{}", letter.escape_debug())?,
        }
    }
    writeln!(f)
}

fn write_index(
    f: &mut Formatter<'_>,
    record: &Record<'_>,
    NamedIndex { name, index, function }: &NamedIndex,
) -> Result {
    let part = |part: &IndexPart| {
        let field = record.identifier(part.column);
        if part.collation == Collation::NoCase { format!("lowercase({field})") } else { field }
    };
    let keys = match function {
        Some(function) => format!("with = {}, key_type = {}", function.name, functions::key_type(record, index)),
        None => format!("fields({})", index.parts.iter().map(part).collect::<Vec<_>>().join(", ")),
    };
    writeln!(f, r#"#[netabase({}(name = "by_{name}", {keys}))]"#, kind(index))
}

fn kind(index: &Index) -> &'static str {
    if index.is_unique { "unique" } else { "index" }
}

/// Whether the names differ in more than their case, spaces and underscores.
fn is_renamed(original: &str, printed: &str) -> bool {
    let letters = |name: &str| name.replace(['_', ' '], "").to_lowercase();
    letters(original) != letters(printed)
}
