//! A version that retires an index and adds it again computes the stored keys anew.

use netabase::Result;
use netabase::Schema;
use netabase::prelude::*;
use netabase::testing::Cluster;
use serde::{Deserialize, Serialize};

/// More than one batch of a conversion.
const OFFERS: u64 = 1_500;

/// It has 14 bytes and 12 letters.
const TITLE: &str = "Acme™ Rocket";

/// Declares two versions of a record. The second program has changed the function of the index `by_size`.
macro_rules! versions {
    ($old:ident, $new:ident, $index:ident, $($consistency:tt)*) => {
        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(name = "offer", $($consistency)*)]
        #[netabase($index(name = "by_size", with = $old::size, key_type = u64))]
        struct $old {
            #[netabase(key)]
            id: u64,
            #[netabase(index(words))]
            title: String,
        }

        impl $old {
            fn size(&self) -> Option<u64> {
                Some(self.title.len() as u64)
            }
        }

        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(name = "offer", $($consistency)*)]
        #[netabase($index(name = "by_size", with = $new::size, key_type = u64, retired = 2))]
        #[netabase($index(name = "by_size", with = $new::size, key_type = u64, since = 2))]
        struct $new {
            #[netabase(key)]
            id: u64,
            #[netabase(index(words, retired = 2), index(words, since = 2))]
            title: String,
        }

        impl $new {
            fn size(&self) -> Option<u64> {
                Some(self.title.chars().count() as u64)
            }
        }
    };
}

versions!(Agreed, AgreedV2, index,);
versions!(Eventual, EventualV2, index, consistency = "eventual");
versions!(Unique, UniqueV2, unique,);

async fn upgrade<New: Schema>(cluster: &mut Cluster<impl Schema>) -> Result<Netabase<New>> {
    cluster.change_schema::<New>()?;
    cluster.stop(0).await?;
    cluster.restart(0).await?;
    Ok(cluster.node_with::<New>(0))
}

macro_rules! test_new_keys {
    ($name:ident, $old:ident, $new:ident) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() -> Result<()> {
            let mut cluster = Cluster::<$old>::start(1).await?;
            cluster.node(0).put_records((0..OFFERS).map(|id| $old { id, title: TITLE.into() })).await?;
            assert_eq!(cluster.node(0).count($old::by_size(14)).await?, OFFERS);

            let db = upgrade::<$new>(&mut cluster).await?;
            db.wait_for_index($new::by_size(12)).await?;
            assert_eq!(db.count($new::by_size(12)).await?, OFFERS);
            assert_eq!(db.count($new::by_size(14)).await?, 0);
            assert_eq!(db.count($new::by_title("acme rock")).await?, OFFERS);
            cluster.shutdown().await
        }
    };
}

test_new_keys!(agreed_records_have_the_new_keys_after_the_wait, Agreed, AgreedV2);
test_new_keys!(eventual_records_have_the_new_keys_after_the_wait, Eventual, EventualV2);

/// The function of `Agreed` has changed, without a new version.
#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "offer", index(name = "by_size", with = Undeclared::size, key_type = u64))]
struct Undeclared {
    #[netabase(key)]
    id: u64,
    #[netabase(index(words))]
    title: String,
}

impl Undeclared {
    fn size(&self) -> Option<u64> {
        Some(self.title.chars().count() as u64)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_warns_about_a_changed_function_until_it_is_declared() -> Result<()> {
    if !netabase::testing::in_own_process() {
        return Ok(());
    }
    let log = tempfile::NamedTempFile::new().expect("a temporary file");
    let writer = log.reopen().expect("the file exists");
    tracing_subscriber::fmt().with_env_filter("netabase=warn").with_writer(writer).init();
    let warnings = || std::fs::read_to_string(log.path()).expect("a text").matches("add `retired = 2`").count();

    let mut cluster = Cluster::<Agreed>::start(1).await?;
    cluster.node(0).put_record(Agreed { id: 1, title: TITLE.into() }).await?;
    upgrade::<Agreed>(&mut cluster).await?;
    assert_eq!(warnings(), 0);

    upgrade::<Undeclared>(&mut cluster).await?;
    assert_eq!(warnings(), 1);

    let db = upgrade::<AgreedV2>(&mut cluster).await?;
    db.wait_for_index(AgreedV2::by_size(12)).await?;
    let db = upgrade::<AgreedV2>(&mut cluster).await?;
    assert_eq!(db.count(AgreedV2::by_size(12)).await?, 1);
    assert_eq!(warnings(), 1);
    cluster.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicates_among_the_new_keys_prevent_the_switch() -> Result<()> {
    let mut cluster = Cluster::<Unique>::start(1).await?;
    let offers = [Unique { id: 1, title: TITLE.into() }, Unique { id: 2, title: "Acme Rockets".into() }];
    cluster.node(0).put_records(offers).await?;

    let refused = upgrade::<UniqueV2>(&mut cluster).await;
    assert!(matches!(refused, Err(Error::ConversionStuck { .. })), "{refused:?}");

    upgrade::<Unique>(&mut cluster).await?.remove_record::<Unique>(2).await?;
    let db = upgrade::<UniqueV2>(&mut cluster).await?;
    let duplicate = db.put_record(UniqueV2 { id: 3, title: "Acme Rockets".into() }).await;
    assert!(matches!(duplicate, Err(Error::UniqueViolation { .. })), "{duplicate:?}");
    cluster.shutdown().await
}
