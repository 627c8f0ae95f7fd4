//! Indexes on elements, computed keys, their limits, and what queries say about them.

use std::collections::{BTreeSet, HashSet};

use netabase::store::Store;
use netabase::testing::Cluster;
use netabase::{ClientRules, Error, NetabaseKey, NetabaseSchema, Record as _, Result, StoreKind, leading, starts_with};
use netabase_tests::tracker::{Issue, Project, RANK, Rank, Tracker, User};
use netabase_tests::{HandleKind, test_in_simulation};
use serde::{Deserialize, Serialize};

use super::{ids, issue, tracker};

test_in_simulation!(node and client: wrong_queries_and_large_records_are_refused, a_page_continues_after_many_skipped_rows);

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, NetabaseKey)]
enum Colour {
    Red,
    Blue,
}

type Byte = u8;
type Names = BTreeSet<String>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Item {
    #[netabase(key)]
    shelf: u8,
    #[netabase(key)]
    slot: u8,
    #[netabase(index)]
    colours: Vec<Colour>,
    #[netabase(index)]
    sizes: Option<HashSet<u16>>,
    #[netabase(index)]
    digest: Vec<Byte>,
    #[netabase(unique(each))]
    names: Names,
    #[netabase(index(lowercase), filter(name = "by_word", words))]
    note: Option<String>,
}

#[test]
fn each_kind_of_collection_is_indexed() -> Result<()> {
    let store = Store::<Item>::open("", StoreKind::Memory)?;
    let item = Item {
        colours: vec![Colour::Blue, Colour::Red, Colour::Blue],
        sizes: Some([38, 40].into()),
        digest: vec![2, 0, 1],
        names: ["a".into(), "b".into()].into(),
        note: Some("ΟΔΟΣΤΡΩΤΗΡΑΣ Two".into()),
        ..Item::default()
    };
    store.put_record(item.clone())?;
    store.put_record(Item { slot: 1, ..Item::default() })?;
    for query in [
        Item::by_colours(Colour::Blue),
        Item::by_colours(..),
        Item::by_sizes(39..),
        Item::by_digest(vec![2, 0, 1]),
        Item::by_names("b"),
        Item::by_note(starts_with("ΟΔΟΣ")),
        Item::by_word("two οδ"),
        Item::range(leading(0).then(..1)),
    ] {
        assert_eq!(store.query(query.clone())?, std::slice::from_ref(&item), "{query:?}");
    }
    assert_eq!((store.count(Item::by_sizes(None))?, store.count(Item::by_word(" !"))?), (1, 0));
    let clash = store.put_record(Item { slot: 1, names: ["b".into(), "c".into()].into(), ..Item::default() });
    assert!(matches!(clash, Err(Error::UniqueViolation { .. })));
    assert_eq!(store.verify()?.index_rows, 2 + 2 + 2 + 2 + 1);
    Ok(())
}

#[test]
fn a_lowercase_index_is_an_order() -> Result<()> {
    let store = Store::<Item>::open("", StoreKind::Memory)?;
    for (slot, note) in [(1, "Cherry"), (2, "apple"), (3, "Banana")] {
        store.put_record(Item { slot, note: Some(note.into()), ..Item::default() })?;
    }

    let page = store.query(Item::all().order_by(Item::by_note).limit(2))?;
    assert_eq!(Vec::from_iter(page.iter().map(|item| item.slot)), [2, 3]);
    Ok(())
}

#[test]
fn a_changed_function_leaves_no_rows_behind() -> Result<()> {
    let store = Store::<Tracker>::open("", StoreKind::Memory)?;
    store.put_record(Project { id: 1 })?;
    store.insert_record(issue(0, 1))?;
    store.put_records((0..2).map(|id| Issue { priority: 3, ..issue(id, 1) }))?;
    RANK.set(Rank { priority_min: 0, is_by_project: false, count: 1 });
    assert_eq!(ids(&store.query(Issue::by_rank(leading(1)))?), [0, 1], "the keys of the writer count");
    store.update_record::<Issue>(0, |_| {})?;
    store.remove_record::<Issue>(1)?;
    assert_eq!(store.count_by(Issue::by_rank(..))?, [((3_u64, 0_u64), 1)]);
    store.verify().map(drop)
}

#[test]
fn pages_follow_the_stored_keys() {
    netabase::testing::Simulation::seeds(1).run(async |_| -> Result<()> {
        let (cluster, db) = tracker(HandleKind::Node).await?;
        db.import_records((0..3).map(|id| Issue { priority: 3, ..issue(id, 1) })).await?;
        RANK.set(Rank { priority_min: 9, is_by_project: true, count: 1 });
        let first = db.page(Issue::by_rank(..).limit(2), None).await?;
        assert!(first.next.is_some());
        assert_eq!(ids(&db.page(Issue::by_rank(..), first.next).await?.records), [2]);
        cluster.shutdown().await
    });
}

#[test]
fn a_filter_with_other_keys_at_the_member_is_refused() {
    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    struct Name(#[netabase(key)] u8, #[netabase(filter(name = "by_text"))] String);
    mod later {
        use super::*;

        #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
        pub(super) struct Name(#[netabase(key)] u8, #[netabase(filter(name = "by_text", lowercase))] String);
    }

    netabase::testing::Simulation::seeds(1).run(async |_| -> Result<()> {
        let mut cluster = Cluster::<Name>::start(1).await?;
        let client = cluster.client().await?;
        client.put_record(Name(1, "Kept".into())).await?;
        cluster.stop(0).await?;
        cluster.change_schema::<later::Name>()?;
        cluster.restart(0).await?;
        let error = client.remove_records(Name::all().and_not(Name::by_text("Kept"))).await.unwrap_err().to_string();
        assert!(error.contains("lacks an index or a filter of `name` as this program declares it"), "{error}");
        cluster.shutdown().await
    });
}

#[test]
fn indexes_are_added_to_stored_records() -> Result<()> {
    mod before {
        use super::*;

        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(index(name = "by_words", fields(words(text))), index(name = "by_size", with = Self::size, key_type = u64))]
        pub(super) struct Post {
            #[netabase(key)]
            pub(super) id: u64,
            pub(super) text: String,
            pub(super) tags: Vec<String>,
        }

        impl Post {
            fn size(&self) -> [u64; 1] {
                [self.text.len() as u64]
            }
        }
    }
    #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(index(name = "by_words", fields(words(title))), index(name = "by_size", with = Self::size, key_type = u64))]
    #[netabase(json(since = 3))]
    struct Post {
        #[netabase(key)]
        id: u64,
        #[netabase(renamed(2, from = "text"), filter)]
        title: String,
        #[netabase(index(lowercase, since = 2))]
        tags: Vec<String>,
    }
    impl Post {
        fn size(&self) -> [u64; 1] {
            [self.title.len() as u64]
        }
    }

    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("posts");
    let post = before::Post { id: 1, text: "Old post".into(), tags: vec!["Rust".into(), "rust".into()] };
    Store::<before::Post>::open(&path, StoreKind::Redb)?.put_record(post)?;
    let store = Store::<Post>::open(&path, StoreKind::Redb)?;
    let query = Post::by_tags("RUST").and(Post::by_words("post")).and(Post::by_size(8)).and(Post::by_title("Old post"));
    assert_eq!((store.query(query)?.len(), store.verify()?.index_rows), (1, 4));
    Ok(())
}

async fn wrong_queries_and_large_records_are_refused(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    let words = |count: usize| (0..count).map(|word| format!("w{word} ")).collect::<String>();
    db.put_record(Issue { title: words(4_096), ..issue(1, 1) }).await?;
    let many =
        db.put_record(Issue { title: words(4_097), ..issue(1, 1) }).await.expect_err("too many rows").to_string();
    assert!(many.contains("too many keys in the index `title`") && many.contains("4096 rows"), "{many}");
    let long = db.query(Issue::by_title(words(100))).await.expect_err("too many words").to_string();
    assert!(long.contains("more than 64 conditions and words"), "{long}");
    let groups = db.count_by::<String, _>(Issue::by_project(..)).await.expect_err("another key type").to_string();
    assert!(groups.contains("not sorted by `alloc::string::String`"), "{groups}");

    let narrow = db.explain(Issue::by_project(1).and(Issue::by_priority(1))).await?;
    assert_eq!((narrow.scans, narrow.rows, narrow.conditions), (false, 1, vec!["priority"]));
    let scan = db.explain(Issue::by_assignee(None).limit(1)).await?.to_string();
    assert!(
        scan.ends_with(
            "each checked against `assignee`. This is a scan: add a condition with an index to read fewer rows"
        ),
        "{scan}"
    );
    cluster.shutdown().await
}

async fn a_page_continues_after_many_skipped_rows(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.import_records((0..4_300).map(|id| Issue { priority: (id % 4_200 == 0).into(), ..issue(id, 1) })).await?;
    let query = Issue::by_priority(1);
    assert_eq!(ids(&db.query(query.clone()).await?), [0, 4_200]);
    let (_, in_transaction) = db.transaction(async |tx| tx.query(query.clone()).await).await?;
    assert_eq!((ids(&in_transaction), db.remove_records(query).await?), (vec![0, 4_200], 2));
    cluster.shutdown().await
}

#[test]
fn rules_limit_groups_numbers_removals_and_computed_keys() {
    netabase::testing::Simulation::seeds(1).run(async |_| -> Result<()> {
        let rules = ClientRules::<Tracker, ()>::new(|_| Some(()))
            .allow_reads(|(), issue: &Issue| issue.project == 1)
            .allow_writes(|(), _: Option<&Issue>, _: Option<&Issue>| true)
            .allow_writes(|(), _: Option<&User>, _: Option<&User>| true);
        let cluster = Cluster::<Tracker>::start(1).client_rules(rules).await?;
        cluster.node(0).put_records([Project { id: 1 }, Project { id: 2 }]).await?;
        cluster.node(0).put_records((1..=6).map(|id| issue(id, 1 + id % 2))).await?;
        let client = cluster.client_with_token("user").await?;
        assert_eq!(client.count_by(Issue::by_project(..)).await?, [(1_u64, 3)]);
        assert_eq!(client.remove_records(Issue::all()).await?, 3);
        let number = client.json()?.with_new_key("project", serde_json::json!({})).await;
        assert!(matches!(number, Err(Error::NotAuthorized { .. })), "{number:?}");

        // The call encodes the record at once, and sends it later.
        let forged = client.put_record(Issue { priority: 3, ..issue(9, 1) });
        RANK.set(Rank { priority_min: 0, is_by_project: false, count: 1 });
        assert!(forged.await.unwrap_err().to_string().contains("computed index keys differ"));
        client.put_record(Issue { priority: 3, ..issue(9, 1) }).await?;

        cluster.node(0).put_record(Issue { parent: Some(9), ..issue(10, 2) }).await?;
        cluster.node(0).put_record(Issue { title: "secret merger".into(), ..issue(11, 2) }).await?;
        assert!(matches!(client.query(Issue::by_title("merger").after(11)).await, Err(Error::InvalidCall { .. })));
        let in_transaction = client.transaction(async |tx| tx.remove_record::<Issue>(9)).await.map(drop);
        for hidden in [in_transaction, client.remove_record::<Issue>(9).await.map(drop)] {
            assert!(matches!(hidden, Err(Error::NotAuthorized { .. })), "{hidden:?}");
        }
        cluster.shutdown().await
    });
}

/// The generated code once named `self` with the span of the field, which a user's macro hides.
#[test]
fn a_macro_can_add_the_derive_to_a_struct_with_a_word_index() -> Result<()> {
    macro_rules! record {
        ($item:item) => {
            #[derive(Clone, serde::Serialize, serde::Deserialize, netabase::NetabaseSchema)]
            $item
        };
    }
    record! { struct Memo { #[netabase(key)] id: u64, #[netabase(index(words))] text: String } }

    let store = netabase::store::Store::<Memo>::open("", netabase::StoreKind::Memory)?;
    store.put_record(Memo { id: 1, text: "Buy milk".into() })?;
    assert_eq!(store.count(Memo::by_text("milk"))?, 1);
    Ok(())
}
