//! The shape that a record had before a variant, or a field of a nested struct, was added with `since(2, "State::Refunded")`.

use super::{Field, Form, Kind, Shape, Variant};
use crate::schema::codec::Gap;

/// A variant or a field that the types have, but an earlier version does not.
#[derive(Clone, Debug)]
pub struct Added {
    /// The variant that has the field, if it is not in a struct.
    variant: Option<String>,
    pub gap: Gap,
}

impl Added {
    /// `owner` has the name of the type, and that of the variant.
    pub fn is(&self, owner: (&str, Option<&str>), name: &str) -> bool {
        (&*self.gap.owner, self.variant.as_deref()) == owner && self.gap.name == name
    }
}

impl Shape {
    /// Returns the members that a path such as `State::Refunded`, `Address::zip` or `Payment::Card::code` names. There may be
    /// several, since a generic type has one name for all its arguments.
    pub(crate) fn members_at(&self, path: &str) -> Vec<Added> {
        let Some((owner, member)) = path.split_once("::") else { return Vec::new() };
        let added = |variant: Option<(usize, &Variant)>, name: &str, position: usize, form: Option<&Form>| {
            let gap = Gap {
                owner: owner.to_owned(),
                variant: variant.map(|(index, _)| index as u32),
                name: name.to_owned(),
                position: position as u32,
                is_field: form.is_some(),
                has_zero: form.is_some_and(has_zero),
                occurrences: None,
            };
            Added { variant: variant.map(|(_, variant)| variant.name.clone()), gap }
        };
        let field = |variant: Option<(usize, &Variant)>, fields: &[Field], name: &str| {
            let position = fields.iter().position(|field| field.name == name)?;
            Some(added(variant, name, position, Some(&fields[position].form)))
        };
        let find = |kind: &Kind| match (kind, member.split_once("::")) {
            (Kind::Struct(fields), _) => field(None, fields, member),
            (Kind::Enum(variants), None) => {
                Some(added(None, member, variants.iter().position(|variant| variant.name == member)?, None))
            }
            (Kind::Enum(variants), Some((variant, name))) => {
                let index = variants.iter().position(|known| known.name == variant)?;
                field(Some((index, &variants[index])), &variants[index].fields, name)
            }
        };
        self.types.iter().filter(|known| known.name == owner).filter_map(|known| find(&known.kind)).collect()
    }

    /// Returns the shape without these members, and without the types that only they contain.
    pub fn without(mut self, added: &[Added]) -> Shape {
        let mut gaps: Vec<&Gap> = added.iter().map(|added| &added.gap).collect();
        // Each removal moves the members after it.
        gaps.sort_by_key(|gap| std::cmp::Reverse((gap.is_field, gap.position)));
        for gap in gaps {
            for known in self.types.iter_mut().filter(|known| known.name == gap.owner) {
                match (&mut known.kind, gap.variant) {
                    (Kind::Struct(fields), None) => remove(fields, gap, |field| &mut field.name),
                    (Kind::Enum(variants), None) => remove(variants, gap, |variant| &mut variant.name),
                    (Kind::Enum(variants), Some(index)) => {
                        if let Some(variant) = variants.get_mut(index as usize) {
                            remove(&mut variant.fields, gap, |field| &mut field.name);
                        }
                    }
                    (Kind::Struct(_), Some(_)) => {}
                }
            }
        }
        self.numbered()
    }
}

/// Removes a member. In a shape of `Mode::Released`, the names after an alias are further back than their members.
fn remove<T>(members: &mut Vec<T>, gap: &Gap, name: fn(&mut T) -> &mut String) {
    let mut names: Vec<String> = members.iter_mut().map(|member| name(member).clone()).collect();
    if let Some(named) = names.iter().position(|known| *known == gap.name).filter(|at| *at >= gap.position as usize) {
        names.remove(named);
        members.remove(gap.position as usize);
        members.iter_mut().zip(names).for_each(|(member, new)| *name(member) = new);
    }
}

/// Whether zero bytes are the `Default` of this form.
fn has_zero(form: &Form) -> bool {
    matches!(form, Form::Leaf(_) | Form::Option(_) | Form::Seq(_) | Form::Map(..))
}
