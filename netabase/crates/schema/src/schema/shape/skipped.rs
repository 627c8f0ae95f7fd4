//! Finds `skip_serializing_if` in the types that a record contains, whose attributes the derive cannot see.
//!
//! bincode stores no field names, so it cannot read a value with a skipped field. Fields are usually skipped if they are `None`,
//! empty or zero. So for each struct and variant, this module builds a record that contains it with such values.
//!
//! The releases up to ad177f5b refuse exactly the types that these probes find, so none of them is stored in bincode. More
//! probes would find types that are, and must not be added.

use super::{Form, Kind, Mode, Shape, sample};
use crate::schema::codec;

/// The encoded fields of a record.
type Probe = Vec<u8>;

impl Shape {
    /// Whether a value is written without a field. `rewrite` decodes a value, and encodes it again.
    pub(crate) fn skips_fields(&self, rewrite: &dyn Fn(&[u8]) -> Option<Vec<u8>>) -> bool {
        // Some types accept only certain texts, such as dates.
        let texts = (0..sample::RELEASED_SAMPLES).map(|attempt| sample::text(attempt, Mode::Released));
        let mut probes = texts.flat_map(|text| Prober::new(self, text).probes(&self.root));
        let skips = |probe: Probe| {
            rewrite(&probe).is_some_and(|written| written.len() < probe.len() && rewrite(&written).is_none())
        };
        // The derive has checked the fields of the record itself.
        self.types.len() > 1 && probes.any(skips)
    }
}

struct Prober<'s> {
    shape: &'s Shape,
    /// The value of all strings.
    text: &'static str,
    /// The smallest value of each type.
    smallest: Vec<Option<Vec<u8>>>,
    is_probed: Vec<bool>,
}

impl<'s> Prober<'s> {
    fn new(shape: &'s Shape, text: &'static str) -> Self {
        let types = shape.types.len();
        let mut prober = Prober { shape, text, smallest: vec![None; types], is_probed: vec![false; types] };
        // Types can be recursive, so each one gets its value after those that it needs.
        while let Some((id, value)) = (0..types).rev().filter(|id| prober.smallest[*id].is_none()).find_map(|id| {
            let with_tag =
                |(tag, forms): (Vec<u8>, Vec<&Form>)| Some((id, [tag, prober.smallest_of_all(&forms)?].concat()));
            alternatives(&shape.types[id].kind).into_iter().find_map(with_tag)
        }) {
            prober.smallest[id] = Some(value);
        }
        prober
    }

    fn smallest_of(&self, form: &Form) -> Option<Vec<u8>> {
        match form {
            Form::Leaf(name) => match name.as_str() {
                "unit" => Some(Vec::new()),
                "f32" => Some(vec![0; 4]),
                "f64" => Some(vec![0; 8]),
                "string" => codec::encode(&self.text).ok(),
                "bytes" => codec::encode(&sample::bytes(0)).ok(),
                _ => Some(vec![0]),
            },
            Form::Option(_) | Form::Seq(_) | Form::Map(..) => Some(vec![0]),
            Form::Array(length, element) => Some(self.smallest_of(element)?.repeat(usize::try_from(*length).ok()?)),
            Form::Tuple(_) => self.smallest_of_all(&form.children()),
            Form::Type(id) => self.smallest[*id as usize].clone(),
            Form::OneOf(_) | Form::Unseen => None,
        }
    }

    fn smallest_of_all(&self, forms: &[&Form]) -> Option<Vec<u8>> {
        let mut all = Vec::new();
        for form in forms {
            all.append(&mut self.smallest_of(form)?);
        }
        Some(all)
    }

    /// Returns a value of this form for each struct and variant in it that has no probe yet.
    fn probes(&mut self, form: &Form) -> Vec<Probe> {
        match form {
            // `Some`, or one element.
            Form::Option(_) | Form::Seq(_) | Form::Map(..) => self.probes_of_parts(&[1], &form.children()),
            Form::Tuple(_) => self.probes_of_parts(&[], &form.children()),
            Form::Array(length, element) => self.probes_of_parts(&[], &vec![&**element; *length as usize]),
            Form::Type(id) if !std::mem::replace(&mut self.is_probed[*id as usize], true) => {
                let (shape, mut probes) = (&self.shape.types[*id as usize], Vec::new());
                for (tag, forms) in alternatives(&shape.kind) {
                    probes.extend(self.smallest_of_all(&forms).map(|value| [&tag[..], &value].concat()));
                    probes.append(&mut self.probes_of_parts(&tag, &forms));
                }
                probes
            }
            _ => Vec::new(),
        }
    }

    /// Returns the probes of each part, between the smallest values of the other parts.
    fn probes_of_parts(&mut self, tag: &[u8], parts: &[&Form]) -> Vec<Probe> {
        let mut probes = Vec::new();
        for (at, part) in parts.iter().enumerate() {
            for value in self.probes(part) {
                if let Some((before, after)) =
                    self.smallest_of_all(&parts[..at]).zip(self.smallest_of_all(&parts[at + 1..]))
                {
                    probes.push([tag, &before, &value, &after].concat());
                }
            }
        }
        probes
    }
}

/// Returns the encoded number and the fields of each variant. A struct has one alternative without a number.
fn alternatives(kind: &Kind) -> Vec<(Vec<u8>, Vec<&Form>)> {
    let Kind::Enum(variants) = kind else { return vec![(Vec::new(), kind.forms())] };
    let mut alternatives = Vec::new();
    for (number, variant) in (0_u32..).zip(variants) {
        let forms = variant.fields.iter().map(|field| &field.form).collect();
        alternatives.push((codec::encode(&number).unwrap_or_default(), forms));
    }
    alternatives
}
