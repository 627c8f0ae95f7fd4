//! A short summary of a program's record types, which nodes and clients exchange and compare when they connect.
//!
//! If two programs support the same version of a record type, its hash must be equal in both. A version that only one
//! of them supports is not a conflict. `first_unsupported` checks whether a program can read what the cluster stores.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::descriptor::{Descriptor, RecordDescriptor, are_same, missing_version_remedy};
use super::ids::RecordId;
use super::{Fingerprint, RecordVtable, codec};

/// In the place of this version, which no record type has, stand the exact hashes that differ from the others, such as
/// `1:0123456789ab 2:…`.
const EXACT: u8 = 0;
/// A node's greeting has the pending versions of a record type under its name with this suffix, each with
/// a hash of its renames.
const PENDING: &str = " (pending)";

/// The versions of each record type, by name, with a short hash of each version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary(BTreeMap<String, BTreeMap<u8, String>>);

impl Summary {
    /// Creates a summary from names, versions and hashes.
    #[cfg(any(test, feature = "testing"))]
    pub fn from_versions(known: &[(&str, u8, &str)]) -> Summary {
        let mut summary = Summary::default();
        for (name, version, hash) in known {
            summary.0.entry((*name).to_owned()).or_default().insert(*version, (*hash).to_owned());
        }
        summary
    }

    pub(super) fn of(descriptor: &Descriptor) -> Summary {
        let record = |record: &RecordDescriptor| {
            let hashes = record.versions.iter().map(|known| (known.version, known.fingerprint.short()));
            let exact = record.versions.iter().filter_map(|known| {
                let exact = known.exact_fingerprint();
                (exact != known.fingerprint).then(|| format!("{}:{}", known.version, exact.short()))
            });
            let exact = Some((EXACT, exact.collect::<Vec<_>>().join(" ")))
                .filter(|_| record.versions.iter().all(|known| known.is_exact));
            (record.name.clone(), hashes.chain(exact).collect())
        };
        Summary(descriptor.records().iter().map(record).collect())
    }

    /// Returns the first version that both support with different hashes: ours and theirs, for the error message.
    pub fn difference(&self, theirs: &Summary) -> Option<(String, String)> {
        self.difference_among(theirs, |_, _| true)
    }

    /// Notes that this version and the later ones were never active, so that a corrected program may replace them.
    pub fn set_pending(&mut self, descriptor: &Descriptor, vtable: &RecordVtable, first: u8) {
        let name = vtable.name;
        // `renamed` gives the same fields as `retired` with `since`, but other values.
        let renames = |version| {
            let former = codec::encode(&descriptor.version(name, version)?.for_tools.former_fields).ok()?;
            Some((version, Fingerprint::of("netabase 2026 former fields 1", &former).short()))
        };
        // Nodes exchange eventually consistent records in pending versions, too. So only the renames of those may differ.
        let entry = if vtable.eventual { format!("{name} renames{PENDING}") } else { format!("{name}{PENDING}") };
        self.0.insert(entry, (first..=u8::MAX).filter_map(renames).collect());
    }

    /// Like [`difference`](Self::difference), without the versions that are pending in both summaries.
    pub fn difference_in_use(&self, theirs: &Summary) -> Option<(String, String)> {
        self.difference_among(theirs, |name, version| {
            !(name.ends_with(PENDING) || (self.is_pending(name, version) && theirs.is_pending(name, version)))
        })
    }

    fn is_pending(&self, name: &str, version: u8) -> bool {
        self.0.get(&format!("{name}{PENDING}")).is_some_and(|pending| pending.keys().any(|first| *first <= version))
    }

    fn difference_among(&self, theirs: &Summary, counts: impl Fn(&str, u8) -> bool) -> Option<(String, String)> {
        self.0.iter().find_map(|(name, ours)| {
            let theirs = theirs.0.get(name)?;
            versions(ours).filter(|version| counts(name, *version)).find_map(|version| {
                let (ours, theirs) = (hashes(ours, version)?, hashes(theirs, version)?);
                let show =
                    |(hash, exact): Hashes<'_>| format!("`{name}` version {version} ({})", exact.unwrap_or(hash));
                (!are_same(ours, theirs)).then(|| (show(ours), show(theirs)))
            })
        })
    }

    /// Returns the first record type that differs in any way: ours and theirs, for the error message.
    pub fn first_difference(&self, theirs: &Summary) -> Option<(String, String)> {
        let show = |name: &str, known: Option<&BTreeMap<u8, String>>| match known {
            None => format!("no `{name}`"),
            Some(known) => {
                let show = |version| Some(format!("{version} ({})", known.get(&version)?));
                let versions: Vec<_> = versions(known).filter_map(show).collect();
                format!("`{name}` version {}", versions.join(", "))
            }
        };
        let both = |name: &String| (show(name, self.0.get(name)), show(name, theirs.0.get(name)));
        let names = self.0.keys().chain(theirs.0.keys());
        let name = names.filter(|name| matches!(both(name), (ours, theirs) if ours != theirs)).min();
        name.map(both).or_else(|| self.difference(theirs))
    }

    /// Returns the first stored version that `theirs` does not support, and the versions that it does support. `stored`
    /// has the oldest and the newest version in which rows may exist.
    pub fn first_unsupported(
        &self,
        theirs: &Summary,
        stored: &BTreeMap<RecordId, (u8, u8)>,
    ) -> Option<(String, String)> {
        self.0.keys().find_map(|name| {
            let (oldest, newest) = stored.get(&RecordId::named(name))?;
            let Some(known) = theirs.0.get(name) else {
                return Some((format!("`{name}` version {newest}"), format!("no `{name}`")));
            };
            let missing = (*oldest..=*newest).find(|version| !known.contains_key(version))?;
            let remedy = missing_version_remedy(versions(known).max().unwrap_or(0), missing);
            let known: Vec<String> = versions(known).map(|version| version.to_string()).collect();
            Some((format!("`{name}` version {missing}; {remedy}"), format!("`{name}` version {}", known.join(", "))))
        })
    }

    /// Returns the newest version of a record type.
    pub fn newest(&self, name: &str) -> Option<u8> {
        versions(self.0.get(name)?).max()
    }

    /// Keeps the record types that `other` has, too.
    pub fn intersection(&self, other: &Summary) -> Summary {
        let common = self.0.iter().filter(|(name, _)| other.0.contains_key(*name));
        Summary(common.map(|(name, versions)| (name.clone(), versions.clone())).collect())
    }

    /// Returns the first record type that `theirs` does not have.
    pub fn first_missing_in(&self, theirs: &Summary) -> Option<&str> {
        self.0.keys().find(|name| !theirs.0.contains_key(*name)).map(String::as_str)
    }
}

fn versions(known: &BTreeMap<u8, String>) -> impl Iterator<Item = u8> + '_ {
    known.keys().copied().filter(|version| *version != EXACT)
}

/// The hash of a version, and its exact one unless the descriptor is a stored one that lacks it.
type Hashes<'s> = (&'s str, Option<&'s str>);

fn hashes(known: &BTreeMap<u8, String>, version: u8) -> Option<Hashes<'_>> {
    let (hash, label) = (known.get(&version)?.as_str(), format!("{version}:"));
    let exact =
        known.get(&EXACT).map(|all| all.split(' ').find_map(|entry| entry.strip_prefix(&label)).unwrap_or(hash));
    Some((hash, exact))
}

#[cfg(test)]
mod tests {
    use super::Summary;

    #[test]
    fn exact_hashes_are_compared_if_both_programs_have_them() {
        let released = Summary::from_versions(&[("sale", 1, "aa")]);
        let [one, other] =
            ["1:bb", "1:cc"].map(|exact| Summary::from_versions(&[("sale", 0, exact), ("sale", 1, "aa")]));
        let later = Summary::from_versions(&[("sale", 0, "1:bb 2:ee"), ("sale", 1, "aa"), ("sale", 2, "dd")]);
        for theirs in [&released, &one, &later] {
            assert_eq!((one.difference(theirs), theirs.difference(&one)), (None, None));
        }
        let shown = ("`sale` version 1 (bb)".to_owned(), "`sale` version 1 (cc)".to_owned());
        assert_eq!(one.difference(&other), Some(shown));
        assert!(one.difference(&Summary::from_versions(&[("sale", 0, ""), ("sale", 1, "aa")])).is_some());
    }
}
