//! Sends only what has changed in the vectors of a device. Each start of a node adds a writer to them, for good.
//!
//! ```text
//! request: for each scope, the changes from the vector of its last request, and the hash of that one
//! answer:  the changes from the vector of this request
//! ```
//! Invariant: only the messages are shorter. If the member lacks a vector, the device sends all whole.

use std::collections::BTreeMap;

use libp2p::PeerId;

use super::ScopeId;
use super::message::{Answer, Request};
use crate::batch_size::batch_size;
use crate::eventual::row::Vector;
use crate::memory::{Memory, Part, Share};

/// Shorter vectors cost less than their hashes and changes.
const WRITERS_MIN: usize = 4;
/// The approximate memory for a writer in a vector.
const WRITER_BYTES: usize = 32;
/// A vector itself counts as this many writers.
const VECTOR_WEIGHT: usize = 8;

pub(super) type Base = [u8; 8];

fn base_of(vector: &Vector) -> Base {
    super::hash(b"base", &vector.hash())
}

fn vectors_of(request: &mut Request) -> Vec<(ScopeId, &mut Vector)> {
    match request {
        Request::Fetch { scopes, .. } => scopes.iter_mut().map(|it| (ScopeId::of(&it.scope), &mut it.above)).collect(),
        Request::Upload(uploads) => uploads.iter_mut().map(|(it, _)| (ScopeId::of(&it.scope), &mut it.above)).collect(),
        _ => Vec::new(),
    }
}

/// Replaces the vector of each answer. `convert` gets the whole one of its request first.
pub(super) fn convert_answers(answers: &mut [Answer], asked: &[Vector], convert: fn(&Vector, &Vector) -> Vector) {
    for (answer, asked) in answers.iter_mut().zip(asked) {
        let vector = match answer {
            Answer::Page { page, .. } => &mut page.covered,
            Answer::Decided(decided, _) => &mut decided.vector,
            _ => continue,
        };
        *vector = convert(asked, vector);
    }
}

/// The last vector of each scope, on a device.
#[derive(Default)]
pub(super) struct SentVectors(BTreeMap<ScopeId, Vector>);

impl SentVectors {
    /// Returns the bases and the whole vectors. `None` if the request is short already.
    pub(super) fn shorten(&mut self, request: &mut Request) -> Option<(Vec<Base>, Vec<Vector>)> {
        let vectors = vectors_of(request);
        let writers: usize = vectors.iter().map(|(_, vector)| vector.iter().count()).sum();
        let shorten = |(scope, vector): (ScopeId, &mut Vector)| {
            let last = self.0.insert(scope, vector.clone()).unwrap_or_default();
            (base_of(&last), std::mem::replace(vector, last.changes_to(vector)))
        };
        (writers >= batch_size(WRITERS_MIN) * vectors.len()).then(|| vectors.into_iter().map(shorten).unzip())
    }
}

/// The last vector of each device and scope, on a member.
#[derive(Debug)]
pub(super) struct KeptVectors {
    vectors: BTreeMap<(PeerId, ScopeId), Vector>,
    /// Above it, a member forgets all vectors.
    share: Share,
}

impl KeptVectors {
    pub(super) fn new(memory: &Memory) -> Self {
        KeptVectors { vectors: BTreeMap::new(), share: memory.share(Part::Sync) }
    }

    /// Gives a request its whole vectors, and returns them. `None` if this member lacks a base.
    pub(super) fn restore(&mut self, device: PeerId, request: &mut Request, bases: &[Base]) -> Option<Vec<Vector>> {
        let bytes_of = |vector: &Vector| (VECTOR_WEIGHT + vector.iter().count()) * WRITER_BYTES;
        let vectors = Some(vectors_of(request)).filter(|vectors| vectors.len() == bases.len())?;
        let mut whole = Vec::new();
        for ((scope, vector), base) in vectors.into_iter().zip(bases) {
            // Removing it keeps a request from multiplying one large vector.
            let last = self.vectors.remove(&(device, scope)).inspect(|last| self.share.subtract(bytes_of(last)));
            *vector =
                last.into_iter().chain([Vector::default()]).find(|last| base_of(last) == *base)?.with_changes(vector);
            whole.push((scope, vector.clone()));
        }

        for (scope, vector) in &whole {
            self.share.add(bytes_of(vector));
            self.vectors.insert((device, *scope), vector.clone());
        }
        if self.share.is_exceeded() {
            *self = KeptVectors::new(self.share.memory());
        }
        Some(whole.into_iter().map(|(_, vector)| vector).collect())
    }
}
