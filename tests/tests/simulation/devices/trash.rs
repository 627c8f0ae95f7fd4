//! The trash under rules, with queries, and on a new device. The model `rules` checks what it contains.

use futures::FutureExt as _;
use netabase::testing::{Cluster, Device};
use netabase::{ClientRules, Error, Record as _, RemovedRecord, ScopeAccess};
use netabase_tests::boards::{Boards, Card, Note};

use super::{TEAM, card, letters, simulate, start, stored, synced};

fn ids(trash: &[RemovedRecord<Card>]) -> Vec<u64> {
    trash.iter().map(|removed| removed.record().id).collect()
}

#[test]
fn a_user_lists_and_restores_only_what_the_rules_allow() {
    simulate(async |_| {
        let access = |scope: &String| if scope == TEAM { ScopeAccess::Write } else { ScopeAccess::None };
        let rules = ClientRules::new(|_: &str| Some(()))
            .allow_scopes(move |(), scope: &String, _: &_| Ok(access(scope)))
            .allow_writes::<Card>(|(), _, after| after.is_none_or(|card| card.text != "spam"));
        let cluster = Cluster::<Boards>::start(1).client_rules(rules).await?;
        let node = cluster.node(0);
        let hidden = Card { text: "salaries".into(), ..Card::of("board", 1) };
        node.put_records([card(1, "agenda"), card(2, "spam"), hidden]).await?;
        node.remove_records(Card::all()).await?;
        assert_eq!(node.trash(Card::all()).await?.len(), 3);

        let user = cluster.client_with_token("user ada").await?;
        let trash = user.trash(Card::all()).await?;
        assert!(trash.len() == 2 && trash.iter().all(|removed| removed.record().board == TEAM), "{trash:?}");
        assert!(user.restore_from_trash::<Card>(("board", 1)).await?.is_none());
        assert!(matches!(user.restore_from_trash::<Card>((TEAM, 2)).await, Err(Error::NotAuthorized { .. })));
        assert!(user.restore_from_trash::<Card>((TEAM, 1)).await?.is_some());
        assert_eq!(node.query(Card::all()).await?, [card(1, "agenda")]);

        let device = start(&cluster, &Device::default()).await?;
        synced(&device, &node, 30).await?;
        device.restore_from_trash::<Card>((TEAM, 2)).await?.expect("it is in the trash");
        synced(&device, &node, 30).await?;
        assert_eq!(device.refused_writes::<Card>().await?.len(), 1);
        assert_eq!(ids(&device.trash(Card::all()).await?), [2]);
        Ok(())
    });
}

#[test]
fn a_query_selects_among_several_pages_and_the_last_removal_comes_first() {
    simulate(async |mut random| {
        let cluster = Cluster::<Boards>::start(1).await?;
        let db = cluster.client().await?;
        for id in [2, 0, 3, 1] {
            db.put_record(card(id, &letters(100_000, &mut random))).await?;
            db.remove_record::<Card>((TEAM, id)).await?;
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }

        let trash = db.trash(Card::all()).await?;
        assert_eq!(ids(&trash), [1, 3, 0, 2]);
        assert!(trash[0].removed_at() > trash[1].removed_at());
        assert_eq!(ids(&db.trash(Card::range((TEAM, 2)..)).await?), [3, 2]);
        assert!(matches!(db.trash(Card::all().limit(1)).await, Err(Error::InvalidCall { .. })));
        assert!(matches!(db.trash(Note::all()).await, Err(Error::InvalidCall { .. })));

        db.restore_record(&trash[3]).await?;
        assert_eq!(&stored(&db, 2).await?, trash[3].record());
        cluster.node(0).forget_history().await?;
        assert!(db.trash(Card::all()).await?.is_empty());
        Ok(())
    });
}

#[test]
fn a_new_device_shows_no_removed_record_during_its_first_sync() {
    simulate(async |mut random| {
        let cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        node.put_record(card(0, "removed")).await?;
        for id in 1..=12 {
            node.put_record(card(id, &letters(100_000, &mut random))).await?;
        }
        node.remove_record::<Card>((TEAM, 0)).await?;

        let device = cluster.start_device(&Device::default(), "user ada").await?;
        let mut changes = device.watch(Card::range((TEAM, 0)..=(TEAM, 0))).await?;
        device.subscribe(TEAM).await?;
        synced(&device, &node, 60).await?;
        assert!(changes.next().now_or_never().is_none());
        assert_eq!(ids(&device.trash(Card::all()).await?), [0]);
        Ok(())
    });
}

/// Regression: the removal kept the times of its device, and so seemed to have seen each restore of the next hour.
#[test]
fn a_clock_that_is_ahead_undoes_no_restore() {
    simulate(async |_| {
        let cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        let fast = Device::default();
        fast.skew_clock(3_600);
        let (ada, bob) = (start(&cluster, &fast).await?, start(&cluster, &Device::default()).await?);
        synced(&ada, &node, 30).await?;

        ada.pause_sync()?;
        for id in [1, 2] {
            ada.put_record(card(id, "tea")).await?;
            ada.remove_record::<Card>((TEAM, id)).await?;
        }
        ada.restore_from_trash::<Card>((TEAM, 1)).await?;
        ada.resume_sync()?;
        synced(&ada, &node, 30).await?;
        for write in ada.refused_writes::<Card>().await? {
            ada.retry_refused_write(write.id).await?;
        }
        synced(&ada, &node, 30).await?;

        synced(&bob, &node, 30).await?;
        bob.restore_from_trash::<Card>((TEAM, 2)).await?.expect("it is in the trash");
        synced(&bob, &node, 30).await?;
        assert_eq!(node.query(Card::all()).await?, [card(1, "tea"), card(2, "tea")]);
        Ok(())
    });
}

#[test]
fn an_edit_of_a_replaced_record_without_merged_fields_comes_back() {
    simulate(async |_| {
        let note = |id, text: &str| Note { board: TEAM.into(), id, text: text.into() };
        let cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        node.put_records([1, 2, 3].map(|id| note(id, "old"))).await?;
        let device = start(&cluster, &Device::default()).await?;
        synced(&device, &node, 30).await?;

        device.pause_sync()?;
        for id in 1..=3 {
            node.remove_record::<Note>((TEAM, id)).await?;
            node.insert_record(note(id, "new")).await?;
            device.update_record::<Note>((TEAM, id), |note| note.text = "edited".into()).await?;
        }
        node.restore_record(&node.take_record::<Note>((TEAM, 2)).await?.expect("it exists")).await?;
        node.remove_record::<Note>((TEAM, 3)).await?;
        device.resume_sync()?;
        synced(&device, &node, 30).await?;

        assert_eq!(node.query(Note::all()).await?, [note(1, "new"), note(2, "new")]);
        let mut refused = Vec::from_iter(device.refused_writes::<Note>().await?.into_iter().filter_map(|it| it.record));
        refused.sort_by_key(|note| note.id);
        assert_eq!(refused, [1, 2, 3].map(|id| note(id, "edited")));
        Ok(())
    });
}

#[test]
fn the_retry_of_a_removal_takes_no_later_record() {
    simulate(async |_| {
        let cluster = Cluster::<Boards>::start(1).await?;
        let node = cluster.node(0);
        node.put_records([card(1, "old"), card(2, "old")]).await?;
        let device = start(&cluster, &Device::default()).await?;
        synced(&device, &node, 30).await?;

        device.pause_sync()?;
        for id in [1, 2] {
            device.remove_record::<Card>((TEAM, id)).await?;
            node.update_record::<Card>((TEAM, id), |card| card.text.push_str("er")).await?;
        }
        device.resume_sync()?;
        synced(&device, &node, 30).await?;
        node.remove_record::<Card>((TEAM, 2)).await?;
        node.insert_record(card(2, "new")).await?;
        synced(&device, &node, 30).await?;

        for write in device.refused_writes::<Card>().await? {
            assert_eq!(device.retry_refused_write(write.id).await.is_ok(), write.key.id == 1);
        }
        synced(&device, &node, 30).await?;
        assert_eq!(node.query(Card::all()).await?, [card(2, "new")]);
        Ok(())
    });
}
