//! The source of a program with one record type, as a user edits it.

use std::fmt;

use netabase_tests::Random;

/// Each type, with the expression for its value of the number `N`.
const TYPES: [(&str, &str); 5] =
    [("String", "N.to_string()"), ("u32", "N"), ("i64", "-N"), ("Option<u64>", "Some(N)"), ("Vec<u32>", "vec![N]")];

#[derive(Default)]
struct Field {
    name: String,
    rust_type: String,
    attributes: String,
    index: String,
    /// `None` if the field is retired.
    value: Option<String>,
    /// Whether an earlier release has stored that value.
    is_stored: bool,
}

#[derive(Default)]
pub(super) struct Source {
    attributes: String,
    fields: Vec<Field>,
    variants: Vec<String>,
    nested_fields: Vec<String>,
    names: u32,
}

impl Source {
    pub(super) fn new(random: &mut Random) -> Source {
        let attributes = ["", "#[serde(rename_all = \"camelCase\")]"][random.index(2)].to_owned();
        let mut source = Source { attributes, variants: vec!["Open".into()], ..Source::default() };
        TYPES.iter().for_each(|kind| source.add_field(random, *kind));
        source
    }

    /// Each change to a field has another type, since no hint can tell a rename from a removal next to an addition.
    pub(super) fn change(&mut self, random: &mut Random) {
        self.fields.iter_mut().for_each(|field| field.is_stored = true);
        for kind in TYPES.into_iter().cycle().skip(random.index(TYPES.len())).take(2 + random.index(2)) {
            let is_candidate = |at: &usize| self.fields[*at].rust_type == kind.0 && self.fields[*at].value.is_some();
            let candidates = Vec::from_iter((0..self.fields.len()).filter(is_candidate));
            let position = (!candidates.is_empty()).then(|| candidates[random.index(candidates.len())]);
            let name = self.new_name();
            match (random.below(10), position) {
                (0..2, Some(position)) => self.fields[position].name = name,
                (2..4, Some(position)) => drop(self.fields.remove(position)),
                (4..6, Some(position)) if !self.fields[position].index.contains("retired") => {
                    let index = &mut self.fields[position].index;
                    *index = if index.is_empty() { "#[netabase(index)]".into() } else { String::new() };
                }
                (6, _) => self.variants.insert(random.index(self.variants.len() + 1), name),
                (7, _) => self.nested_fields.insert(0, name),
                _ => self.add_field(random, kind),
            }
        }
    }

    fn new_name(&mut self) -> String {
        self.names += 1;
        format!("field_n{:03}", self.names)
    }

    fn add_field(&mut self, random: &mut Random, (rust_type, value): (&str, &str)) {
        let name = self.new_name();
        let value = Some(value.replace('N', &self.names.to_string()));
        let index = if random.happens(300) { "#[netabase(index)]" } else { "" }.to_owned();
        let field = Field { name, rust_type: rust_type.to_owned(), value, index, ..Field::default() };
        self.fields.insert(random.index(self.fields.len() + 1), field);
    }

    pub(super) fn follow(&mut self, hint: &str) {
        // No change here renames a field and changes its type at once.
        let hint = hint.rsplit_once("Otherwise ").map_or(hint, |(_, otherwise)| otherwise);
        let edit = hint.split_once("This erases").map_or(hint, |(edit, _)| edit);
        let quoted = Vec::from_iter(edit.split('`').skip(1).step_by(2));
        match (hint.split(' ').next(), &quoted[..]) {
            (Some("add"), [attribute]) => self.attributes += attribute,
            (Some("add"), [attribute, field]) | (Some("if"), [_, attribute, field, ..]) => {
                self.field(field).attributes += attribute;
            }
            (Some("declare"), [field, attribute]) => self.field(field).index = (*attribute).to_owned(),
            (Some("put"), [declaration, previous @ .., attributes]) => {
                assert!(hint.contains("erases") && hint.contains("migration step"), "{hint}");
                let (name, rust_type) = declaration.split_once(": ").expect("a field has a type");
                let field = Field {
                    name: name.into(),
                    rust_type: rust_type.into(),
                    attributes: (*attributes).into(),
                    ..Field::default()
                };
                let position =
                    self.fields.iter().rposition(|field| previous.contains(&&*field.name)).map_or(0, |at| at + 1);
                self.fields.insert(position, field);
            }
            _ => panic!("this hint cannot be followed: {hint}"),
        }
    }

    fn field(&mut self, name: &str) -> &mut Field {
        self.fields.iter_mut().find(|field| field.name == name).unwrap_or_else(|| panic!("there is no `{name}`"))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const DERIVE: &str = "#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]";
        let nested = String::from_iter(self.nested_fields.iter().map(|name| format!("{name}: u32, ")));
        writeln!(f, "#![allow(warnings)]\nuse netabase::{{prelude::*, store::Store}};")?;
        writeln!(f, "{DERIVE} enum State {{ #[default] New, {} }}", self.variants.join(", "))?;
        writeln!(f, "{DERIVE} struct Address {{ {nested}zip: u32 }}")?;
        writeln!(f, "{DERIVE} #[derive(NetabaseSchema)] {}\nstruct User {{", self.attributes)?;
        writeln!(f, "#[netabase(key)] id: u64, state: State, address: Address,")?;
        for Field { name, rust_type, attributes, index, .. } in &self.fields {
            writeln!(f, "{attributes} {index} {name}: {rust_type},")?;
        }

        writeln!(f, "}}\nfn main() {{ let store = match Store::<User>::open(\"store\", StoreKind::Redb) {{")?;
        writeln!(f, "Ok(store) => store, Err(error) => return print!(\"{{error}}\") }};")?;
        writeln!(f, "let stored = store.get_record::<User>(0).unwrap();")?;
        writeln!(f, "assert!(stored.iter().all(|user| user.state == State::Open && user.address.zip == 7));")?;
        writeln!(f, "let mut user = stored.unwrap_or_default(); user.state = State::Open; user.address.zip = 7;")?;
        for Field { name, value, is_stored, .. } in &self.fields {
            match value {
                Some(value) if *is_stored => writeln!(f, "assert_eq!(user.{name}, {value});")?,
                Some(value) => writeln!(f, "user.{name} = {value};")?,
                None => {}
            }
        }
        writeln!(f, "store.put_record(user).unwrap(); store.verify().unwrap(); }}")
    }
}
