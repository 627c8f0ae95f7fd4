//! A step runs under the references and unique indexes of its own release, or the upgrade is refused with advice that works.

use netabase::prelude::*;
use netabase::store::Store;
use netabase::{Migrations, Schema};
use netabase_tests::{impl_from, record};
use tempfile::TempDir;

record!(Folder(name = "folder") {});
record!(Plain(name = "note") { folder: u64 });
record!(Cascading(name = "note") { #[netabase(references(Folder, cascade, since = 2))] folder: u64 });
record!(Restricting(name = "note") { #[netabase(references(Folder, since = 2))] folder: u64 });
record!(Unique(name = "note") { #[netabase(unique(since = 2))] folder: u64 });
record!(Released(name = "note") { #[netabase(references(Folder, cascade, since = 2, retired = 3))] folder: u64 });

macro_rules! apps {
    ($($app:ident with $note:ident),*) => {
        $(#[derive(NetabaseSchema)] enum $app { Folder(Folder), Note($note) })*
    };
}
apps!(WithPlain with Plain, WithCascade with Cascading, WithRestrict with Restricting, WithUnique with Unique, WithEnded with Released);

/// Has the folders 1 and 2, each with the note of its own number.
fn first_release() -> Result<TempDir, Error> {
    let directory = tempfile::tempdir().or_abort()?;
    let store = open(&directory, Migrations::<WithPlain>::new())?;
    store.put_records([1, 2].map(|id| Folder { id }))?;
    store.put_records([1, 2].map(|id| Plain { id, folder: id }))?;
    Ok(directory)
}

fn open<S: Schema>(directory: &TempDir, steps: Migrations<S>) -> Result<Store<S>, Error> {
    Store::open_with_migrations(directory.path().join("store"), StoreKind::Redb, steps)
}

#[track_caller]
fn assert_refused<S: Schema>(directory: &TempDir, steps: Migrations<S>, advice: &str) {
    let error = open(directory, steps).expect_err("the upgrade is refused").to_string();
    assert!(error.contains(advice), "{error}");
}

#[test]
fn a_new_cascade_needs_a_mark_also_if_the_step_ignores_the_error() -> Result<(), Error> {
    let drop_folder =
        |steps: Migrations<WithCascade>| steps.once("drop", |tx| tx.remove_record::<Folder>(2).or(Ok(())));
    let directory = first_release()?;
    assert_refused(&directory, drop_folder(Migrations::new()), "`.since::<Cascading>(2)`");

    let older = drop_folder(Migrations::new());
    assert_refused(&directory, older.clone().since::<Cascading>(2), "store a `Folder` with the key 2");
    let moved = older.once("move", |tx| tx.put_record(Cascading { id: 2, folder: 1 })).since::<Cascading>(2);
    assert_eq!(open(&directory, moved)?.count(Cascading::by_folder(1))?, 2);

    let newer = drop_folder(Migrations::new().since::<Cascading>(2));
    assert_eq!(open(&first_release()?, newer)?.query(Cascading::all())?, [Cascading { id: 1, folder: 1 }]);
    Ok(())
}

#[test]
fn a_removal_that_no_new_cascade_follows_needs_no_mark() -> Result<(), Error> {
    let steps = Migrations::<WithCascade>::new().once("drop", |tx| {
        tx.remove_record::<Cascading>(2)?;
        tx.remove_record::<Folder>(2)
    });
    assert_eq!(open(&first_release()?, steps)?.query(Folder::all())?, [Folder { id: 1 }]);
    Ok(())
}

#[test]
fn a_mark_frees_an_older_step_from_a_new_restriction() -> Result<(), Error> {
    let steps = Migrations::<WithRestrict>::new().once("drop", |tx| {
        tx.remove_record::<Folder>(2)?;
        tx.remove_record::<Restricting>(2)
    });
    let directory = first_release()?;
    assert_refused(&directory, steps.clone(), "`.since::<Restricting>(2)`");
    assert_eq!(open(&directory, steps.since::<Restricting>(2))?.count(Restricting::all())?, 1);
    Ok(())
}

#[test]
fn a_mark_frees_an_older_step_from_a_new_unique_index() -> Result<(), Error> {
    let steps = Migrations::<WithUnique>::new()
        .for_each("swap", |tx, note: Unique| tx.put_record(Unique { folder: 3 - note.folder, ..note }));
    let directory = first_release()?;
    assert_refused(&directory, steps.clone(), "`.since::<Unique>(2)`");
    assert_eq!(
        open(&directory, steps.since::<Unique>(2))?.first(Unique::by_folder(2))?,
        Some(Unique { id: 1, folder: 2 })
    );
    Ok(())
}

#[test]
fn a_step_does_not_silently_lose_a_cascade_that_has_ended() -> Result<(), Error> {
    let directory = first_release()?;
    drop(open(&directory, Migrations::<WithCascade>::new())?);

    let steps = Migrations::<WithEnded>::new().once("drop", |tx| tx.remove_record::<Folder>(2));
    assert_refused(&directory, steps.clone(), "`.since::<Released>(3)`");
    assert_refused(&directory, steps.since::<Released>(3), "first remove or change those records itself");

    let steps = Migrations::<WithEnded>::new().once("drop", |tx| {
        tx.remove_record::<Released>(2)?;
        tx.remove_record::<Folder>(2)
    });
    assert_eq!(open(&directory, steps.since::<Released>(3))?.count(Released::all())?, 1);
    Ok(())
}

#[test]
fn a_mark_must_name_a_change_in_the_order_of_the_releases() -> Result<(), Error> {
    let directory = first_release()?;
    let steps = Migrations::<WithEnded>::new;
    assert_refused(&directory, steps().since::<Released>(4), "which has the version 3");
    assert_refused(&directory, steps().since::<Released>(3).since::<Released>(2), "in the order of the releases");
    Ok(())
}

#[test]
fn a_new_database_runs_an_old_step_without_a_later_cascade() -> Result<(), Error> {
    let steps = Migrations::<WithCascade>::new()
        .seed("seed", |tx| {
            [1, 2].into_iter().try_for_each(|id| tx.put_record(Folder { id }))?;
            tx.put_record(Cascading { id: 7, folder: 2 })
        })
        .once("drop", |tx| tx.remove_record::<Folder>(2));
    let directory = tempfile::tempdir().or_abort()?;
    assert_refused(&directory, steps.clone(), "`.since::<Cascading>(2)`");
    assert_refused(&directory, steps.clone().since::<Cascading>(2), "store a `Folder` with the key 2");

    let moved = steps.for_each("move", |tx, note: Cascading| tx.put_record(Cascading { folder: 1, ..note }));
    assert_eq!(open(&directory, moved.since::<Cascading>(2))?.count(Cascading::by_folder(1))?, 1);
    Ok(())
}

#[test]
fn a_cascade_that_only_skipped_releases_had_is_not_silently_lost() -> Result<(), Error> {
    for rewrites in [false, true] {
        let steps = Migrations::<WithEnded>::new()
            .for_each("rewrite", move |tx, note: Released| if rewrites { tx.put_record(note) } else { Ok(()) })
            .since::<Released>(2)
            .once("drop", |tx| tx.remove_record::<Folder>(2));
        assert_refused(&first_release()?, steps.since::<Released>(3), "first remove or change those records itself");
    }
    Ok(())
}

#[test]
fn a_retired_type_restricts_no_step() -> Result<(), Error> {
    #[derive(NetabaseSchema)]
    enum WithoutNotes {
        Folder(Folder),
        #[netabase(retired)]
        Note(Restricting),
    }

    let directory = first_release()?;
    drop(open(&directory, Migrations::<WithRestrict>::new())?);
    let steps = Migrations::<WithoutNotes>::new().once("drop", |tx| tx.remove_record::<Folder>(2));
    assert_eq!(open(&directory, steps)?.query(Folder::all())?, [Folder { id: 1 }]);
    Ok(())
}

#[test]
fn the_refusal_names_each_record_that_the_steps_have_left() -> Result<(), Error> {
    let steps =
        Migrations::<WithRestrict>::new().for_each("drop", |tx, folder: Folder| tx.remove_record::<Folder>(folder.id));
    let refused = open(&first_release()?, steps.since::<Restricting>(2));
    let Err(Error::MigrationFailed { key: None, reason, .. }) = refused else { panic!("{refused:?}") };
    assert!(reason.contains("record with the key 1") && reason.contains("records: `Restricting` 2"), "{reason}");
    Ok(())
}

#[test]
fn a_new_ttl_does_not_silently_end_records_before_their_step() -> Result<(), Error> {
    record!(Expiring(name = "note", version = 2, from = Plain, ttl = "folder") { folder: u64 });
    impl_from!(Plain => Expiring, |Plain { id, folder }| Expiring { id, folder });
    apps!(WithTtl with Expiring);
    let visit = |steps: Migrations<WithTtl>| steps.for_each("visit", |_, _: Expiring| Ok(()));
    let look_up = Migrations::<WithTtl>::new().once("look up", |tx| tx.get_record::<Expiring>(1).map(drop));

    let directory = first_release()?;
    for steps in [visit(Migrations::new()), visit(Migrations::new()).since::<Expiring>(2), look_up] {
        assert_refused(&directory, steps, "the new `ttl` of `Expiring` ends some records");
    }
    assert_eq!(open(&directory, visit(Migrations::new().since::<Expiring>(2)))?.count(Expiring::all())?, 0);

    let unrelated = Migrations::<WithTtl>::new().for_each("folders", |_, _: Folder| Ok(()));
    assert_eq!(open(&first_release()?, unrelated)?.count(Folder::all())?, 2);
    Ok(())
}

#[test]
fn a_later_from_does_not_silently_miss_the_write_of_a_step() -> Result<(), Error> {
    record!(Derived(name = "note", version = 2, from = Plain) { folder: u64, is_in_inbox: bool });
    impl_from!(Plain => Derived, |Plain { id, folder }| Derived { id, folder, is_in_inbox: folder == 1 });
    apps!(WithFrom with Derived);

    let directory = first_release()?;
    let older = Migrations::<WithFrom>::new()
        .for_each("move", |tx, note: Derived| tx.put_record(Derived { folder: 1, ..note }));
    assert_refused(&directory, older.since::<Derived>(2), "also set the fields that this `From` derives");

    let adapted = Migrations::<WithFrom>::new()
        .since::<Derived>(2)
        .for_each("move", |tx, note: Derived| tx.put_record(Derived { folder: 1, is_in_inbox: true, ..note }));
    assert_eq!(open(&directory, adapted)?.get_record::<Derived>(2)?.map(|note| note.is_in_inbox), Some(true));
    Ok(())
}
