//! A removal or a move meets a change that its author has not seen.

use netabase::testing::{Cluster, Device, in_own_process, skew_clock};
use netabase::{Counter, Netabase, Record as _, Result};

use super::{KEY, Kind, Note, body, cluster_with, pause, simulate, start};

/// Returns the stored notes, and those that these devices have got back.
async fn notes_anywhere(node: &Netabase<Note>, apps: [&Netabase<Note>; 2]) -> Result<Vec<Note>> {
    let mut notes = node.query(Note::all()).await?;
    for app in apps {
        notes.extend(app.refused_writes::<Note>().await.into_iter().flatten().filter_map(|write| write.record));
    }
    Ok(notes)
}

/// Regression: an offline removal erased what someone else typed afterwards.
#[test]
fn no_removal_ends_unseen_text() {
    simulate(async |_| {
        for (kind, case) in [Kind::Device, Kind::Copy].into_iter().flat_map(|kind| (0..4).map(move |case| (kind, case)))
        {
            let [is_remover_offline, types_first] = [case & 1 == 1, case & 2 == 2];
            let cluster = cluster_with("Agenda.").await?;
            let ada = start(&cluster, kind, &Device::default()).await?;
            let bob = start(&cluster, kind, &Device::default()).await?;
            let offline = if is_remover_offline { &bob } else { &ada };
            offline.pause_sync()?;
            pause().await;

            for is_typing in [types_first, !types_first] {
                if is_typing {
                    ada.update_record::<Note>(KEY, |note| note.body.push_str(" Minutes.")).await?;
                } else {
                    bob.remove_record::<Note>(KEY).await?;
                }
                pause().await;
            }
            offline.resume_sync()?;
            pause().await;

            let notes = notes_anywhere(&cluster.node(0), [&ada, &bob]).await?;
            assert_eq!(
                Vec::from_iter(notes.iter().map(|it| it.body.as_str())),
                ["Agenda. Minutes."],
                "{kind:?} {case}"
            );
            assert_eq!(body(&ada).await?, body(&bob).await?);
        }
        Ok(())
    });
}

#[test]
fn nobody_sees_the_removal_of_a_device_that_has_missed_text_for_40_days() {
    if !in_own_process() {
        return;
    }
    simulate(async |_| {
        skew_clock(0);
        let cluster = cluster_with("Agenda.").await?;
        let node = cluster.node(0);
        let device = Device::default();
        let bob = start(&cluster, Kind::Device, &device).await?;
        bob.pause_sync()?;
        pause().await;
        node.update_record::<Note>(KEY, |note| note.title = "Rome".into()).await?;
        pause().await;
        bob.remove_record::<Note>(KEY).await?;
        bob.shutdown().await?;

        node.update_record::<Note>(KEY, |note| note.body.push_str(" Minutes.")).await?;
        let mut changes = node.watch(Note::all()).await?;
        skew_clock(40 * 86_400);
        let bob = start(&cluster, Kind::Device, &device).await?;
        pause().await;
        skew_clock(0);

        let note = bob.get_record::<Note>(KEY).await?.expect("the note has stayed");
        assert_eq!((note.title.as_str(), note.body.as_str()), ("Rome", "Agenda. Minutes."));
        while let Some(change) = futures::FutureExt::now_or_never(changes.next()).flatten() {
            assert!(!matches!(change?, netabase::Change::Remove { .. }));
        }
        Ok(())
    });
}

#[test]
fn a_removal_that_has_missed_a_like_and_a_deletion_is_undone() {
    simulate(async |_| {
        let cluster = cluster_with("Agenda.").await?;
        let bob = start(&cluster, Kind::Device, &Device::default()).await?;
        bob.pause_sync()?;
        pause().await;
        bob.remove_record::<Note>(KEY).await?;
        cluster.node(0).update_record::<Note>(KEY, |note| note.likes.add(1)).await?;
        cluster.node(0).update_record::<Note>(KEY, |note| note.body.remove(0..1)).await?;
        bob.resume_sync()?;
        pause().await;
        for db in [&cluster.node(0), &bob] {
            assert_eq!(body(db).await?.as_deref(), Some("genda."));
        }
        Ok(())
    });
}

/// Regression: a rename lost against the later tombstone of a move, and was in no record.
#[test]
fn no_move_ends_an_unseen_rename() {
    simulate(async |_| {
        let pairs = [[Kind::Device; 2], [Kind::Copy; 2], [Kind::Device, Kind::Copy], [Kind::Copy, Kind::Device]];
        for (kinds, is_mover_offline) in pairs.into_iter().flat_map(|kinds| [(kinds, false), (kinds, true)]) {
            let cluster = cluster_with("Agenda.").await?;
            let [ada, bob] = start_movers(&cluster, kinds).await?;
            let offline = if is_mover_offline { &ada } else { &bob };
            offline.pause_sync()?;
            pause().await;

            bob.update_record::<Note>(KEY, |note| note.title = "Rome".into()).await?;
            pause().await;
            // The mover has seen a later change, but to another field.
            ada.update_record::<Note>(KEY, |note| note.folder = "Old".into()).await?;
            move_note(&ada).await?;
            offline.resume_sync()?;
            pause().await;

            let notes = notes_anywhere(&cluster.node(0), [&ada, &bob]).await?;
            let mut found = Vec::from_iter(notes.iter().map(|it| (it.team, it.title.as_str(), it.body.as_str())));
            found.sort_unstable();
            assert_eq!(found, [(1, "Rome", "Agenda."), (2, "Trip", "Agenda.")], "{kinds:?} {is_mover_offline}");
        }
        Ok(())
    });
}

#[test]
fn a_move_that_has_seen_the_changes_of_an_offline_copy_stays() {
    simulate(async |_| {
        for kind in [Kind::Device, Kind::Copy] {
            let cluster = cluster_with("Agenda.").await?;
            let [ada, bob] = start_movers(&cluster, [kind, Kind::Copy]).await?;
            bob.update_record::<Note>(KEY, |note| note.title = "Rome".into()).await?;
            pause().await;
            bob.pause_sync()?;
            pause().await;

            ada.update_record::<Note>(KEY, |note| note.folder = "Old".into()).await?;
            move_note(&ada).await?;
            bob.resume_sync()?;
            pause().await;

            let notes = notes_anywhere(&bob, [&ada, &bob]).await?;
            assert_eq!(Vec::from_iter(notes.iter().map(|it| (it.team, it.title.as_str()))), [(2, "Rome")], "{kind:?}");
        }
        Ok(())
    });
}

/// The first handle can move the note.
async fn start_movers(cluster: &Cluster<Note>, [first, second]: [Kind; 2]) -> Result<[Netabase<Note>; 2]> {
    let mover = start(cluster, first, &Device::default()).await?;
    if first == Kind::Device {
        mover.subscribe(2_u64).await?;
    }
    Ok([mover, start(cluster, second, &Device::default()).await?])
}

async fn move_note(db: &Netabase<Note>) -> Result<()> {
    db.put_record(Note { team: 2, ..db.get_record(KEY).await?.expect("the note exists") }).await?;
    db.remove_record::<Note>(KEY).await?;
    pause().await;
    Ok(())
}

/// Regression test: a tool has no Rust types, and dropped the merged fields when it added those of a later version.
#[test]
fn a_tool_from_before_an_upgrade_undoes_a_removal_with_all_fields() {
    netabase_tests::record!(Old(name = "card", consistency = "eventual") { #[netabase(merge)] likes: Counter });
    netabase_tests::record!(New(name = "card", consistency = "eventual") {
        #[netabase(merge)] likes: Counter,
        #[netabase(since = 2)] colour: u8,
    });

    simulate(async |_| {
        let mut cluster = Cluster::<Old>::start(1).await?;
        let tool = cluster.tool().await?;
        let db = netabase_tests::deploy::<New>(&mut cluster, 0).await?;
        let mut card = New { id: 1, colour: 7, ..New::default() };
        card.likes.add(3);
        db.put_record(card).await?;

        let removed = tool.take_record("card", &1.into()).await?.expect("the card exists");
        tool.restore_record(&removed).await?;
        assert_eq!(db.get_record::<New>(1).await?.map(|card| (card.likes.value(), card.colour)), Some((3, 7)));
        Ok(())
    });
}
