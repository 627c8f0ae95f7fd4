//! The bytes of a [`VersionDescriptor`], on disk and on the wire.
//!
//! The releases up to ad177f5b read these bytes too: in snapshots, and in their tools. So the layout stays theirs. Everything
//! that they do not know is JSON in one more type at the end of the shape. No field has that type, so they never visit it.

use std::mem::replace;

use serde::{Deserialize, Serialize};

use super::{ForTools, IndexDescriptor, VersionDescriptor};
use crate::schema::codec::Encoding;
use crate::schema::fingerprint::Fingerprint;
use crate::schema::key::KeyForm;
use crate::schema::shape::{Field, Form, Kind, Shape, TypeShape};

const EXTENSION: &str = "netabase::Extension";

#[derive(Serialize, Deserialize)]
pub(super) struct StoredVersion {
    version: u8,
    fingerprint: Fingerprint,
    key_fields: Vec<String>,
    key: KeyForm,
    shape: Shape,
    indexes: Vec<IndexDescriptor>,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Extension {
    is_exact: bool,
    /// The forms of the key and of each index, if any of them has a spelling.
    spelled: Vec<KeyForm>,
    /// The root of a version in JSON. The shape has an unknown leaf instead, so that no earlier release reads it as bincode.
    json_root: Option<Form>,
    /// Only if it differs from the hashed shape, which has the usual place.
    #[serde(skip_serializing_if = "Option::is_none")]
    whole_shape: Option<Shape>,
    #[serde(skip_serializing_if = "ForTools::is_empty")]
    for_tools: ForTools,
}

impl Extension {
    fn add_to(&self, shape: &mut Shape) {
        if *self != Extension::default() {
            let form = Form::Leaf(serde_json::to_string(self).expect("plain data always encodes"));
            let kind = Kind::Struct(vec![Field { name: String::new(), form }]);
            shape.types.push(TypeShape { name: EXTENSION.to_owned(), kind });
        }
    }

    /// Ignores an extension that only a later release can read.
    fn take_from(shape: &mut Shape) -> Extension {
        let last = shape.types.pop_if(|last| last.name == EXTENSION);
        match last.as_ref().map(|last| last.kind.forms()).as_deref() {
            Some([Form::Leaf(json)]) => serde_json::from_str(json).unwrap_or_default(),
            _ => Extension::default(),
        }
    }
}

impl StoredVersion {
    fn key_forms(&mut self) -> impl Iterator<Item = &mut KeyForm> {
        std::iter::once(&mut self.key).chain(self.indexes.iter_mut().map(|index| &mut index.form))
    }
}

impl From<VersionDescriptor> for StoredVersion {
    fn from(descriptor: VersionDescriptor) -> Self {
        let VersionDescriptor {
            version,
            fingerprint,
            is_exact,
            encoding,
            key_fields,
            key,
            mut shape,
            hashed_shape,
            indexes,
            for_tools,
            ..
        } = descriptor;
        let whole_shape = hashed_shape.map(|hashed| replace(&mut shape, hashed));
        let json_root = (encoding == Encoding::Json).then(|| replace(&mut shape.root, Form::Leaf("JSON".to_owned())));
        let mut stored = StoredVersion { version, fingerprint, key_fields, key, shape, indexes };
        let mut spelled: Vec<_> = stored.key_forms().map(|form| replace(form, form.bare())).collect();
        if stored.key_forms().zip(&spelled).all(|(bare, spelled)| bare == spelled) {
            spelled.clear();
        }
        Extension { is_exact, spelled, json_root, whole_shape, for_tools }.add_to(&mut stored.shape);
        stored
    }
}

impl From<StoredVersion> for VersionDescriptor {
    fn from(mut stored: StoredVersion) -> Self {
        let Extension { is_exact, spelled, json_root, whole_shape, for_tools } =
            Extension::take_from(&mut stored.shape);
        for (form, spelled) in stored.key_forms().zip(spelled) {
            *form = spelled;
        }
        let StoredVersion { version, fingerprint, key_fields, key, mut shape, indexes } = stored;
        let encoding = if json_root.is_some() { Encoding::Json } else { Encoding::Bincode };
        shape.root = json_root.unwrap_or(shape.root);
        let hashed_shape = whole_shape.map(|whole| replace(&mut shape, whole));
        VersionDescriptor {
            version,
            fingerprint,
            is_exact,
            encoding,
            key_fields,
            key,
            shape,
            hashed_shape,
            indexes,
            for_tools,
            #[cfg(feature = "json")]
            json: crate::schema::json::JsonShapeCell::default(),
        }
    }
}
