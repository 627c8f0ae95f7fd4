//! Which rounds the backup of a survivor's directory has, and when it is refused.

use super::*;
use crate::node::{LockedDirectory, StoppedNode};
use crate::sealing::Encryption;

/// Returns the round of a backup with the record types, and the reason if it is refused.
async fn backup_of(survivor: &Survivors, accepted: &[(u64, Entry)], is_set_aside: bool) -> (u64, Option<String>) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let volume =
        Directory::open(directory.path(), crate::memory::Memory::default(), Encryption::OFF).expect("a directory");
    survivor.fill(&volume, accepted).await;
    if is_set_aside {
        volume.rename_unusable_log().expect("the disk works");
        create_log(&volume, survivor.owner(), STORED, "no log").await.expect("the disk works");
    }
    drop(volume);

    let open = |program| {
        let locked = LockedDirectory::open(directory.path(), Encryption::OFF).expect("no node runs");
        StoppedNode::open(locked, program).expect("it is readable")
    };
    assert!(open(None).check_backup_is_complete().is_err_and(|error| error.to_string().contains("open_as")));
    let node = open(Some(catalog()));
    (node.backup_parts().round(), node.check_backup_is_complete().err().map(|error| error.to_string()))
}

#[tokio::test]
async fn accepted_rounds_count_also_on_a_removed_node_and_in_a_log_that_was_set_aside() {
    let mut survivor = Survivors::of(3, StoreKind::Redb);
    survivor.metadata.departed = true;
    let mut accepted = voted();
    accepted.retain(|(round, _)| *round <= VOTED);
    for is_set_aside in [false, true] {
        assert_eq!(backup_of(&survivor, &accepted, is_set_aside).await, (VOTED, None));
    }
}

#[tokio::test]
async fn a_write_after_a_gap_is_reported_if_other_voters_may_have_chosen_it() {
    let (round, refusal) = backup_of(&Survivors::of(3, StoreKind::Redb), &voted(), false).await;
    assert_eq!(round, VOTED);
    assert!(refusal.is_some_and(|reason| reason.contains(&format!("lacks round {}", VOTED + 1))));

    assert_eq!(backup_of(&Survivors::of(1, StoreKind::Redb), &voted(), false).await, (VOTED, None));
}

#[tokio::test]
async fn a_void_write_after_a_seal_is_not_missing() {
    let survivor = Survivors::of(3, StoreKind::Redb);
    let me = member_id(&survivor.me);
    let mut voters = Vec::from_iter(survivor.metadata.genesis.founders.iter().map(|founder| member_id(&founder.peer)));
    // A seal with another order is invalid.
    voters.sort_unstable();
    let seal = Seal { epoch: 0, voters, first: me };
    let seal = entry_of(CHOSEN + 1, &Command::Seal(Arc::new(seal)));
    let accepted = [(CHOSEN + 1, seal), (CHOSEN + 2, entry(CHOSEN + 2))];
    assert_eq!(backup_of(&survivor, &accepted, false).await, (CHOSEN + 1, None));
}

#[tokio::test]
async fn a_quarantine_is_reported() {
    let mut survivor = Survivors::of(3, StoreKind::Redb);
    survivor.metadata.quarantine = Some(STORED);
    let (_, refusal) = backup_of(&survivor, &[], false).await;
    assert!(refusal.is_some_and(|reason| reason.contains("differed from a majority")));
}
