//! Finds out how a hand-written `into` shows each element of a list, by converting the record with that element alone.
//!
//! ```text
//! stored                       [{ cents: 1050 }, { cents: 250, void }]
//! each one alone, converted    [{ cents: 1000 }], []
//! ```

use std::cell::LazyCell;
use std::mem;

use super::Outline;

/// Puts a value into one place of the stored record, converts that to the writer's version and back, and returns what is then in
/// that place. `None` if a conversion fails, or the write has used up its conversions.
pub(super) type Probe<'p> = &'p dyn Fn(Outline) -> Option<Outline>;

/// Turns the probe for a value into that for one of its parts.
pub(super) fn inside(
    probe: Probe<'_>,
    outer: impl FnOnce() -> Outline,
    position: usize,
) -> impl Fn(Outline) -> Option<Outline> {
    // Without the part, so that the probes of a long list do not each copy it.
    let frame = LazyCell::new(move || {
        let mut frame = outer();
        replace_part(&mut frame, position, Outline::Unit);
        frame
    });
    move |part| {
        let mut outer = frame.clone();
        replace_part(&mut outer, position, part)?;
        Some(replace_part(&mut probe(outer)?, position, Outline::Unit).unwrap_or(Outline::Unit))
    }
}

fn replace_part(outer: &mut Outline, position: usize, part: Outline) -> Option<Outline> {
    match outer {
        Outline::Struct(_, fields) => fields.get_mut(position)?.1.replace(part),
        _ => outer.parts_mut().into_iter().nth(position).map(|old| mem::replace(old, part)),
    }
}

/// Returns the forms in which the stored elements are read, each with the position of its element. A hidden one has no form.
/// `None` if a probe fails, or the forms cannot account for the number of elements that were read.
pub(super) fn shown_forms(probe: Probe<'_>, stored: &[Outline], read: usize) -> Option<Vec<(usize, Outline)>> {
    let shown =
        |list| probe(Outline::Seq(list)).map(|it| if let Outline::Seq(forms) = it { forms } else { Vec::new() });

    // For an empty list, `into` may show a placeholder.
    let placeholders = shown(Vec::new()).unwrap_or_default();
    let mut all = Vec::new();
    for (position, element) in stored.iter().enumerate() {
        let forms = shown(vec![element.clone()])?.into_iter();
        let own_forms = forms.filter(|form| form == element || !placeholders.contains(form));
        all.extend(own_forms.map(|form| (position, form)));
    }
    (all.len() + placeholders.len() >= read).then_some(all)
}
