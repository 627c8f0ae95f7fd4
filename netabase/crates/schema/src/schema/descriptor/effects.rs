//! Says what an upgrade does to the records of one type.

use super::{IndexDescriptor, RecordDescriptor, VersionDescriptor};
use crate::schema::expiry::EXPIRY;
use crate::schema::shape::Change;

/// Each entry names a part of the record type, such as "the field `zip: u32`".
#[derive(Debug, Default)]
pub struct Effects {
    pub added: Vec<String>,
    pub converted: Vec<String>,
    pub erased: Vec<String>,
}

impl RecordDescriptor {
    /// Returns the effects of all versions after this one.
    pub fn effects_after(&self, version: u8) -> Effects {
        let mut effects = Effects::default();
        for pair in self.versions.windows(2).filter(|pair| pair[0].version >= version) {
            effects.add_fields(&pair[0], &pair[1]);
            effects.add_indexes(&pair[0], &pair[1]);
        }
        effects
    }
}

impl Effects {
    fn add_fields(&mut self, old: &VersionDescriptor, new: &VersionDescriptor) {
        if old.encoding != new.encoding {
            self.converted.push("each record, to another encoding".to_owned());
        }

        let differences = new.shape.differences(&old.shape);
        let Some(former) = &new.for_tools.former_fields else {
            self.converted.push(format!("each record, by your `From` to version {}", new.version));
            return differences.iter().for_each(|difference| self.add_by_from(&difference.change));
        };

        for (name, later) in former {
            match later {
                Some(later) => self.converted.push(format!("the field `{name}`, renamed to `{later}`")),
                None => self.erased.push(format!("the values of the field `{name}`")),
            }
        }
        let retyped = new.for_tools.retyped_fields.iter();
        self.converted.extend(retyped.map(|name| format!("the field `{name}`, to its new type")));
        let added = new.struct_fields().iter().filter(|field| new.former_name(&field.name, old).is_none());
        self.added.extend(added.map(|field| format!("the field `{}`", field.name)));
        for difference in differences.iter().filter(|difference| !difference.path.is_empty()) {
            if let Change::Added(member) = &difference.change {
                self.added.push(format!("`{}::{}`", difference.owner, member.name));
            }
        }
    }

    fn add_by_from(&mut self, change: &Change<'_>) {
        if let Change::Removed(old) | Change::Renamed { old, .. } = change {
            self.erased.push(format!("the values of `{}`, unless your `From` copies them", old.name));
        }
        if let Change::Added(new) | Change::Renamed { new, .. } = change {
            self.added.push(format!("`{}`", new.declaration));
        }
        if let Change::Retyped { old, new } = change {
            self.converted.push(format!("`{old}` to `{new}`"));
        }
    }

    fn add_indexes(&mut self, old: &VersionDescriptor, new: &VersionDescriptor) {
        let ttl = |version: &VersionDescriptor| version.indexes.iter().find(|index| index.name == EXPIRY).map(shown);
        if ttl(new).is_some() && ttl(new) != ttl(old) {
            self.erased.push("each record whose time under the new `ttl` has passed".to_owned());
        }

        let lacks = |version: &VersionDescriptor, index: &IndexDescriptor| {
            version.indexes.iter().all(|it| shown(it) != shown(index))
        };
        let mut added = Vec::from_iter(new.indexes.iter().filter(|index| lacks(old, index)));
        for gone in old.indexes.iter().filter(|index| lacks(new, index)) {
            let follows_rename = |index: &&IndexDescriptor| {
                let later_name =
                    |field: &String| Some(new.rust_name(new.later_name(old.serde_name(field)?, old)?).to_owned());
                let renamed: Option<Vec<String>> = gone.sources().iter().map(later_name).collect();
                let has_same_rules = index.unique == gone.unique && index.target() == gone.target();
                has_same_rules && index.sources() != gone.sources() && Some(index.sources()) == renamed
            };
            match added.iter().position(follows_rename).map(|position| added.remove(position)) {
                Some(index) => self.converted.push(format!("{} to {}", shown(gone), shown(index))),
                None => self.erased.push(shown(gone)),
            }
        }
        self.added.extend(added.into_iter().map(shown));
    }
}

fn shown(index: &IndexDescriptor) -> String {
    let fields = index.fields().join(", ");
    if index.name == EXPIRY {
        return format!("the `ttl`, which removes each record at the time in `{fields}`");
    }
    let kind = if index.unique { "unique index" } else { "index" };
    let reference =
        index.target().map(|target| format!(", which refers to `{target}` ({})", index.on_removal().word()));
    format!("the {kind} `by_{}` of `{fields}`{}", index.name, reference.unwrap_or_default())
}
