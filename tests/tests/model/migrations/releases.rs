//! Six releases of one application. Each adds a step, and keeps the earlier ones.

use netabase::prelude::*;
use netabase::{Migrations, Schema};
use serde::{Deserialize, Serialize};

use super::database::Database;
use super::sqlite::Tables;
use super::steps::{Probe, with_step};
use crate::Checked;

pub(super) const LAST_RELEASE: usize = 6;

pub(super) trait Release: Schema {
    fn steps(probe: &Probe) -> Migrations<Self>;
    async fn load(db: &Database<Self>, tables: &Tables) -> Checked;
    async fn dump(db: &Database<Self>) -> Checked<Tables>;
}

/// Declares the schema `App` of a release.
macro_rules! release {
    (types: [$($record:ident),*], retired: [$($retired:ident by $mover:tt),*], steps: [$($step:ident),*]) => {
        #[derive(NetabaseSchema)]
        pub(crate) enum App {
            $($record($record),)*
            $(#[netabase(retired, moved_by = $mover)] $retired($retired),)*
        }

        impl Release for App {
            fn steps(_probe: &Probe) -> Migrations<App> {
                let steps = Migrations::<App>::new();
                $(
                    let probe = _probe.clone();
                    let steps = with_step!($step, steps, probe);
                )*
                steps
            }

            async fn load(db: &Database<App>, tables: &Tables) -> Checked {
                $(db.load::<$record>(&tables[$record::NAME]).await?;)*
                Ok(())
            }

            async fn dump(db: &Database<App>) -> Checked<Tables> {
                Ok([$(($record::NAME.to_owned(), db.dump($record::all()).await?)),*].into())
            }
        }
    };
}

pub(super) mod release_1 {
    use super::*;

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    pub(crate) struct User {
        #[netabase(key)]
        pub(crate) id: u64,
        pub(crate) visits: u64,
        pub(crate) quota: u64,
        pub(crate) motto: Option<String>,
    }

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    pub(crate) struct Note {
        #[netabase(key)]
        pub(crate) id: u64,
        #[netabase(index)]
        pub(crate) user: u64,
        pub(crate) words: u64,
    }

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    pub(crate) struct Device {
        #[netabase(key)]
        pub(crate) id: u64,
        #[netabase(index)]
        pub(crate) user: u64,
        pub(crate) logins: u64,
    }

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    pub(crate) struct Account {
        #[netabase(key)]
        pub(crate) user: u64,
        pub(crate) credit: u32,
    }

    release! {
        types: [User, Note, Device, Account],
        retired: [],
        steps: []
    }
}

/// Backfills a new field from another type.
pub(super) mod release_2 {
    use super::release_1::{Account, Device, Note};
    use super::*;

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    pub(crate) struct User {
        #[netabase(key)]
        pub(crate) id: u64,
        pub(crate) visits: u64,
        pub(crate) quota: u64,
        pub(crate) motto: Option<String>,
        #[netabase(since = 2)]
        pub(crate) words: u64,
    }

    release! {
        types: [User, Note, Device, Account],
        retired: [],
        steps: [backfill]
    }
}

/// Moves a field. If release 2 was skipped, its step has rewritten the users before this one reads the retired `quota`.
pub(super) mod release_3 {
    use super::release_1::{Account, Note};
    use super::*;

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    pub(crate) struct User {
        #[netabase(key)]
        pub(crate) id: u64,
        pub(crate) visits: u64,
        #[netabase(retired = 3, moved_by = "move_field")]
        #[serde(skip)]
        pub(crate) quota: u64,
        pub(crate) motto: Option<String>,
        #[netabase(since = 2)]
        pub(crate) words: u64,
    }

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    pub(crate) struct Device {
        #[netabase(key)]
        pub(crate) id: u64,
        #[netabase(index)]
        pub(crate) user: u64,
        pub(crate) logins: u64,
        #[netabase(since = 2)]
        pub(crate) quota: u64,
    }

    release! {
        types: [User, Note, Device, Account],
        retired: [],
        steps: [backfill, move_field]
    }
}

/// Splits a type. If release 2 was skipped, its step writes a field that the database never stores.
pub(super) mod release_4 {
    use super::release_1::{Account, Note};
    use super::release_3::Device;
    use super::*;

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    pub(crate) struct User {
        #[netabase(key)]
        pub(crate) id: u64,
        pub(crate) visits: u64,
        #[netabase(retired = 3, moved_by = "move_field")]
        #[serde(skip)]
        pub(crate) quota: u64,
        #[netabase(retired = 4, moved_by = "split")]
        #[serde(skip)]
        pub(crate) motto: Option<String>,
        #[netabase(since = 2, retired = 4, moved_by = "split")]
        #[serde(skip)]
        pub(crate) words: u64,
    }

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    pub(crate) struct Profile {
        #[netabase(key)]
        pub(crate) user: u64,
        pub(crate) motto: Option<String>,
        pub(crate) words: u64,
    }

    release! {
        types: [User, Note, Device, Account, Profile],
        retired: [],
        steps: [backfill, move_field, split]
    }
}

/// Changes a key. If release 3 was skipped, its step writes a new version of a retired type.
pub(super) mod release_5 {
    use super::release_1::{Account, Note};
    use super::release_3::Device;
    use super::release_4::{Profile, User};
    use super::*;

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    pub(crate) struct UserDevice {
        #[netabase(key, references(User, cascade))]
        pub(crate) user: u64,
        #[netabase(key)]
        pub(crate) id: u64,
        pub(crate) logins: u64,
        pub(crate) quota: u64,
    }

    release! {
        types: [User, Note, Account, Profile, UserDevice],
        retired: [Device by "change_key"],
        steps: [backfill, move_field, split, change_key]
    }
}

/// Merges two types. If release 4 was skipped, its step writes a retired type that the database has never had.
pub(super) mod release_6 {
    use super::release_1::Note;
    use super::release_3::Device;
    use super::release_4::{Profile, User};
    use super::release_5::UserDevice;
    use super::*;

    #[derive(Clone, Default, Serialize, Deserialize, NetabaseSchema)]
    pub(crate) struct Account {
        #[netabase(key)]
        pub(crate) user: u64,
        #[netabase(retyped(2, from = u32))]
        pub(crate) credit: u64,
        #[netabase(since = 2)]
        pub(crate) motto: Option<String>,
        #[netabase(since = 2, index)]
        pub(crate) words: u64,
    }

    release! {
        types: [User, Note, Account, UserDevice],
        retired: [Device by "change_key", Profile by "merge"],
        steps: [backfill, move_field, split, change_key, merge]
    }
}
