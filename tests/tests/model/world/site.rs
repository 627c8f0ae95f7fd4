//! One program of the world, with its interfaces.

use netabase::http::Api;
use netabase::store::Store;
use netabase::testing::{Cluster, Device};
use netabase::{JsonRecords, Record as _, Result, StoreKind};

use crate::Checked;
use crate::call::{Select, Table, elements, plain, show};
use crate::reference::{Model, NewField};
use crate::schema::{Handle, Release, first, with_release, with_type};
use crate::ways::{Interface, Place, http};

/// A store, a node or a client.
pub(super) struct Site {
    pub(super) place: Place,
    pub(super) user: Option<u64>,
    pub(super) release: Release,
    /// The typed one comes first. One that occurs several times is drawn more often.
    pub(super) interfaces: Vec<Interface>,
    /// Holds the copy of a client.
    device: Device,
}

impl Site {
    /// Returns a site that does not run yet.
    pub(super) fn new(place: Place, user: Option<u64>) -> Site {
        Site { place, user, release: Release::FIRST, interfaces: Vec::new(), device: Device::default() }
    }

    pub(super) fn of_store() -> Result<Site> {
        let interfaces = vec![Interface::Store(Store::options().memory_bytes(64 << 20).open("", StoreKind::Memory)?)];
        Ok(Site { interfaces, ..Site::new(Place::Store, None) })
    }

    /// Takes the interfaces of a node that has started.
    pub(super) fn attach(&mut self, cluster: &Cluster<first::App>, node: usize, has_rules: bool) -> Result<()> {
        let records = self.set_handle(with_release!(self.release, (), release::Tagged(cluster.node_with(node))))?;
        self.add_router(records, has_rules)
    }

    /// Starts a client. If it runs, stops it first.
    pub(super) async fn connect(&mut self, cluster: &Cluster<first::App>) -> Result<()> {
        if self.place == Place::Tool {
            let records = cluster.tool().await?;
            self.interfaces = vec![Interface::Json(records.clone()); 4];
            return self.add_router(records, false);
        }
        if let Some(handle) = self.handle() {
            with_release!(handle, db, db.clone().shutdown().await?);
        }

        let token = self.user.map(|user| user.to_string()).unwrap_or_default();
        let handle = with_release!(
            self.release,
            (),
            release::Tagged(match self.place {
                Place::Copy => cluster.start_copy_with(&self.device).await?,
                Place::Device => {
                    let db = cluster.start_device_with(&self.device, &token).await?;
                    db.subscribe(1_u64).await?;
                    db.subscribe(2_u64).await?;
                    db
                }
                _ => cluster.user_with(&token).await?,
            })
        );
        self.set_handle(handle).map(drop)
    }

    fn set_handle(&mut self, handle: Handle) -> Result<JsonRecords> {
        let records = with_release!(&handle, db, db.json()?);
        let stale = match &handle {
            Handle::First(db) => Handle::First(db.stale()),
            Handle::Next(db) => Handle::Next(db.stale()),
        };
        self.interfaces = vec![Interface::Typed(handle.clone()); 3];
        self.interfaces.push(Interface::Typed(stale));
        self.interfaces.extend(vec![Interface::Json(records.clone()); 2]);
        self.interfaces.push(Interface::Json(records.stale()));
        self.interfaces.push(Interface::Linearizable(handle));
        Ok(records)
    }

    fn add_router(&mut self, records: JsonRecords, has_users: bool) -> Result<()> {
        let api = Api::new(records).with_token(http::TOKEN)?;
        let api = if has_users { api.with_client_rules()? } else { api };
        self.interfaces.extend(vec![Interface::Http(api.router()?); 3]);
        Ok(())
    }

    pub(super) fn handle(&self) -> Option<&Handle> {
        if let Interface::Typed(db) = self.interfaces.first()? { Some(db) } else { None }
    }

    pub(super) fn stores(&self, table: Table) -> bool {
        match self.place {
            Place::Store => table != Table::Note,
            Place::Leader | Place::Follower => true,
            Place::Copy => table.is_eventual(),
            Place::Device => table == Table::Note,
            Place::Client | Place::User | Place::Tool => false,
        }
    }

    pub(super) async fn compare(&self, model: &Model, table: Table) -> Checked {
        let stored = match &self.interfaces[0] {
            Interface::Store(store) => {
                use first as release;
                with_type!(table, stored, plain(store.query(R::all())?))
            }
            Interface::Typed(db) => with_release!(db, db, with_type!(table, all, plain(db.query(R::all()).await?))),
            _ => unreachable!("a tool stores nothing"),
        };
        let new_field = if self.release == Release::FIRST { NewField::Lacking } else { NewField::Usable };
        let expected = new_field.view(model.query(self.user, table, &Select::default()));
        if stored == expected {
            return Ok(());
        }

        let stored = elements(&stored);
        let expected = elements(&expected);
        let surplus: Vec<_> = stored.iter().filter(|row| !expected.contains(row)).collect();
        let lacking: Vec<_> = expected.iter().filter(|row| !stored.contains(row)).collect();
        Err(format!("{table:?} at {:?} also has {}, and lacks {}", self.place, show(&surplus), show(&lacking)).into())
    }
}
