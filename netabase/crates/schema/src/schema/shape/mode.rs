//! How a type is traced, and how a pass ends early.

use std::fmt;

/// How a type is traced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// For bincode, as the releases up to ad177f5b do it: aliases count as members, and a field that rejects every sample
    /// hides the later ones. Their programs and directories know a version by this shape, so it must never change.
    Released,
    /// For bincode. A value that needs JSON hides the rest of its tuple. The exact fingerprint covers this shape.
    #[default]
    Bincode,
    /// For bincode with embedded JSON, where such a value hides nothing.
    Embedding,
    /// For serde_json. The fields of the record at these positions are merged, and stay in bincode.
    Json(&'static [usize]),
    /// For serde_json, with the [meanings](super::meaning) of texts as the names of their leaves. No version has this shape.
    Described,
}

impl Mode {
    pub(crate) fn is_human_readable(self) -> bool {
        matches!(self, Mode::Json(_) | Mode::Described)
    }
}

/// Aborts a pass. The reason is in `TypeWalk::signal`.
#[derive(Debug, Default, thiserror::Error)]
#[error("the pass was aborted")]
pub(crate) struct PassAborted {
    /// The own name of a field that the visitor has got twice.
    pub(super) repeated_field: Option<&'static str>,
    pub(super) missing_field: Option<&'static str>,
    /// The variants that the visitor has expected instead of the offered one.
    pub(super) variants: &'static [&'static str],
}

impl serde::de::Error for PassAborted {
    fn custom<T: fmt::Display>(_: T) -> Self {
        PassAborted::default()
    }

    fn duplicate_field(field: &'static str) -> Self {
        PassAborted { repeated_field: Some(field), ..PassAborted::default() }
    }

    fn missing_field(field: &'static str) -> Self {
        PassAborted { missing_field: Some(field), ..PassAborted::default() }
    }

    fn unknown_variant(_: &str, variants: &'static [&'static str]) -> Self {
        PassAborted { variants, ..PassAborted::default() }
    }
}
