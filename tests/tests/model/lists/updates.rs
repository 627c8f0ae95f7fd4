//! An update stores the record that it returns. It fails only if it has assigned a value that does not follow from the stored one.

use std::collections::BTreeSet;

use netabase::testing::{Cluster, Device, Random, Simulation};
use netabase::{Counter, Error, Netabase, Result, Set};
use netabase_tests::test_in_simulation;
use serde_json::json;

use super::Item;

test_in_simulation!(a_set_keeps_the_concurrent_changes_to_other_elements);

type Edit = Box<dyn Fn(&mut Item) + Send + Sync>;

#[derive(Debug, Default)]
struct Model {
    tags: BTreeSet<u64>,
    views: i64,
    text: String,
}

enum Expected {
    Stored(Edit),
    Refused(Edit),
}

impl Model {
    fn has(&self, item: &Item) -> bool {
        item.tags.iter().eq(&self.tags) && item.views.value() == self.views && item.text == *self.text
    }

    /// Draws an edit, and applies it to the model. `earlier` is the result of an earlier read.
    fn draw(&mut self, earlier: Item, random: &mut Random) -> Expected {
        let tags: BTreeSet<u64> = (0..4).filter(|_| random.happens(600)).collect();
        Expected::Stored(match random.below(8) {
            0 => {
                self.tags.clone_from(&tags);
                Box::new(move |item| item.tags.set(tags.clone()))
            }
            1 => {
                self.tags.retain(|tag| tags.contains(tag));
                Box::new(move |item| item.tags.retain(|tag| tags.contains(tag)))
            }
            2 => {
                self.tags.clear();
                Box::new(|item| item.tags.clear())
            }
            3 => {
                let assigned = Set::from_iter(tags.clone());
                let edit: Edit = Box::new(move |item| item.tags = assigned.clone());
                if !tags.is_superset(&self.tags) {
                    return Expected::Refused(edit);
                }
                self.tags = tags;
                edit
            }
            4 => {
                let views = i64::from(random.happens(500));
                let edit: Edit = Box::new(move |item| item.views = Counter::from(views));
                if self.views != 0 {
                    return Expected::Refused(edit);
                }
                self.views = views;
                edit
            }
            5 => {
                self.views = 0;
                Box::new(|item| item.views.add(-item.views.value()))
            }
            6 => {
                self.tags.insert(0);
                self.views += 1;
                self.text.push('a');
                Box::new(|item| {
                    item.tags.insert(0);
                    item.views.add(1);
                    item.text.push_str("a");
                })
            }
            _ => {
                let is_current = self.has(&earlier);
                let edit: Edit =
                    Box::new(move |item| *item = serde_json::from_value(json!(earlier)).expect("it is an item"));
                if !is_current {
                    return Expected::Refused(edit);
                }
                edit
            }
        })
    }
}

async fn stored(db: &Netabase<Item>, id: u64) -> Result<Item> {
    Ok(db.get_record(id).await?.expect("the item exists"))
}

async fn update(random: &mut Random) -> Result<()> {
    let cluster = Cluster::<Item>::start(1).await?;
    let handles = [cluster.node(0), cluster.client().await?, cluster.start_copy(&Device::default()).await?];
    for (id, db) in (0..).zip(handles) {
        db.put_record(Item { id, ..Item::default() }).await?;
        let mut model = Model::default();
        let mut reads = vec![stored(&db, id).await?];
        for _ in 0..30 {
            match model.draw(reads[random.index(reads.len())].clone(), random) {
                Expected::Stored(edit) => {
                    let (_, returned) = db.update_record::<Item>(id, edit).await?.expect("the item exists");
                    assert_eq!(returned, stored(&db, id).await?);
                }
                Expected::Refused(edit) => {
                    let result = db.update_record::<Item>(id, edit).await;
                    assert!(matches!(result, Err(Error::InvalidCall { .. })), "{result:?}");
                }
            }

            let item = stored(&db, id).await?;
            assert!(model.has(&item), "{item:?} {model:?}");
            reads.push(item);
        }
    }
    Ok(())
}

#[test]
fn an_update_stores_what_it_returns_or_fails() {
    Simulation::seeds(5).run(async |mut random| update(&mut random).await);
}

async fn a_set_keeps_the_concurrent_changes_to_other_elements() -> Result<()> {
    let cluster = Cluster::<Item>::start(1).await?;
    let db = cluster.node(0);
    let cases: [(Edit, &[u64]); 3] = [
        (Box::new(|item| item.tags.set([1, 3, 4])), &[3, 4, 9]),
        (Box::new(|item| item.tags.retain(|tag| *tag < 3)), &[2, 9]),
        (Box::new(|item| item.tags.clear()), &[9]),
    ];
    for (id, (edit, expected)) in (0..).zip(cases) {
        db.put_record(Item { id, tags: Set::from_iter([1, 2, 3]), ..Item::default() }).await?;
        let read = stored(&db, id).await?;
        db.update_record::<Item>(id, |item| item.tags.set([2, 3, 9])).await?;

        let mut edited = read.clone();
        edit(&mut edited);
        db.save_changes(&read, &edited).await?;
        assert_eq!(stored(&db, id).await?.tags.iter().copied().collect::<Vec<_>>(), expected);
    }
    Ok(())
}
