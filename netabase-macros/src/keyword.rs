//! The words that `#[netabase(…)]` supports, and where each is allowed.

pub(crate) const NETABASE: &str = "netabase";
pub(crate) const SERDE: &str = "serde";

pub(crate) const BACK: &str = "back";
pub(crate) const CASCADE: &str = "cascade";
pub(crate) const CHECK: &str = "check";
pub(crate) const CLEAR: &str = "clear";
pub(crate) const CONSISTENCY: &str = "consistency";
pub(crate) const CRATE: &str = "crate";
pub(crate) const DISCARDED: &str = "discarded";
pub(crate) const EACH: &str = "each";
pub(crate) const FIELDS: &str = "fields";
pub(crate) const FILTER: &str = "filter";
pub(crate) const FROM: &str = "from";
pub(crate) const GENERATED: &str = "generated";
pub(crate) const INDEX: &str = "index";
pub(crate) const INTO: &str = "into";
pub(crate) const JSON: &str = "json";
pub(crate) const KEY: &str = "key";
pub(crate) const KEY_TYPE: &str = "key_type";
pub(crate) const LOWERCASE: &str = "lowercase";
pub(crate) const MERGE: &str = "merge";
pub(crate) const MERGE_FIELDS: &str = "merge_fields";
pub(crate) const MOVED_BY: &str = "moved_by";
pub(crate) const NAME: &str = "name";
pub(crate) const OLDEST: &str = "oldest";
pub(crate) const PUBLISH: &str = "publish";
pub(crate) const REFERENCES: &str = "references";
pub(crate) const RENAMED: &str = "renamed";
pub(crate) const RESTRICT: &str = "restrict";
pub(crate) const RETIRED: &str = "retired";
pub(crate) const RETYPED: &str = "retyped";
pub(crate) const SCOPE: &str = "scope";
pub(crate) const SINCE: &str = "since";
pub(crate) const STORE: &str = "store";
pub(crate) const TTL: &str = "ttl";
pub(crate) const UNIQUE: &str = "unique";
pub(crate) const VERSION: &str = "version";
pub(crate) const WITH: &str = "with";
pub(crate) const WORDS: &str = "words";

/// The words that say which keys a field gives an index.
pub(crate) const SOURCES: [&str; 3] = [EACH, LOWERCASE, WORDS];

/// The kind of item that has the attribute.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Position {
    Record,
    Field,
    Schema,
    Variant,
    OwnKey,
}

impl Position {
    /// The order in which `of` searches. `index` is allowed on structs, too, but is more common on fields.
    const ALL: [Position; 5] =
        [Position::Field, Position::Record, Position::Schema, Position::Variant, Position::OwnKey];

    pub(crate) fn place(self) -> &'static str {
        match self {
            Position::Record => "on a struct",
            Position::Field => "on a field",
            Position::Schema => "on an enum",
            Position::Variant => "on a variant",
            Position::OwnKey => "on a key type",
        }
    }

    /// Returns the words that are allowed here.
    pub(crate) fn words(self) -> &'static [&'static str] {
        match self {
            Position::Record => &[
                NAME,
                CRATE,
                INDEX,
                UNIQUE,
                FILTER,
                CHECK,
                VERSION,
                FROM,
                INTO,
                OLDEST,
                TTL,
                CONSISTENCY,
                MERGE_FIELDS,
                PUBLISH,
                JSON,
                SINCE,
            ],
            Position::Field => &[
                KEY, GENERATED, SCOPE, INDEX, UNIQUE, FILTER, REFERENCES, MERGE, SINCE, RETIRED, MOVED_BY, DISCARDED,
                RENAMED, RETYPED, STORE,
            ],
            Position::Schema | Position::OwnKey => &[CRATE],
            Position::Variant => &[NAME, RETIRED, MOVED_BY],
        }
    }

    /// Returns an example of a valid attribute.
    pub(crate) fn example(self) -> &'static str {
        match self {
            Position::Record => "name = \"accounts\"",
            Position::Field => KEY,
            Position::Schema | Position::OwnKey => "crate = \"path\"",
            Position::Variant => "name = \"…\"",
        }
    }

    /// Returns advice for a word that other libraries use.
    pub(crate) fn instead_of(word: &str) -> Option<&'static str> {
        Some(match word {
            "primary" | "primary_key" | "id" | "pk" => "use `#[netabase(key)]` on the field",
            "secondary" | "secondary_key" | "indexed" | "sorted" => "use `#[netabase(index)]` on the field",
            "unique_key" | "unique_index" => "use `#[netabase(unique)]` on the field",
            "rename" | "table" | "table_name" | "entity" => {
                "for the stored name, use `#[netabase(name = \"…\")]` on the struct; to rename a field, use \
                 `#[netabase(renamed(2, from = \"…\"))]`"
            }
            "skip" | "ignore" | "transient" => "use `#[serde(skip)]` to leave out a field",
            "validate" | "validator" | "constraint" => "use `#[netabase(check = function)]` on the struct",
            "default" => "use `#[serde(default)]`",
            "nullable" | "optional" | "null" => "use the field type `Option<…>`",
            "auto_increment" | "autoincrement" | "auto" | "serial" => "use `#[netabase(key, generated)]` on the field",
            "foreign_key" | "belongs_to" | "cascade" => "use `#[netabase(references(Project, cascade))]` on the field",
            "words" | "search" | "fulltext" | "full_text" => "use `#[netabase(index(words))]` on the field",
            "lowercase" | "case_insensitive" | "nocase" => "use `index(lowercase)` or `unique(lowercase)` on the field",
            "compound" | "composite" => {
                "for a composite key, use `#[netabase(key)]` on each field; for an index over several fields, use \
                 `#[netabase(index(name = \"by_…\", fields(…, …)))]` on the struct"
            }
            _ => return None,
        })
    }

    /// Returns where a word is allowed. `None` if it is unknown.
    pub(crate) fn of(word: &str) -> Option<Position> {
        Position::ALL.into_iter().find(|position| position.words().contains(&word))
    }
}
