//! Says how two descriptions of the same version differ.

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

    fn show_indexes(&self) -> String {
        let show = |index: &IndexDescriptor| {
            if index.name == EXPIRY {
                return format!("`ttl = \"{}\"`", index.fields().join(", "));
            }
            let kind = if index.unique { "unique " } else { "" };
            format!("{kind}`{}` {:?}", index.name, index.form)
        };
        let indexes: Vec<_> = self.bare_indexes().iter().map(show).collect();
        if indexes.is_empty() { "no indexes".to_owned() } else { format!("the indexes {}", indexes.join(", ")) }
    }
}
