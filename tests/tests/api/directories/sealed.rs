//! Encrypted files.

use netabase::store::Store;
use netabase::{Netabase, Record, Restore, Result, StoreKind};

use super::encrypted::{IDENTITY, KEY, Letter, Mail, RECORDS, Sketch};
use super::for_each_release;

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
