//! Varies a made-up value, to find out on which of its parts a function of the user depends.

use super::{Outline, WrittenVariant};
use crate::schema::shape::{Kind, Shape};

/// Returns the whole value with other values in one of its parts.
pub(super) fn varied_in(shape: &'static Shape, whole: &Outline, position: usize) -> impl Iterator<Item = Outline> {
    other_values(shape, whole.parts()[position].1)
        .into_iter()
        .filter_map(move |part| whole.with_nested_part(&[position], part))
}

/// The large numbers differ from the sample in a coarser unit, too.
fn other_values(shape: &'static Shape, sample: &Outline) -> Vec<Outline> {
    let mut values = match sample {
        Outline::Bool(value) => vec![Outline::Bool(!value)],
        Outline::U8(_) => [0, 100].map(Outline::U8).into(),
        Outline::I8(_) => [0, 100].map(Outline::I8).into(),
        Outline::U16(_) => [0, 10_000].map(Outline::U16).into(),
        Outline::I16(_) => [0, 10_000].map(Outline::I16).into(),
        Outline::U32(_) => [0, 1 << 24].map(Outline::U32).into(),
        Outline::I32(_) => [0, 1 << 24].map(Outline::I32).into(),
        Outline::U64(_) => [0, 1 << 30].map(Outline::U64).into(),
        Outline::I64(_) => [0, 1 << 30].map(Outline::I64).into(),
        Outline::U128(_) => [0, 1 << 30].map(Outline::U128).into(),
        Outline::I128(_) => [0, 1 << 30].map(Outline::I128).into(),
        Outline::F32(_) => vec![Outline::F32(1e6_f32.to_bits())],
        Outline::F64(_) => vec![Outline::F64(1e6_f64.to_bits())],
        Outline::Char(_) => vec![Outline::Char('3')],
        // A date or a UUID stays valid with another first digit.
        Outline::Text(text) => vec![Outline::Text(['3'].into_iter().chain(text.chars().skip(1)).collect())],
        Outline::Bytes(bytes) => vec![Outline::Bytes(bytes.iter().map(|byte| !byte).collect())],
        Outline::Option(_) => vec![Outline::Option(None)],
        Outline::Seq(_) => vec![Outline::Seq(Vec::new())],
        Outline::Variant(variant) => unit_variants(shape, variant.owner),
        _ => Vec::new(),
    };
    values.extend((0..sample.parts().len()).flat_map(|position| varied_in(shape, sample, position)));
    values
}

fn unit_variants(shape: &'static Shape, owner: &'static str) -> Vec<Outline> {
    let Some(Kind::Enum(variants)) = shape.types.iter().find(|it| it.name == owner).map(|it| &it.kind) else {
        return Vec::new();
    };
    let units = variants.iter().zip(0..).filter(|(variant, _)| variant.fields.is_empty());
    let written = units.map(|(variant, index)| WrittenVariant { owner, name: &variant.name, index, fields: None });
    written.map(|variant| Outline::Variant(Box::new(variant))).collect()
}
