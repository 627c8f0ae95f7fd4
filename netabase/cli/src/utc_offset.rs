//! Parses an offset from UTC, in an argument or after an imported time.

/// Returns the minutes of an offset from UTC: `Z`, `UTC`, `+01:00`, `-0500` or `+1`.
pub(crate) fn parse_offset(text: &str) -> Result<i32, &'static str> {
    let text = text.trim().to_ascii_lowercase();
    let parse = || {
        let offset = ["z", "utc", "gmt"].iter().find_map(|name| text.strip_prefix(name));
        let (sign, digits) = match offset.unwrap_or(&text).split_at_checked(1) {
            Some(("+", digits)) => (1, digits),
            Some(("-", digits)) => (-1, digits),
            _ => return (offset == Some("") || text == "0").then_some(0),
        };
        let joined = || digits.split_at_checked(2).filter(|_| digits.len() == 4);
        let (hours, minutes) = digits.split_once(':').or_else(joined).unwrap_or((digits, "0"));
        let (hours @ 0..24, minutes @ 0..60) = (number(hours)?, number(minutes)?) else { return None };
        Some(sign * (hours * 60 + minutes) as i32)
    };
    parse().ok_or("write UTC, or an offset such as +01:00")
}

/// Parses digits without a sign.
pub(crate) fn number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}
