//! Finds the attributes that a field already has. A hint must correct those, and not add a second one.

use super::{RecordDescriptor, VersionDescriptor};

/// The versions in the attributes of one field, in ascending order.
#[derive(Default)]
pub(super) struct FieldLife {
    pub(super) since: Option<u8>,
    pub(super) renamed: Vec<u8>,
    pub(super) retyped: Vec<u8>,
    pub(super) retired: Option<u8>,
}

impl FieldLife {
    fn note(&mut self, later: &VersionDescriptor, former_name: &str, name: &str) {
        if former_name != name {
            self.renamed.push(later.version);
        }
        if later.for_tools.retyped_fields.iter().any(|retyped| retyped == name) {
            self.retyped.push(later.version);
        }
    }
}

impl RecordDescriptor {
    /// Takes serde's name of the field in this version.
    pub(super) fn life_of(&self, version: &VersionDescriptor, field: &str) -> FieldLife {
        let is_declared = |pair: &&[VersionDescriptor]| pair[1].for_tools.former_fields.is_some();
        let pairs = self.versions.windows(2);
        let mut life = FieldLife::default();

        let mut name = field;
        for pair in pairs.clone().rev().filter(|pair| pair[1].version <= version.version).take_while(is_declared) {
            let Some(former) = pair[1].former_name(name, &pair[0]) else {
                life.since = Some(pair[1].version);
                break;
            };
            life.note(&pair[1], former, name);
            name = former;
        }
        life.renamed.reverse();
        life.retyped.reverse();

        let mut name = field;
        for pair in pairs.filter(|pair| pair[1].version > version.version).take_while(is_declared) {
            let Some(later) = pair[1].later_name(name, &pair[0]) else {
                life.retired = Some(pair[1].version);
                break;
            };
            life.note(&pair[1], name, later);
            name = later;
        }
        life
    }
}
