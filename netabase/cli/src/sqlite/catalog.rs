//! Reads the definitions of a SQLite file.

use rusqlite::{Connection, Params, Result, Row};

use super::definition::Definition;
use super::names::{Names, quoted};
use super::table::{Collation, Column, ForeignKey, Index, IndexPart, KEY_FIELDS_MAX, Table};

/// In a table with a column of one of these names, that name no longer selects the rowid.
const ROWID_NAMES: [&str; 3] = ["rowid", "_rowid_", "oid"];

/// A full-text table stores its texts under its name with this suffix.
const CONTENT_SUFFIX: &str = "_content";

/// Each entry of `left_out` and `skipped_tables` is one line, with its names escaped: `the view "Sales"`.
#[derive(Default)]
pub(crate) struct Catalog {
    /// Sorted by name.
    pub(crate) tables: Vec<Table>,
    /// The virtual tables, unless they are full-text tables that store their own texts.
    pub(crate) skipped_tables: Vec<String>,
    /// The other definitions without a counterpart in Netabase.
    pub(crate) left_out: Vec<String>,
}

impl Catalog {
    pub(super) fn read(connection: &Connection) -> Result<Catalog> {
        let mut reader = Reader { connection, catalog: Catalog::default(), record_names: Names::default() };
        reader.read_objects()?;
        for position in 0..reader.catalog.tables.len() {
            reader.read_foreign_keys(position)?;
        }
        Ok(reader.catalog)
    }
}

struct Reader<'a> {
    connection: &'a Connection,
    catalog: Catalog,
    record_names: Names,
}

impl Reader<'_> {
    fn rows<T>(&self, sql: &str, parameters: impl Params) -> Result<Vec<T>>
    where
        T: for<'r> TryFrom<&'r Row<'r>, Error = rusqlite::Error>,
    {
        self.connection.prepare(sql)?.query_map(parameters, |row| T::try_from(row))?.collect()
    }

    fn exists(&self, sql: &str, parameters: impl Params) -> Result<bool> {
        self.connection.prepare(sql)?.exists(parameters)
    }

    fn can_select(&self, expression: &str, table_name: &str) -> bool {
        self.connection.prepare(&format!("SELECT {expression} FROM {}", quoted(table_name))).is_ok()
    }

    /// The index of a constraint has an empty definition.
    fn definition(&self, kind: &str, name: &str) -> Result<Definition> {
        let sql = "SELECT ifnull(max(sql), '') FROM sqlite_schema WHERE type = ? AND name = ? COLLATE NOCASE";
        self.connection.query_row(sql, [kind, name], |row| row.get(0)).map(Definition::new)
    }

    fn read_objects(&mut self) -> Result<()> {
        let mut objects: Vec<(String, String)> = self.rows(
            "SELECT type, name FROM pragma_table_list WHERE name NOT GLOB 'sqlite_*'
             UNION ALL SELECT type, name FROM sqlite_schema WHERE type = 'trigger' ORDER BY name",
            [],
        )?;
        for (kind, name) in &mut objects {
            if kind == "shadow" && self.only_looks_internal(name)? {
                *kind = "table".into();
            }
        }

        let stores_texts = |table: &str| {
            objects.iter().any(|(kind, name)| kind == "shadow" && *name == format!("{table}{CONTENT_SUFFIX}"))
        };
        for (kind, name) in &objects {
            match kind.as_str() {
                "table" => self.read_table(name)?,
                "virtual" if stores_texts(name) && self.can_select("*", name) => {
                    self.catalog.left_out.push(format!("the full-text search of {name:?}: use `index(words)`"));
                    self.read_table(name)?;
                }
                "virtual" => self.catalog.skipped_tables.push(format!("the virtual table {name:?}")),
                // The internal storage of a virtual table.
                "shadow" => {}
                _ => self.catalog.left_out.push(format!("the {kind} {name:?}")),
            }
        }
        Ok(())
    }

    /// SQLite calls `page_content` a shadow table of `page` only because of its name, also if the app has created it.
    fn only_looks_internal(&self, name: &str) -> Result<bool> {
        let lowercase = name.to_ascii_lowercase();
        let Some(owner) = lowercase.strip_suffix(CONTENT_SUFFIX) else { return Ok(false) };
        Ok(self.definition("table", owner)?.has_external_content())
    }

    fn read_table(&mut self, name: &str) -> Result<()> {
        let definition = self.definition("table", name)?;
        let mut fields = Names::default();
        let mut table = Table {
            name: name.to_owned(),
            record_name: self.record_names.assign(name, "table"),
            columns: self.columns(name, &definition, &mut fields)?,
            key: Vec::new(),
            has_generated_key: false,
            sequence: self.sequence(name)?,
            indexes: Vec::new(),
            other_uniques: Vec::new(),
            foreign_keys: Vec::new(),
            checks: Vec::new(),
            resolves_conflicts: definition.resolves_conflicts(),
        };

        table.checks = definition.checks(&table);
        self.read_key(&mut table, &mut fields)?;
        self.read_indexes(&mut table)?;
        self.catalog.tables.push(table);
        Ok(())
    }

    fn columns(&mut self, table_name: &str, definition: &Definition, fields: &mut Names) -> Result<Vec<Column>> {
        let declared: Vec<(String, String, bool, bool, bool)> = self.rows(
            "SELECT name, upper(type), NOT `notnull`, upper(ifnull(dflt_value, 'NULL')) <> 'NULL', hidden > 1
             FROM pragma_table_xinfo(?) WHERE hidden <> 1 ORDER BY cid",
            [table_name],
        )?;

        let mut columns = Vec::new();
        let mut with_default = Vec::new();
        for (name, declared_type, is_nullable, has_default, is_computed) in declared {
            let sql = quoted(&name);
            if is_computed && !self.can_select(&sql, table_name) {
                self.catalog.left_out.push(format!("the column {table_name:?}.{name:?}: only your app can compute it"));
                continue;
            }
            if is_computed {
                self.catalog.left_out.push(format!("the formula of {table_name:?}.{name:?}: its values are imported"));
            }
            if has_default {
                with_default.push(format!("{name:?}"));
            }
            let field = fields.assign(&name, "column");
            let collation = definition.collation(&name);
            columns.push(Column { name, sql, field, declared_type, is_nullable, collation, is_added: false });
        }

        if !with_default.is_empty() {
            self.catalog.left_out.push(format!("the defaults of {table_name:?}: {}", with_default.join(", ")));
        }
        Ok(columns)
    }

    fn sequence(&self, table_name: &str) -> Result<Option<i64>> {
        if !self.can_select("seq", "sqlite_sequence") {
            return Ok(None);
        }
        let sql = "SELECT max(CAST(seq AS INTEGER)) FROM sqlite_sequence WHERE name = ?";
        self.connection.query_row(sql, [table_name], |row| row.get(0))
    }

    fn primary_key(&self, table: &Table) -> Result<Vec<usize>> {
        let names: Vec<(String,)> =
            self.rows("SELECT name FROM pragma_table_info(?) WHERE pk > 0 ORDER BY pk", [&table.name])?;
        Ok(names.iter().filter_map(|(name,)| table.position(name)).collect())
    }

    fn read_key(&self, table: &mut Table, fields: &mut Names) -> Result<()> {
        table.key = self.primary_key(table)?;
        // Each primary key has an index, unless it is the rowid.
        table.has_generated_key =
            !self.exists("SELECT 1 FROM pragma_index_list(?) WHERE origin = 'pk'", [&table.name])?;

        let mut is_usable = (1..=KEY_FIELDS_MAX).contains(&table.key.len());
        for column in table.key.iter().map(|&position| &table.columns[position]) {
            // SQLite lets any number of rows have NULL in such a key.
            if column.is_nullable && !table.has_generated_key {
                let sql = format!("SELECT 1 FROM {} NOT INDEXED WHERE {} IS NULL", quoted(&table.name), column.sql);
                is_usable &= !self.exists(&sql, [])?;
            }
        }
        if is_usable {
            // SQLite replaces NULL in a rowid with the next number.
            if table.has_generated_key {
                table.columns[table.key[0]].is_nullable = false;
            }
            return Ok(());
        }

        let rowid =
            ROWID_NAMES.into_iter().find(|name| table.position(name).is_none() && self.can_select(name, &table.name));
        table.key = vec![table.columns.len()];
        table.has_generated_key = true;
        table.columns.push(Column {
            name: "rowid".into(),
            sql: rowid.unwrap_or("row_number() OVER ()").into(),
            field: fields.assign("rowid", "column"),
            declared_type: "INTEGER".into(),
            is_nullable: false,
            collation: Collation::Binary,
            is_added: true,
        });
        Ok(())
    }

    fn read_indexes(&mut self, table: &mut Table) -> Result<()> {
        let indexes: Vec<(String, bool, bool)> =
            self.rows("SELECT name, `unique`, partial FROM pragma_index_list(?) ORDER BY name", [&table.name])?;

        for (name, is_unique, is_partial) in indexes {
            let definition = self.definition("index", &name)?;
            let described = format!("index {name:?} of {:?}", table.name);
            let parts = self.index_parts(table, &name, &definition)?;

            let left_out = &mut self.catalog.left_out;
            match parts {
                _ if is_partial && !is_unique => left_out.push(format!("the partial {described}")),
                Some(parts) if parts.len() <= KEY_FIELDS_MAX => {
                    let index = Index { name, parts, is_unique, filter: definition.filter(table) };
                    if !is_unique && (index.has(Collation::RTrim) || index.has(Collation::Own)) {
                        left_out.push(format!("the collation of the {described}"));
                    }
                    table.indexes.push(index);
                }
                _ if is_unique => table.other_uniques.push(name),
                Some(_) => left_out.push(format!("the {described}: it has more than {KEY_FIELDS_MAX} columns")),
                None => left_out.push(format!("the {described}: it has an expression")),
            }
        }
        Ok(())
    }

    /// `None` if it has an expression other than `lower` or `upper` of a column.
    fn index_parts(&self, table: &Table, name: &str, definition: &Definition) -> Result<Option<Vec<IndexPart>>> {
        let columns: Vec<(Option<String>, String)> =
            self.rows("SELECT name, coll FROM pragma_index_xinfo(?) WHERE key ORDER BY seqno", [name])?;

        let part = |(position, (column, collation)): (usize, (Option<String>, String))| {
            Some(match column {
                Some(name) => IndexPart { column: table.position(&name)?, collation: Collation::named(&collation) },
                None => IndexPart { column: definition.folded_column(position, table)?, collation: Collation::NoCase },
            })
        };
        Ok(columns.into_iter().enumerate().map(part).collect())
    }

    fn read_foreign_keys(&mut self, position: usize) -> Result<()> {
        let name = self.catalog.tables[position].name.clone();
        let declared: Vec<(i64, String, String)> = self.rows(
            "SELECT id, `table`, on_delete FROM pragma_foreign_key_list(?) WHERE seq = 0 ORDER BY id DESC",
            [&name],
        )?;

        for (id, target_name, on_delete) in declared {
            match self.foreign_key(&self.catalog.tables[position], id, &target_name, on_delete)? {
                Some(foreign_key) => self.catalog.tables[position].foreign_keys.push(foreign_key),
                None => {
                    let line = format!("the reference from {name:?} to {target_name:?}: its target does not exist");
                    self.catalog.left_out.push(line);
                }
            }
        }
        Ok(())
    }

    /// `None` if the table or a column does not exist, which SQLite allows.
    fn foreign_key(&self, table: &Table, id: i64, target_name: &str, on_delete: String) -> Result<Option<ForeignKey>> {
        let tables = &self.catalog.tables;
        let Some(target) = tables.iter().position(|table| table.name.eq_ignore_ascii_case(target_name)) else {
            return Ok(None);
        };
        let pairs: Vec<(String, Option<String>)> = self
            .rows("SELECT `from`, `to` FROM pragma_foreign_key_list(?) WHERE id = ? ORDER BY seq", (&table.name, id))?;

        let columns: Vec<_> = pairs.iter().filter_map(|(from, _)| table.position(from)).collect();
        let target_columns = if pairs.iter().all(|(_, to)| to.is_none()) {
            self.primary_key(&tables[target])?
        } else {
            pairs.iter().filter_map(|(_, to)| tables[target].position(to.as_ref()?)).collect()
        };
        let is_complete = columns.len() == pairs.len() && target_columns.len() == pairs.len();
        Ok(is_complete.then_some(ForeignKey { columns, target, target_columns, on_delete }))
    }
}
