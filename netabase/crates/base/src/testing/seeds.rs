//! Lets the environment decide how many seeds a random test runs.

/// Returns how many seeds a test runs that asks for `usual` ones. The environment variable `NETABASE_SEEDS` can give another number,
/// or a share such as `25%`, which is rounded up.
///
/// # Panics
/// If that variable is neither.
#[must_use]
pub fn seed_count(usual: u64) -> u64 {
    let setting = std::env::var("NETABASE_SEEDS").unwrap_or_default();
    apply(&setting, usual)
        .unwrap_or_else(|| panic!("NETABASE_SEEDS is `{setting}`: set a number like `500`, or a share like `25%`"))
}

fn apply(setting: &str, usual: u64) -> Option<u64> {
    match setting.strip_suffix('%') {
        Some(percent) => Some(usual.checked_mul(percent.parse().ok()?)?.div_ceil(100)),
        None if setting.is_empty() => Some(usual),
        None => setting.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::apply;

    #[test]
    fn a_number_replaces_the_count_and_a_share_scales_it() {
        assert_eq!(apply("", 6), Some(6));
        assert_eq!(apply("500", 6), Some(500));
        assert_eq!(apply("1000%", 6), Some(60));
        assert_eq!([1, 4, 5, 100].map(|usual| apply("25%", usual)), [1, 1, 2, 25].map(Some));
        assert_eq!(["many", "%", "-1", "2.5%"].map(|setting| apply(setting, 6)), [None; 4]);
    }
}
