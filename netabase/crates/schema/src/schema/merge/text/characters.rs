//! Contributions count characters, and strings count bytes.

pub(super) fn count(text: &str) -> u64 {
    text.chars().count() as u64
}

/// Returns the first characters, and leaves the rest. There may be fewer than `count`.
pub(super) fn take<'t>(text: &mut &'t str, count: u64) -> &'t str {
    let mut rest = text.chars();
    if let Some(last) = count.checked_sub(1) {
        // Unlike `char_indices`, this skips many bytes at a time.
        rest.nth(usize::try_from(last).unwrap_or(usize::MAX));
    }
    let taken = &text[..text.len() - rest.as_str().len()];
    *text = rest.as_str();
    taken
}
