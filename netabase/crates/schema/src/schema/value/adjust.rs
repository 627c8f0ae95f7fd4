//! Adjusts the outline of a value to the shape that will read it, and notes where the writer and the reader disagree.
//!
//! A variant gets the number under which it is read: serde counts skipped variants when it writes, but not when it reads. The
//! fields that a later version has added are removed. In bincode, a value that needs JSON is [`embedded`].

use super::ValueFormat;
use crate::schema::codec::{Encoding, embedded};
use crate::schema::outline::{Outline, WrittenField, WrittenVariant};
use crate::schema::shape::{Field, Form, Kind, TypeShape};

/// The name of the struct that stands for embedded JSON in an adjusted outline.
const EMBEDDED: &str = "netabase::Embedded";

/// How `Serialize` deviates from the shape, the most telling way first. Some deviations are harmless, such as a field with one
/// name for writing and another for reading: only reading the value again decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Deviation {
    /// A later version has added this variant.
    AddedLater,
    /// The field is read, but neither written nor skipped for its value.
    NotWritten,
    /// `skip_serializing_if` has left out the field.
    Skipped,
    /// The field or variant is written, but not read.
    NotRead,
    /// The reader asks the format which type the value has.
    NeedsTypes,
    /// The reader expects another type, or could not be traced.
    OtherType,
}

/// A deviation with the path of its field.
pub(super) type Found<'w> = (Deviation, Vec<&'w str>);

/// Adjusts `outline`, and returns its most telling deviation.
pub(super) fn adjust<'w>(outline: &mut Outline, format: &'w ValueFormat) -> Option<Found<'w>> {
    let mut walk = Walk { format, path: Vec::new(), found: None };
    walk.value(outline, &format.shape.root);
    walk.found
}

impl ValueFormat {
    /// Returns whether a value without its merged fields contains [`embedded`] JSON.
    pub(in crate::schema) fn has_embedded_json(&self, plain: &[u8]) -> bool {
        if !self.may_embed_json {
            return false;
        }
        let Ok((mut outline, _)) = self.split(plain).and_then(|(_, payload)| self.outline_of(payload)) else {
            return false;
        };
        adjust(&mut outline, self);
        outline.find(&|part| matches!(part, Outline::Struct(EMBEDDED, _))).is_some()
    }
}

struct Walk<'w> {
    format: &'w ValueFormat,
    path: Vec<&'w str>,
    found: Option<Found<'w>>,
}

impl<'w> Walk<'w> {
    fn report(&mut self, deviation: Deviation, name: Option<&'w str>) {
        if self.found.as_ref().is_none_or(|(found, _)| deviation < *found) {
            self.found = Some((deviation, self.path.iter().copied().chain(name).collect()));
        }
    }

    fn value(&mut self, outline: &mut Outline, form: &'w Form) {
        let known = if let Form::Type(id) = form { self.format.shape.types.get(*id as usize) } else { None };
        match (outline, form, known) {
            (outline, form, _) if form.is_self_describing() && self.format.may_embed_json => self.embed(outline, form),
            (_, form, _) if form.is_self_describing() => self.report(Deviation::NeedsTypes, None),
            (outline, Form::Leaf(name), _) if leaf_name(outline) == Some(name.as_str()) => {}
            (Outline::Option(inner), Form::Option(form), _) => {
                inner.iter_mut().for_each(|inner| self.value(inner, form))
            }
            (Outline::Seq(elements), Form::Seq(form), _) | (Outline::Tuple(elements), Form::Array(_, form), _) => {
                elements.iter_mut().for_each(|element| self.value(element, form));
            }
            (Outline::Tuple(elements), Form::Tuple(forms), _) => {
                elements.iter_mut().zip(forms).for_each(|(element, form)| self.value(element, form));
            }
            (Outline::Map(entries), Form::Map(key_form, value_form), _) => {
                for (key, value) in entries {
                    self.value(key, key_form);
                    self.value(value, value_form);
                }
            }
            (Outline::Variant(variant), _, Some(known)) => self.variant(variant, known),
            (outline, _, Some(TypeShape { name, kind: Kind::Struct(fields) })) => {
                self.fields(outline, fields, (name, None));
            }
            (Outline::Newtype(inner), form, _) => self.value(inner, form),
            _ => self.report(Deviation::OtherType, None),
        }
    }

    fn embed(&mut self, outline: &mut Outline, form: &Form) {
        match serde_json::to_string(outline) {
            Ok(text) if embedded::is_allowed(&text, form.is_json_value()) => {
                let fields = vec![("mark", Some(Outline::U8(embedded::MARK))), ("text", Some(Outline::Text(text)))];
                *outline = Outline::Struct(EMBEDDED, fields);
            }
            _ => self.report(Deviation::NeedsTypes, None),
        }
    }

    fn variant(&mut self, written: &mut WrittenVariant, known: &'w TypeShape) {
        let Kind::Enum(variants) = &known.kind else { return self.report(Deviation::OtherType, None) };
        match (0..).zip(variants).find(|(_, variant)| variant.name == written.name) {
            Some((index, _)) => written.index = index,
            None if self.is_added((&known.name, None), written.name) => {
                return self.report(Deviation::AddedLater, Some(written.name));
            }
            None => self.report(Deviation::NotRead, Some(written.name)),
        }
        if let Some((fields, variant)) = written.fields.as_mut().zip(variants.get(written.index as usize)) {
            self.path.push(written.name);
            self.fields(fields, &variant.fields, (&known.name, Some(&variant.name)));
            self.path.pop();
        }
    }

    /// `owner` has the name of the type, and that of the variant.
    fn fields(&mut self, outline: &mut Outline, fields: &'w [Field], owner: (&str, Option<&str>)) {
        match (outline, fields) {
            (_, [first, ..]) if first.form == Form::Unseen => self.report(Deviation::OtherType, None),
            (Outline::Struct(_, written), _) => {
                written.retain(|(name, _)| !self.is_added(owner, name));
                self.named_fields(written, fields);
            }
            (Outline::Tuple(elements), _) => {
                if elements.len() != fields.len() {
                    self.report(Deviation::OtherType, None);
                }
                elements.iter_mut().zip(fields).for_each(|(element, field)| self.value(element, &field.form));
            }
            (Outline::Newtype(inner), [field]) => self.value(inner, &field.form),
            _ => self.report(Deviation::OtherType, None),
        }
    }

    fn named_fields(&mut self, written: &mut [WrittenField], fields: &'w [Field]) {
        let are_aliases =
            |one, other| self.format.field_aliases.iter().any(|all| all.contains(&one) && all.contains(&other));
        let is_written =
            |field: &'w Field| written.iter().any(|(name, _)| *name == field.name || are_aliases(*name, &*field.name));
        // bincode reads by position, so there a field may have one name for writing and another for reading.
        if (written.len() < fields.len() || self.format.encoding == Encoding::Json)
            && let Some(missing) = fields.iter().find(|field| !is_written(field) && field.form != Form::Unseen)
        {
            self.report(Deviation::NotWritten, Some(&missing.name));
        }
        let is_in_order = written.len() == fields.len();
        for (position, (name, value)) in written.iter_mut().enumerate() {
            let named = fields.iter().find(|field| field.name == *name);
            if named.is_none() {
                self.report(Deviation::NotRead, Some(name));
            }
            match (value, named.or(fields.get(position).filter(|_| is_in_order))) {
                (None, _) => self.report(Deviation::Skipped, Some(name)),
                (Some(value), Some(field)) => {
                    self.path.push(name);
                    self.value(value, &field.form);
                    self.path.pop();
                }
                (Some(_), None) => {}
            }
        }
    }

    fn is_added(&self, owner: (&str, Option<&str>), name: &str) -> bool {
        self.format.added.iter().any(|added| added.is(owner, name))
    }
}

/// Returns the name that a shape has for this primitive.
fn leaf_name(outline: &Outline) -> Option<&'static str> {
    Some(match outline {
        Outline::Bool(_) => "bool",
        Outline::I8(_) => "i8",
        Outline::I16(_) => "i16",
        Outline::I32(_) => "i32",
        Outline::I64(_) => "i64",
        Outline::I128(_) => "i128",
        Outline::U8(_) => "u8",
        Outline::U16(_) => "u16",
        Outline::U32(_) => "u32",
        Outline::U64(_) => "u64",
        Outline::U128(_) => "u128",
        Outline::F32(_) => "f32",
        Outline::F64(_) => "f64",
        Outline::Char(_) => "char",
        Outline::Text(_) => "string",
        Outline::Bytes(_) => "bytes",
        Outline::Unit => "unit",
        _ => return None,
    })
}
