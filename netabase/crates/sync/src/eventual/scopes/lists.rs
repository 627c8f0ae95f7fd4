//! The scopes that a device compares. A request has only the changes to this list, so a write costs the same with any number
//! of scopes.

use std::collections::BTreeMap;
use std::time::Duration;

use libp2p::PeerId;

use super::ScopeId;
use super::device::{SCOPE_BYTES_MAX, SCOPES_MAX};
use super::message::{Known, ListChanges, Standing};
use crate::collections::HashMap;
use crate::memory::{Memory, Part, Share};
use crate::schema::codec;
use crate::tasks::time::Instant;

/// For how long a member keeps a list after its last use, at least. A connected device uses it more often.
const KEPT_TIME: Duration = Duration::from_secs(30);
/// The approximate memory of an entry, without its scope.
const ENTRY_BYTES: usize = 128;

pub(super) type List = BTreeMap<ScopeId, Known>;

impl ListChanges {
    /// Returns the changes from one list, or from none, to the next one.
    pub(super) fn between(before: Option<&List>, after: &List) -> Self {
        let changed = after.iter().filter(|(id, known)| before.and_then(|before| before.get(id)) != Some(known));
        let removed = before.into_iter().flatten().filter(|(id, _)| !after.contains_key(id));
        ListChanges {
            is_whole: before.is_none(),
            changed: changed.map(|(_, known)| known.clone()).collect(),
            removed: removed.map(|(_, known)| known.scope.clone()).collect(),
            hash: hash(after),
        }
    }

    /// Returns the changes that make this list from none.
    #[cfg(feature = "testing")]
    pub fn whole(scopes: impl IntoIterator<Item = Known>) -> Self {
        ListChanges::between(None, &scopes.into_iter().map(|known| (ScopeId::of(&known.scope), known)).collect())
    }

    pub(super) fn is_bounded(&self) -> bool {
        let are_short = self.changed.iter().all(|known| known.scope.len() <= SCOPE_BYTES_MAX);
        are_short && self.changed.len() <= SCOPES_MAX && self.removed.len() <= SCOPES_MAX
    }

    /// Returns `None` if these are the changes to another list.
    fn apply(self, mut list: List) -> Option<List> {
        if self.is_whole {
            list.clear();
        }
        self.removed.iter().for_each(|scope| drop(list.remove(&ScopeId::of(scope))));
        list.extend(self.changed.into_iter().map(|known| (ScopeId::of(&known.scope), known)));
        (list.len() <= SCOPES_MAX && hash(&list) == self.hash).then_some(list)
    }
}

fn hash(list: &List) -> [u8; 8] {
    super::hash(b"list", &codec::encode(&Vec::from_iter(list.values())).unwrap_or_default())
}

/// The last list of each device, on a member.
#[derive(Debug)]
pub(super) struct KeptLists {
    lists: HashMap<PeerId, Kept>,
    /// Beyond it, further devices send their lists whole.
    share: Share,
    swept_at: Option<Instant>,
}

#[derive(Debug)]
struct Kept {
    list: List,
    bytes: usize,
    used_at: Instant,
}

impl KeptLists {
    pub(super) fn new(memory: &Memory) -> Self {
        KeptLists { lists: HashMap::default(), share: memory.share(Part::Sync), swept_at: None }
    }

    /// Returns the next list of a device. `None` if this member lacks the last one.
    pub(super) fn change(&mut self, now: Instant, device: PeerId, changes: ListChanges) -> Option<Vec<Known>> {
        if self.swept_at.is_none_or(|swept_at| now - swept_at >= KEPT_TIME) {
            self.lists.retain(|_, kept| now - kept.used_at < KEPT_TIME);
            self.share.set_used_bytes(self.lists.values().map(|kept| kept.bytes).sum());
            self.swept_at = Some(now);
        }

        let last = self.lists.remove(&device).inspect(|kept| self.share.subtract(kept.bytes));
        let list = changes.apply(last.map(|kept| kept.list).unwrap_or_default())?;
        let scopes: Vec<Known> = list.values().cloned().collect();

        let reason_bytes =
            |known: &Known| if let Standing::Blocked(reason) = &known.standing { reason.len() } else { 0 };
        let bytes = scopes.iter().map(|known| ENTRY_BYTES + known.scope.len() + reason_bytes(known)).sum::<usize>();
        if self.share.has_room_for(bytes) {
            self.share.add(bytes);
            self.lists.insert(device, Kept { list, bytes, used_at: now });
        }
        Some(scopes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(scopes: &[&'static str]) -> List {
        let known =
            |scope: &&'static str| Known { scope: (*scope).into(), is_denied: false, standing: Standing::Denied };
        scopes.iter().map(|scope| (ScopeId::of(scope.as_bytes()), known(scope))).collect()
    }

    #[test]
    fn changes_count_only_for_the_list_from_which_they_were_made() {
        let (mut kept, now, device) = (KeptLists::new(&Memory::default()), Instant::now(), PeerId::random());
        let [first, second, third] = [list(&["a", "b"]), list(&["b", "c"]), list(&["b", "c", "d"])];
        let mut send = |at, before, after| kept.change(at, device, ListChanges::between(before, after));

        assert!(send(now, None, &first).is_some());
        assert_eq!(send(now, Some(&first), &second), Some(second.values().cloned().collect()));
        assert!(send(now, None, &first).is_some());
        assert_eq!(send(now, Some(&second), &third), None, "a request was lost");
        assert!(send(now, None, &first).is_some());
        assert_eq!(send(now + KEPT_TIME, Some(&first), &second), None, "the list has expired");
    }
}
