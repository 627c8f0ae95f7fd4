//! Encrypted files.

use netabase::store::Store;
use netabase::{Netabase, Record, Restore, Result, StoreKind, tools};

use super::encrypted::{IDENTITY, KEY, Letter, Mail, RECORDS, Sketch};
use super::records::Bank;
use super::{agree, compare, for_each_release, start_line, stop, write};

#[tokio::test(flavor = "multi_thread")]
async fn encrypted_files_and_backups_open() {
    for_each_release("encrypted", async |folder| -> Result<()> {
        let letters = Vec::from_iter((0..RECORDS).map(|id| Letter { id }));
        let store = Store::<Letter>::options().encryption_key(KEY).open(folder.join("store"), StoreKind::Redb)?;
        assert_eq!(store.query(Letter::all())?, letters);

        let restore = Restore::file(folder.join("backup")).backup_identity(IDENTITY.parse()?).encryption_key(KEY);
        Netabase::<Mail>::restore_with(restore, folder.join("restored")).await?;
        for name in ["node", "restored"] {
            let db = Netabase::<Mail>::start().data_dir(folder.join(name)).encryption_key(KEY).await?;
            assert_eq!(db.query(Letter::all()).await?, letters);
            assert_eq!(db.query(Sketch::all()).await?, Vec::from_iter((0..RECORDS).map(|id| Sketch { id })));
            db.shutdown().await?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_encrypted_cluster_opens() {
    for_each_release("encrypted-cluster", async |folder| -> Result<()> {
        let mut nodes = Vec::new();
        for name in ["a", "b", "c"] {
            let start = start_line(&folder, name, &nodes).await?;
            nodes.push(start.store(StoreKind::Redb).encryption_key(KEY).await?);
        }

        for db in &nodes {
            compare(db, &[]).await?;
            assert_eq!(db.status().await?.damage, [""; 0]);
        }
        write(&nodes[0], 100).await?;
        agree(&nodes).await;
        compare(&nodes[2], &[100]).await?;
        stop(nodes).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_encrypted_series_restores() {
    for_each_release("encrypted-cluster", async |folder| -> Result<()> {
        let backups = folder.join("backups");
        let all_series = tools::list_backups(&backups).await?;
        assert_eq!(all_series.len(), 3, "{all_series:?}");

        for series in all_series {
            assert!(series.spans.iter().any(|span| span.increments > 0), "{series:?}");
            let directory = folder.join(&series.id);
            let restore = Restore::scheduled(&backups).series(&series.id).backup_identity(IDENTITY.parse()?);
            Netabase::<Bank>::restore_with(restore.encryption_key(KEY), &directory).await?;

            let db = Netabase::<Bank>::start().data_dir(directory).encryption_key(KEY).await?;
            compare(&db, &[]).await?;
            db.shutdown().await?;
        }
        Ok(())
    })
    .await;
}
