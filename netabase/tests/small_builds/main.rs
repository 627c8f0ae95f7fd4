//! Small sets of features. `.ci/long` runs this file with each of them, since all other
//! tests use at least the default features.

use netabase::prelude::*;
use netabase::store::Store;
use serde::{Deserialize, Serialize};

#[cfg(feature = "native")]
mod private_network;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Account {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    email: String,
}

#[test]
fn a_store_keeps_its_records() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let account = Account { id: 7, email: "ada@example.org".into() };
    let kinds = [
        StoreKind::Redb,
        #[cfg(feature = "sled")]
        StoreKind::Sled,
        #[cfg(feature = "fjall")]
        StoreKind::Fjall,
    ];
    for kind in kinds {
        let path = directory.path().join(format!("{kind:?}"));
        Store::<Account>::open(&path, kind)?.put_record(account.clone())?;
        let store = Store::<Account>::open(&path, kind)?;
        assert_eq!(store.get_record::<Account>(7)?.as_ref(), Some(&account));
        assert_eq!(store.count(Account::by_email("ada@example.org"))?, 1);
        assert!(matches!(store.insert_record(account.clone()), Err(Error::AlreadyExists { .. })));
    }
    Ok(())
}
