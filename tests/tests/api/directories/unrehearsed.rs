//! Up to 0.1.5, a failed upgrade could leave a single node or a `Store` halfway. A corrected program finishes it.

use std::path::{Path, PathBuf};

use netabase::prelude::*;
use netabase::store::Store;
use netabase::{Migrations, Result};

use super::for_each_release;
use super::people::{Birthday, OldPeople, OldPerson, People, Person, old_birthdays, old_people, parse_years};

/// Returns the people and the years, from the node and from the store.
async fn open(folder: &Path, steps: Migrations<People>) -> [Result<(Vec<Person>, Vec<u64>)>; 2] {
    let years = |birthdays: Vec<Birthday>| Vec::from_iter(birthdays.iter().map(|birthday| birthday.year));
    let duplicate = Person { id: 4, email: "ada".into() };
    let of_node = async {
        let db = Netabase::<People>::start().data_dir(folder.join("node")).migrations(steps.clone()).await?;
        assert!(matches!(db.put_record(duplicate.clone()).await, Err(Error::UniqueViolation { .. })));
        let records = (db.query(Person::all()).await?, years(db.query(Birthday::all()).await?));
        db.shutdown().await.map(|()| records)
    };
    let of_store = || {
        let store = Store::open_with_migrations(folder.join("store.redb"), StoreKind::Redb, steps.clone())?;
        assert!(matches!(store.put_record(duplicate.clone()), Err(Error::UniqueViolation { .. })));
        Ok((store.query(Person::all())?, years(store.query(Birthday::all())?)))
    };
    [of_node.await, of_store()]
}

async fn finish_with_corrected_program(folder: &Path) -> Result<()> {
    let steps = parse_years(Some(1)).for_each("drop the duplicate", |tx, person: Person| match person.id {
        3 => tx.remove_record::<Person>(3),
        _ => Ok(()),
    });
    let people = Vec::from_iter(old_people().into_iter().take(2).map(|OldPerson { id, email }| Person { id, email }));
    let years = Vec::from_iter(old_birthdays().map(|birthday| birthday.text.parse().unwrap_or(1)));
    for opened in open(folder, steps).await {
        assert_eq!(opened?, (people.clone(), years.clone()));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_finishes_a_switch_of_only_some_types() {
    for_each_release("half-switched", |folder: PathBuf| async move {
        assert!(Store::<OldPeople>::open(folder.join("store.redb"), StoreKind::Redb).is_err());
        for refused in open(&folder, Migrations::new()).await {
            let error = refused.expect_err("the duplicate is still there").to_string();
            assert!(error.contains("keys 2 and 3") && error.contains("in a migration step"), "{error}");
        }
        finish_with_corrected_program(&folder).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrected_step_continues_where_it_has_failed() {
    for_each_release("failed-step", |folder: PathBuf| async move {
        let unchanged = parse_years(None).for_each("drop the duplicate", |_, _: Person| Ok(()));
        for refused in open(&folder, unchanged).await {
            let error = refused.expect_err("the step still fails").to_string();
            assert!(error.contains("at the key 2") && error.contains("a corrected program continues"), "{error}");
        }
        finish_with_corrected_program(&folder).await
    })
    .await;
}
