//! What a text stands for, as far as tools must know it. A trace in `Mode::Described` gives such a leaf the name of its meaning.

use super::Form;

/// A leaf of text that is known to have none of the meanings.
const PLAIN: &str = "text";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    Uuid,
    Decimal,
    Date,
    /// A date and a time without a zone.
    LocalTime,
    Instant,
    Address(AddressType),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressType {
    Ip,
    Ipv4,
    Ipv6,
    Socket,
    SocketV4,
    SocketV6,
}

/// Descriptors store these names: add some, but do not change any.
const NAMES: [(&str, Meaning); 11] = [
    ("Uuid", Meaning::Uuid),
    ("Decimal", Meaning::Decimal),
    ("Date", Meaning::Date),
    ("LocalTime", Meaning::LocalTime),
    ("Instant", Meaning::Instant),
    ("IpAddr", Meaning::Address(AddressType::Ip)),
    ("Ipv4Addr", Meaning::Address(AddressType::Ipv4)),
    ("Ipv6Addr", Meaning::Address(AddressType::Ipv6)),
    ("SocketAddr", Meaning::Address(AddressType::Socket)),
    ("SocketAddrV4", Meaning::Address(AddressType::SocketV4)),
    ("SocketAddrV6", Meaning::Address(AddressType::SocketV6)),
];

/// The first samples in `Mode::Described`, each with the name for a leaf that accepts no earlier one. A type is only a date if it
/// refuses the impossible ones: a phone number may look like `2000-01-01`, too.
pub(super) const SAMPLES: [(&str, &str); 7] = [
    ("a", PLAIN),
    ("2000-13-45T00:00:00Z", PLAIN),
    ("2000-13-45T00:00:00", PLAIN),
    ("2000-13-45", PLAIN),
    ("2000-01-01T00:00:00Z", "Instant"),
    ("2000-01-01T00:00:00", "LocalTime"),
    ("2000-01-01", "Date"),
];

impl Meaning {
    pub(crate) fn of(form: &Form) -> Option<Meaning> {
        let Form::Leaf(leaf) = form else { return None };
        NAMES.iter().find(|(name, _)| name == leaf).map(|(_, meaning)| *meaning)
    }
}

/// Returns the name for a leaf whose visitor makes this Rust type. `None` if the samples must decide.
pub(super) fn leaf_of_type(rust_type: &str) -> Option<&str> {
    // Some visitors for an `Option` read the text themselves.
    let path = rust_type.trim_start_matches("core::option::Option<").trim_end_matches('>');
    let (module, name) = path.rsplit_once("::")?;
    let library = module.split("::").next()?;
    match (library, name) {
        ("uuid", "Uuid") => Some(name),
        ("rust_decimal", "Decimal") | ("bigdecimal", "BigDecimal") => Some("Decimal"),
        ("core", _) if module.starts_with("core::net") => Some(name),
        // These two also accept a date with a time, and drop one of the parts.
        ("jiff", "Date") => Some(name),
        ("jiff", "Time") => Some(PLAIN),
        _ => None,
    }
}

/// Names the text at the end of these steps, or in an `Option` there, after the sample that its type has accepted.
pub(super) fn name_by_sample(form: &mut Form, steps: &[u32], sample: usize) {
    match (steps.split_first(), form) {
        (Some((step, rest)), form) => {
            if let Some(child) = form.children_mut().into_iter().nth(*step as usize) {
                name_by_sample(child, rest, sample);
            }
        }
        (None, Form::Option(some)) => name_by_sample(some, steps, sample),
        (None, Form::Leaf(leaf)) if leaf == "string" => {
            SAMPLES.get(sample).map_or(PLAIN, |(_, name)| name).clone_into(leaf);
        }
        _ => {}
    }
}
