//! Names the field in which two shapes differ, and the attribute that declares the change, for error messages.

use super::{Field, Form, Kind, Shape, TypeShape};

/// A field or a variant: its name, and its type as text.
type Member<'s> = (&'s str, String);

impl Shape {
    /// Describes this shape at the first place where the other one differs, such as "with `age: u8` in `Account`".
    pub fn difference(&self, other: &Shape) -> Option<String> {
        let (id, ours, theirs) = self.first_other_type(other)?;
        let (our_members, their_members) = (members(&ours.kind), members(&theirs.kind));
        let at = first_other(&our_members, &their_members)?;
        let is_only_ours = our_members.get(at).is_some_and(|(name, _)| !has(&their_members, name));
        let member = match their_members.get(at) {
            Some((name, _)) if !is_only_ours && !has(&our_members, name) => format!("without `{name}`"),
            _ => format!("with `{}{}`", our_members.get(at)?.0, our_members.get(at)?.1),
        };
        let path = self.path_to(&|form| *form == Form::Type(id)).filter(|path| !path.is_empty());
        let path = path.map(|path| format!(" at `{}`", path.join("."))).unwrap_or_default();
        Some(format!("{member} in `{}`{path}", ours.name))
    }

    /// Says how a program with this shape declares its first change from `stored`, as version `next`. `None` if no attribute
    /// can.
    pub(crate) fn remedy(&self, stored: &Shape, next: u8) -> Option<String> {
        let (id, ours, theirs) = self.first_other_type(stored)?;
        let (mut our_members, mut their_members, mut owner) =
            (members(&ours.kind), members(&theirs.kind), ours.name.clone());
        let mut at = first_other(&our_members, &their_members)?;
        if let (Kind::Enum(variants), Kind::Enum(before)) = (&ours.kind, &theirs.kind)
            && let Some((variant, before)) = variants.get(at).zip(before.get(at)).filter(|(a, b)| a.name == b.name)
        {
            (our_members, their_members, owner) =
                (fields(&variant.fields), fields(&before.fields), format!("{owner}::{}", variant.name));
            at = first_other(&our_members, &their_members)?;
        }
        let is_named = |(name, _): &&Member<'_>| name.parse::<u32>().is_err();
        let new = our_members.get(at).filter(is_named).filter(|(name, _)| !has(&their_members, name));
        let old = their_members.get(at).filter(is_named).filter(|(name, _)| !has(&our_members, name));
        Some(match (new, old, self.root == Form::Type(id)) {
            (Some((new, form)), Some((old, before)), true) if form == before => {
                format!("if `{old}` was renamed, add `#[netabase(renamed({next}, from = \"{old}\"))]` to `{new}`")
            }
            (Some((new, form)), Some((old, before)), false) if form == before => {
                format!("if `{old}` was renamed, add `#[serde(rename = \"{old}\")]` to `{new}`")
            }
            (_, Some((old, _)), true) => format!("keep `{old}`, with `#[netabase(retired = {next})] #[serde(skip)]`"),
            (Some((new, _)), None, true) => format!("add `#[netabase(since = {next})]` to `{new}`"),
            (Some((new, _)), None, false) => {
                format!("add `#[netabase(since({next}, \"{owner}::{new}\"))]` to the record")
            }
            _ => return None,
        })
    }

    /// Both shapes number their types alike, up to the first one that differs.
    fn first_other_type<'s>(&'s self, other: &'s Shape) -> Option<(u32, &'s TypeShape, &'s TypeShape)> {
        let mut pairs = (0..).zip(self.types.iter().zip(&other.types)).map(|(id, (ours, theirs))| (id, ours, theirs));
        pairs.find(|(_, ours, theirs)| members(&ours.kind) != members(&theirs.kind))
    }
}

fn first_other(our_members: &[Member<'_>], their_members: &[Member<'_>]) -> Option<usize> {
    (0..our_members.len().max(their_members.len())).find(|at| our_members.get(*at) != their_members.get(*at))
}

fn has(members: &[Member<'_>], name: &str) -> bool {
    members.iter().any(|(known, _)| *known == name)
}

fn members(kind: &Kind) -> Vec<Member<'_>> {
    let listed = |all: &[Field]| fields(all).iter().map(|(name, form)| format!(" {name}{form}")).collect();
    match kind {
        Kind::Struct(all) => fields(all),
        Kind::Enum(variants) => variants.iter().map(|variant| (&*variant.name, listed(&variant.fields))).collect(),
    }
}

fn fields(fields: &[Field]) -> Vec<Member<'_>> {
    fields.iter().map(|field| (&*field.name, format!(": {}", shown(&field.form)))).collect()
}

fn shown(form: &Form) -> String {
    let inner = form.children().into_iter().map(shown).collect::<Vec<_>>().join(", ");
    match form {
        Form::Leaf(name) => name.clone(),
        Form::Option(_) => format!("Option<{inner}>"),
        Form::Seq(_) => format!("Vec<{inner}>"),
        Form::Map(..) => format!("Map<{inner}>"),
        Form::Array(length, _) => format!("[{inner}; {length}]"),
        Form::Tuple(_) | Form::OneOf(_) => format!("({inner})"),
        // The name of a type may change. Its fields are compared separately.
        Form::Type(_) | Form::Unseen => "_".to_owned(),
    }
}
