//! Continuous backups.

use std::fs;
use std::time::Duration;

use netabase::{Netabase, Record, Restore, Result, tools};

use super::encrypted::{Letter, Mail, RECORDS, Sketch};
use super::for_each_release;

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
