//! Continuous backups.

use std::fs;
use std::time::Duration;

use netabase::{Netabase, Record, Restore, Result, tools};

use super::encrypted::{Letter, Mail, RECORDS, Sketch};
use super::records::{Account, Bank, HALF, Voucher, account, vouchers};
use super::{compare, for_each_release, write};

#[tokio::test(flavor = "multi_thread")]
async fn increments_restore_and_their_series_continues() {
    for_each_release("increments", async |folder| -> Result<()> {
        let backups = folder.join("backups");
        let restored = Netabase::<Mail>::restore_with(Restore::scheduled(&backups), folder.join("restored")).await?;
        assert!(restored.warnings.is_empty(), "{restored:?}");
        let db = Netabase::<Mail>::start().data_dir(folder.join("restored")).await?;
        assert_eq!(db.query(Letter::all()).await?, Vec::from_iter((0..RECORDS).map(|id| Letter { id })));
        assert_eq!(db.query(Sketch::all()).await?, Vec::from_iter((0..RECORDS).map(|id| Sketch { id })));
        db.shutdown().await?;

        // The node writes its note again, from the origin in its directory.
        let note = backups.join(format!(".series/{}.json", restored.series.unwrap_or_default()));
        fs::remove_file(note).expect("the series has a note");
        let start = Netabase::<Mail>::start().data_dir(folder.join("node")).backups(&backups, Duration::MAX, 1);
        start.continuous_backup().await?.shutdown().await?;
        let series = tools::list_backups(&backups).await?;
        assert!(series.iter().any(|series| series.is_newest && series.continues.len() == 1), "{series:?}");
        Ok(())
    })
    .await;
}

/// Three nodes have made the first half of the writes, and their restored successor the second half.
#[tokio::test(flavor = "multi_thread")]
async fn each_series_of_a_cluster_restores() {
    for_each_release("series", async |folder| -> Result<()> {
        let backups = folder.join("backups");
        let mut first_half = Vec::from_iter((0..HALF).map(account));
        first_half[0].city = "Rome".into();

        let all_series = tools::list_backups(&backups).await?;
        assert_eq!(all_series.len(), 4, "{all_series:?}");
        for series in all_series {
            assert!(series.spans.iter().any(|span| span.increments > 0), "{series:?}");
            assert_eq!(series.continues.len(), if series.is_newest { 3 } else { 0 }, "{series:?}");

            let directory = folder.join(&series.id);
            Netabase::<Bank>::restore_with(Restore::scheduled(&backups).series(&series.id), &directory).await?;
            let db = Netabase::<Bank>::start().data_dir(directory).await?;
            if series.is_newest {
                compare(&db, &[]).await?;
            } else {
                assert_eq!(db.query(Account::all()).await?, first_half);
                assert_eq!(db.query(Voucher::all()).await?, vouchers());
            }
            db.shutdown().await?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_node_continues_its_series() {
    for_each_release("series", async |folder| -> Result<()> {
        let backups = folder.join("backups");
        let start = Netabase::<Bank>::start().data_dir(folder.join("successor")).backups(&backups, Duration::MAX, 1);
        let db = start.continuous_backup().await?;
        compare(&db, &[]).await?;
        write(&db, 100).await?;
        db.shutdown().await?;
        assert_eq!(tools::list_backups(&backups).await?.len(), 4, "the node has begun another series");

        let restored = Netabase::<Bank>::restore_with(Restore::scheduled(&backups), folder.join("restored")).await?;
        assert!(restored.warnings.is_empty(), "{restored:?}");
        let db = Netabase::<Bank>::start().data_dir(folder.join("restored")).await?;
        compare(&db, &[100]).await?;
        db.shutdown().await
    })
    .await;
}
