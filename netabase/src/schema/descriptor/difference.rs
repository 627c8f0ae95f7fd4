//! Says how two descriptions of the same version differ, and how a program declares that change.

use super::{IndexDescriptor, VersionDescriptor};
use crate::schema::codec::Encoding;
use crate::schema::expiry::EXPIRY;

impl VersionDescriptor {
    /// Describes this version where the other one differs, such as "with `age: u8` in `Account`".
    pub(super) fn difference(&self, other: &VersionDescriptor) -> String {
        if self.encoding != other.encoding {
            if self.encoding == Encoding::Json { "in JSON" } else { "in bincode" }.to_owned()
        } else if let Some(difference) = self.shape.difference(&other.shape) {
            difference
        } else if (&self.key_fields, self.key.bare()) != (&other.key_fields, other.key.bare()) {
            format!("with the key `{}` {:?}", self.key_fields.join(", "), self.key.bare())
        } else if self.bare_indexes() == other.bare_indexes() {
            format!("({})", self.exact_fingerprint().short())
        } else {
            format!("with {}", self.show_indexes())
        }
    }

    /// Says how the program with this version declares its change from `stored`, as version `next`.
    pub(super) fn remedy(&self, stored: &VersionDescriptor, next: u8) -> Option<String> {
        if self.encoding != stored.encoding {
            return Some(match self.encoding {
                Encoding::Json => format!("add `#[netabase(json(since = {next}))]` to the record"),
                Encoding::Bincode => "add `#[netabase(json)]` to the record".to_owned(),
            });
        }
        if self.shape.difference(&stored.shape).is_some() {
            return self.shape.remedy(&stored.shape, next);
        }
        let (ours, theirs) = (self.bare_indexes(), stored.bare_indexes());
        let only_in = |one: &[IndexDescriptor], other: &[IndexDescriptor], word: &str| {
            let index = one.iter().find(|index| !other.contains(index) && index.name != EXPIRY)?;
            Some(format!("`{}({word} = {next})` for `{}`", if index.unique { "unique" } else { "index" }, index.name))
        };
        let changes = [only_in(&theirs, &ours, "retired"), only_in(&ours, &theirs, "since")];
        let changes: Vec<String> = changes.into_iter().flatten().collect();
        (!changes.is_empty()).then(|| format!("write {}", changes.join(" and ")))
    }

    fn show_indexes(&self) -> String {
        let show = |index: &IndexDescriptor| {
            let kind = if index.unique { "unique " } else { "" };
            format!("{kind}`{}` {:?}", index.name, index.form)
        };
        let indexes: Vec<_> = self.bare_indexes().iter().map(show).collect();
        if indexes.is_empty() { "no indexes".to_owned() } else { format!("the indexes {}", indexes.join(", ")) }
    }
}
