//! Lists all fields and variants in which two shapes differ.
//!
//! Members are matched by their names. One that is gone is then matched with a new one of the same type: the user has probably
//! renamed it, and any other advice would erase its values.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::{Field, Form, JSON_VALUE, Kind, Shape};

/// A field or a variant.
#[derive(Clone, Debug)]
pub(crate) struct Member<'s> {
    pub(crate) name: &'s str,
    /// As in a struct, such as `age: u8`.
    pub(crate) declaration: String,
    pub(crate) previous: Option<&'s str>,
    contents: Contents<'s>,
}

#[derive(Clone, Copy, Debug)]
enum Contents<'s> {
    Field(&'s Form),
    Variant(&'s [Field]),
}

impl Member<'_> {
    /// Returns `None` for a variant.
    pub(crate) fn form(&self) -> Option<&Form> {
        if let Contents::Field(form) = self.contents { Some(form) } else { None }
    }

    /// A field of a tuple has its position as its name.
    fn is_named(&self) -> bool {
        self.name.parse::<u32>().is_err()
    }
}

#[derive(Debug)]
pub(crate) enum Change<'s> {
    Renamed {
        old: Member<'s>,
        new: Member<'s>,
    },
    Added(Member<'s>),
    Removed(Member<'s>),
    /// The members that both shapes have, in the stored order, with their new names.
    Reordered(Vec<&'s str>),
    /// It has both declarations.
    Retyped {
        old: String,
        new: String,
    },
}

impl Change<'_> {
    /// Returns `true` for `home_town` and `homeTown`, as after a new `rename_all`.
    pub(crate) fn is_respelling(&self) -> bool {
        matches!(self, Change::Renamed { old, new } if letters(old.name) == letters(new.name))
    }
}

/// How the type of one field of the record differs from the stored one.
pub(crate) struct FieldComparison<'s> {
    /// Whether the types are equal outside of their structs and enums.
    pub(crate) is_same_outside: bool,
    pub(crate) nested: Vec<Change<'s>>,
    /// The newtypes that were compared as their fields.
    pub(crate) newtypes: Vec<&'s str>,
}

/// A change in one struct, enum or variant.
#[derive(Debug)]
pub(crate) struct Difference<'s> {
    /// `Address`, or `Payment::Card`.
    pub(crate) owner: String,
    /// The fields that lead to the owner. Empty for the record itself.
    pub(crate) path: Vec<&'s str>,
    pub(crate) change: Change<'s>,
}

impl Difference<'_> {
    /// Describes the new shape and the stored one, such as "with `age: u8` in `Account`".
    pub(crate) fn sides(&self) -> [String; 2] {
        let with = |declaration: &str| format!("with `{declaration}`");
        let without = |member: &Member<'_>| format!("without `{}`", member.name);
        let sides = match &self.change {
            Change::Renamed { old, new } => [with(&new.declaration), with(&old.declaration)],
            Change::Retyped { old, new } => [with(new), with(old)],
            Change::Added(new) => [with(&new.declaration), without(new)],
            Change::Removed(old) => [without(old), with(&old.declaration)],
            Change::Reordered(names) => ["with another order".to_owned(), with(&names.join(", "))],
        };
        let path = if self.path.is_empty() { String::new() } else { format!(" at `{}`", self.path.join(".")) };
        sides.map(|side| format!("{side} in `{}`{path}", self.owner))
    }
}

impl Shape {
    pub(crate) fn differences<'s>(&'s self, stored: &'s Shape) -> Vec<Difference<'s>> {
        let mut comparison = Comparison::new(self, stored);
        comparison.forms(&self.root, &stored.root);
        comparison.found
    }

    /// Also finds the changes of a type that an earlier field has, too. `differences` lists those only once.
    pub(crate) fn compare_field<'s>(
        &'s self,
        form: &'s Form,
        stored: &'s Shape,
        stored_form: &'s Form,
        may_unwrap: &dyn Fn(&str) -> bool,
    ) -> FieldComparison<'s> {
        let mut comparison = Comparison::new(self, stored);
        comparison.unwrappable = self.types.iter().map(|known| &*known.name).filter(|name| may_unwrap(name)).collect();
        let is_same_outside = comparison.forms(form, stored_form);
        let nested = comparison.found.into_iter().map(|difference| difference.change).collect();
        FieldComparison { is_same_outside, nested, newtypes: comparison.unwrapped }
    }

    /// Returns the name and the field of a struct such as `Email(String)`.
    fn newtype(&self, form: &Form) -> Option<(&str, &Form)> {
        let Form::Type(id) = form else { return None };
        let known = self.types.get(*id as usize)?;
        match &known.kind {
            Kind::Struct(fields) if fields.len() == 1 && fields[0].name == "0" => Some((&known.name, &fields[0].form)),
            _ => None,
        }
    }

    fn members<'s>(&self, kind: &'s Kind) -> Vec<Member<'s>> {
        match kind {
            Kind::Struct(fields) => self.field_members(fields),
            Kind::Enum(variants) => self.listed(variants.iter().map(|it| (&*it.name, Contents::Variant(&it.fields)))),
        }
    }

    fn field_members<'s>(&self, fields: &'s [Field]) -> Vec<Member<'s>> {
        self.listed(fields.iter().map(|field| (&*field.name, Contents::Field(&field.form))))
    }

    fn listed<'s>(&self, members: impl Iterator<Item = (&'s str, Contents<'s>)>) -> Vec<Member<'s>> {
        let mut previous = None;
        let member = |(name, contents)| {
            let declaration = match contents {
                Contents::Field(form) => format!("{name}: {}", self.shown(form)),
                Contents::Variant(_) => String::from(name),
            };
            Member { name, declaration, previous: previous.replace(name), contents }
        };
        members.map(member).collect()
    }

    fn shown(&self, form: &Form) -> String {
        self.rust_type(form, "")
    }

    /// Writes a form as a Rust type that has it, with a prefix such as `v1::` before each struct and enum.
    pub(crate) fn rust_type(&self, form: &Form, prefix: &str) -> String {
        let inner = Vec::from_iter(form.children().into_iter().map(|child| self.rust_type(child, prefix))).join(", ");
        match form {
            Form::Leaf(name) => rust_leaf(name).to_owned(),
            Form::Option(_) => format!("Option<{inner}>"),
            Form::Seq(_) => format!("Vec<{inner}>"),
            Form::Map(..) => format!("BTreeMap<{inner}>"),
            Form::Array(length, _) => format!("[{inner}; {length}]"),
            Form::Tuple(_) | Form::OneOf(_) => format!("({inner})"),
            Form::Type(id) => prefix.to_owned() + self.types.get(*id as usize).map_or("_", |known| &known.name),
            Form::Unseen => "_".to_owned(),
        }
    }
}

/// Takes serde's name of a primitive, or the name of a meaning.
fn rust_leaf(leaf: &str) -> &str {
    match leaf {
        "string" | "text" => "String",
        "unit" => "()",
        JSON_VALUE => "serde_json::Value",
        "Date" => "NaiveDate",
        "LocalTime" => "NaiveDateTime",
        "Instant" => "DateTime<Utc>",
        other => other,
    }
}

struct Comparison<'s> {
    new: &'s Shape,
    old: &'s Shape,
    /// The pairs of types that were compared.
    visited: BTreeSet<(u32, u32)>,
    path: Vec<&'s str>,
    found: Vec<Difference<'s>>,
    /// The types that count as their only field where the old shape has no newtype.
    unwrappable: BTreeSet<&'s str>,
    unwrapped: Vec<&'s str>,
}

impl<'s> Comparison<'s> {
    fn new(new: &'s Shape, old: &'s Shape) -> Self {
        Comparison {
            new,
            old,
            visited: BTreeSet::new(),
            path: Vec::new(),
            found: Vec::new(),
            unwrappable: BTreeSet::new(),
            unwrapped: Vec::new(),
        }
    }

    /// Returns whether the forms are equal outside of their structs and enums, and notes the differences inside of those.
    fn forms(&mut self, new: &'s Form, old: &'s Form) -> bool {
        if let Some((name, inner)) = self.new.newtype(new)
            && self.unwrappable.contains(name)
            && self.old.newtype(old).is_none()
            // A newtype of itself would never end.
            && self.new.newtype(inner).is_none()
        {
            self.unwrapped.push(name);
            return self.forms(inner, old);
        }

        match (new, old) {
            (Form::Type(new), Form::Type(old)) => self.types(*new, *old),
            (Form::Leaf(new), Form::Leaf(old)) => new == old,
            (Form::Array(new, _), Form::Array(old, _)) if new != old => false,
            _ => {
                std::mem::discriminant(new) == std::mem::discriminant(old)
                    && new.children().len() == old.children().len()
                    && new.children().into_iter().zip(old.children()).all(|(new, old)| self.forms(new, old))
            }
        }
    }

    fn types(&mut self, new_id: u32, old_id: u32) -> bool {
        let Some((new, old)) = self.new.types.get(new_id as usize).zip(self.old.types.get(old_id as usize)) else {
            return false;
        };
        let is_same_kind = std::mem::discriminant(&new.kind) == std::mem::discriminant(&old.kind);
        if is_same_kind && self.visited.insert((new_id, old_id)) {
            self.members(&new.name, &self.new.members(&new.kind), &self.old.members(&old.kind));
        }
        is_same_kind
    }

    fn members(&mut self, owner: &str, new: &[Member<'s>], old: &[Member<'s>]) {
        if !new.iter().chain(old).all(Member::is_named)
            && !new.iter().map(|it| it.name).eq(old.iter().map(|it| it.name))
        {
            let all = |members: &[Member<'_>]| Vec::from_iter(members.iter().map(|it| &*it.declaration)).join(", ");
            return self.note(owner, Change::Retyped { old: all(old), new: all(new) });
        }

        // Similar names must not cross two renames, as from `name, family` to `given, surname`.
        let [by_name, by_place] = [true, false].map(|trusts_names| self.successors(new, old, trusts_names));
        let is_in_order = |successors: &[Option<usize>]| successors.iter().flatten().is_sorted();
        let successors =
            if !is_in_order(&by_name) && is_in_order(&by_place) && new.len() >= old.len() { by_place } else { by_name };
        for (old, successor) in old.iter().zip(&successors) {
            match successor {
                Some(position) => self.pair(owner, &new[*position], old),
                None => self.note(owner, Change::Removed(old.clone())),
            }
        }
        for position in (0..new.len()).filter(|position| !successors.contains(&Some(*position))) {
            self.note(owner, Change::Added(new[position].clone()));
        }
        if !is_in_order(&successors) {
            self.note(owner, Change::Reordered(successors.iter().flatten().map(|at| new[*at].name).collect()));
        }
    }

    /// Returns the new position of each old member.
    fn successors(&self, new: &[Member<'s>], old: &[Member<'s>], trusts_names: bool) -> Vec<Option<usize>> {
        let mut successors = Vec::from_iter(old.iter().map(|old| new.iter().position(|new| new.name == old.name)));

        let mut candidates = Vec::new();
        for from in (0..old.len()).filter(|from| successors[*from].is_none()) {
            let before = successors[..from].iter().flatten().next_back();
            let after = successors[from..].iter().flatten().next();
            for to in (0..new.len()).filter(|to| self.have_same_type(&new[*to], &old[from])) {
                let keeps_place = before.is_none_or(|before| *before < to) && after.is_none_or(|after| to < *after);
                candidates.push((
                    Reverse((trusts_names && are_similar(new[to].name, old[from].name), keeps_place)),
                    from,
                    to,
                ));
            }
        }

        candidates.sort_unstable();
        for (_, from, to) in candidates {
            if successors[from].is_none() && !successors.contains(&Some(to)) {
                successors[from] = Some(to);
            }
        }
        successors
    }

    fn have_same_type(&self, new: &Member<'s>, old: &Member<'s>) -> bool {
        let types = |shape: &Shape, member: &Member<'_>| match member.contents {
            Contents::Field(form) => vec![shape.shown(form)],
            Contents::Variant(fields) => fields.iter().map(|field| shape.shown(&field.form)).collect(),
        };
        // The type may have a new name, too.
        let mut inner = Comparison { visited: self.visited.clone(), ..Comparison::new(self.new, self.old) };
        types(self.new, new) == types(self.old, old)
            || matches!((new.contents, old.contents), (Contents::Field(new), Contents::Field(old))
                if inner.forms(new, old) && inner.found.is_empty())
    }

    fn pair(&mut self, owner: &str, new: &Member<'s>, old: &Member<'s>) {
        if new.name != old.name {
            self.note(owner, Change::Renamed { old: old.clone(), new: new.clone() });
        }

        self.path.push(new.name);
        let has_same_type = match (new.contents, old.contents) {
            (Contents::Field(new), Contents::Field(old)) => self.forms(new, old),
            (Contents::Variant(fields), Contents::Variant(before)) => {
                let owner = format!("{owner}::{}", old.name);
                self.members(&owner, &self.new.field_members(fields), &self.old.field_members(before));
                true
            }
            _ => false,
        };
        self.path.pop();

        if !has_same_type {
            self.note(owner, Change::Retyped { old: old.declaration.clone(), new: new.declaration.clone() });
        }
    }

    fn note(&mut self, owner: &str, change: Change<'s>) {
        self.found.push(Difference { owner: owner.to_owned(), path: self.path.clone(), change });
    }
}

/// Returns `true` for `name` and `fullName`, and for `home_town` and `homeTown`.
fn are_similar(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(letters);
    one.contains(&other) || other.contains(&one)
}

fn letters(name: &str) -> String {
    name.to_lowercase().replace(['_', '-'], "")
}
