//! A version that retires an index and adds it again computes the stored keys anew.

use netabase::Result;
use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase_tests::wait_until;
use serde::{Deserialize, Serialize};

/// More than one batch of a conversion.
const OFFERS: u64 = 1_500;

/// Declares the test for one kind of records.
macro_rules! test_with_consistency {
    ($name:ident, $($consistency:tt)*) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() -> Result<()> {
            #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
            #[netabase(name = "offer", $($consistency)*)]
            #[netabase(index(name = "by_size", with = Old::size, key_type = u64))]
            struct Old {
                #[netabase(key)]
                id: u64,
                #[netabase(index(words))]
                title: String,
            }

            impl Old {
                fn size(&self) -> Option<u64> {
                    Some(self.title.len() as u64)
                }
            }

            #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
            #[netabase(name = "offer", $($consistency)*)]
            #[netabase(index(name = "by_size", with = New::size, key_type = u64, retired = 2))]
            #[netabase(index(name = "by_size", with = New::size, key_type = u64, since = 2))]
            struct New {
                #[netabase(key)]
                id: u64,
                #[netabase(index(words, retired = 2), index(words, since = 2))]
                title: String,
            }

            impl New {
                fn size(&self) -> Option<u64> {
                    Some(self.title.chars().count() as u64)
                }
            }

            let mut cluster = Cluster::<Old>::start(1).await?;
            cluster.node(0).put_records((0..OFFERS).map(|id| Old { id, title: "Acme™ Rocket".into() })).await?;
            assert_eq!(cluster.node(0).count(Old::by_size(14)).await?, OFFERS);

            cluster.change_schema::<New>()?;
            cluster.stop(0).await?;
            cluster.restart(0).await?;
            let db = cluster.node_with::<New>(0);
            wait_until(|| async { db.count(New::by_size(12)).await.is_ok_and(|found| found == OFFERS) }).await;

            assert_eq!(db.count(New::by_size(14)).await?, 0);
            assert_eq!(db.count(New::by_title("acme rock")).await?, OFFERS);
            cluster.shutdown().await
        }
    };
}

test_with_consistency!(agreed_records_get_new_keys,);
test_with_consistency!(eventual_records_get_new_keys, consistency = "eventual");
