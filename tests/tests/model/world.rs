//! What one seed runs on: a `Store`, or a cluster of one or three nodes with its clients, with or without rules.

use std::time::Duration;

use netabase::http::Api;
use netabase::store::Store;
use netabase::testing::{Cluster, Device, Random, limit_batches, note};
use netabase::{JsonRecords, Netabase, Record as _, Result, ScopeState, StoreKind};
use serde_json::{Value, json};

use crate::Checked;
use crate::call::{Call, Outcome, Refusal, Select, Table, elements, show};
use crate::coverage::covered;
use crate::generate::pick;
use crate::reference::{Caller, Model};
use crate::schema::{App, Note, rules, with_type};
use crate::ways::{Interface, Place, Way, http};

/// A store, a node or a client.
struct Site {
    place: Place,
    user: Option<u64>,
    /// The typed one comes first. One that occurs several times is drawn more often.
    interfaces: Vec<Interface>,
}

impl Site {
    fn of_handle(place: Place, db: Netabase<App>, user: Option<u64>) -> Result<Site> {
        let mut interfaces = vec![Interface::Typed(db.clone()); 4];
        interfaces.extend(vec![Interface::Json(db.json()?); 3]);
        interfaces.push(Interface::Linearizable(db));
        Ok(Site { place, user, interfaces })
    }

    fn with_router(mut self, records: JsonRecords, has_users: bool) -> Result<Site> {
        let api = Api::new(records).with_token(http::TOKEN)?;
        let api = if has_users { api.with_client_rules()? } else { api };
        self.interfaces.extend(vec![Interface::Http(api.router()?); 3]);
        Ok(self)
    }

    fn handle(&self) -> Option<&Netabase<App>> {
        if let Interface::Typed(db) = &self.interfaces[0] { Some(db) } else { None }
    }

    fn stores(&self, table: Table) -> bool {
        match self.place {
            Place::Store => table != Table::Note,
            Place::Leader | Place::Follower => true,
            Place::Copy => table.is_eventual(),
            Place::Device => table == Table::Note,
            Place::Client | Place::User | Place::Tool => false,
        }
    }

    async fn compare(&self, model: &Model, table: Table) -> Checked {
        let stored: Value = match &self.interfaces[0] {
            Interface::Store(store) => with_type!(table, stored, json!(store.query(R::all())?)),
            Interface::Typed(db) => with_type!(table, all, json!(db.query(R::all()).await?)),
            _ => unreachable!("a tool stores nothing"),
        };
        let stored: Vec<_> = elements(&stored).iter().collect();
        let expected = model.query(self.user, table, &Select::default());
        if stored == expected {
            return Ok(());
        }

        let surplus: Vec<_> = stored.iter().filter(|row| !expected.contains(row)).collect();
        let lacking: Vec<_> = expected.iter().filter(|row| !stored.contains(row)).collect();
        Err(format!("{table:?} at {:?} also has {}, and lacks {}", self.place, show(&surplus), show(&lacking)).into())
    }
}

pub(crate) struct World {
    cluster: Option<Cluster<App>>,
    /// The store or the nodes come first, in the order of the cluster.
    sites: Vec<Site>,
    /// The site of the leader, or of the store.
    leader: usize,
    has_rules: bool,
    batch_size: usize,
}

impl World {
    pub(crate) async fn start(random: &mut Random) -> Result<World> {
        let batch_size = pick(random, &[2, 2, 2, 3, 3, 4, 6, 256]);
        let nodes = pick(random, &[0, 1, 1, 1, 1, 1, 3, 3]);
        let has_rules = nodes > 0 && random.happens(550);
        note(format_args!("{nodes} nodes, batches of {batch_size}, rules: {has_rules}"));
        limit_batches(batch_size);

        let mut world = World { cluster: None, sites: Vec::new(), leader: 0, has_rules, batch_size };
        if nodes == 0 {
            let interfaces = vec![Interface::Store(Store::open("", StoreKind::Memory)?)];
            world.sites.push(Site { place: Place::Store, user: None, interfaces });
            return Ok(world);
        }

        let setup = Cluster::start(nodes).store(StoreKind::Memory);
        let cluster = if has_rules { setup.client_rules(rules()) } else { setup }.await?;
        world.leader = cluster.leader().await?;
        for node in 0..nodes {
            let place = if node == world.leader { Place::Leader } else { Place::Follower };
            let db = cluster.node(node);
            world.sites.push(Site::of_handle(place, db.clone(), None)?.with_router(db.json()?, has_rules)?);
        }
        world.connect_clients(&cluster, random).await?;
        if random.happens(400) {
            cluster.delay_messages(Duration::ZERO..Duration::from_millis(3));
        }
        world.cluster = Some(cluster);
        Ok(world)
    }

    async fn connect_clients(&mut self, cluster: &Cluster<App>, random: &mut Random) -> Result<()> {
        if self.has_rules {
            for user in 1..=2_u64 {
                let db = cluster.client_with_token(&user.to_string()).await?;
                self.sites.push(Site::of_handle(Place::User, db, Some(user))?);
            }
        } else {
            self.sites.push(Site::of_handle(Place::Client, cluster.client().await?, None)?);
            self.sites.push(Site::of_handle(Place::Copy, cluster.start_copy(&Device::default()).await?, None)?);
        }

        if random.happens(600) {
            let db = cluster.start_device(&Device::default(), "1").await?;
            db.subscribe(1_u64).await?;
            db.subscribe(2_u64).await?;
            self.sites.push(Site::of_handle(Place::Device, db, self.has_rules.then_some(1))?);
        } else {
            let records = cluster.tool().await?;
            let tool = Site { place: Place::Tool, user: None, interfaces: vec![Interface::Json(records.clone()); 4] };
            self.sites.push(tool.with_router(records, false)?);
        }
        Ok(())
    }

    pub(crate) fn has(&self, place: Place) -> bool {
        self.sites.iter().any(|site| site.place == place)
    }

    pub(crate) fn eventual_tables(&self) -> &'static [Table] {
        if self.has(Place::Store) { &[Table::Task] } else { &[Table::Task, Table::Note] }
    }

    /// Returns the typed way through the leader or the store.
    pub(crate) fn direct_way(&self) -> Way {
        self.way(self.leader, self.sites[self.leader].interfaces[0].clone())
    }

    pub(crate) fn random_way(&self, random: &mut Random) -> Way {
        let site = random.index(self.sites.len());
        let mut way = self.way(site, pick(random, &self.sites[site].interfaces));
        if self.has_rules && matches!(way.interface, Interface::Http(_)) && way.place != Place::Tool {
            way.caller.user = pick(random, &[None, Some(1), Some(2)]);
        }
        way.request_id = random.happens(250).then(|| u128::from(random.next_number()).to_le_bytes());
        way.caller.has_request_id = way.request_id.is_some();
        way
    }

    fn way(&self, site: usize, interface: Interface) -> Way {
        let Site { place, user, .. } = self.sites[site];
        let caller = Caller {
            user,
            uses_json: matches!(interface, Interface::Json(_) | Interface::Http(_)),
            is_device: place == Place::Device,
            has_request_id: false,
            cascade_max: (place != Place::Store).then_some(self.batch_size),
        };
        Way { site, place, interface, caller, request_id: None }
    }

    /// Returns whether two ways certainly write to the same copy of a table.
    pub(crate) fn share_copy(&self, first: &Way, second: &Way, table: Table) -> bool {
        let uses_only_node = |way: &Way| {
            !self.has(Place::Follower) && (way.place == Place::Leader || !self.sites[way.site].stores(table))
        };
        first.site == second.site || (uses_only_node(first) && uses_only_node(second))
    }

    pub(crate) fn set_user(&mut self, site: usize, user: u64) {
        self.sites[site].user = Some(user);
        self.sites[site].handle().expect("a user has a client").set_token(user.to_string());
    }

    /// Drops the messages from the leader to a follower, until [`heal`](Self::heal).
    pub(crate) fn cut_off(&mut self, follower: usize) {
        self.cluster.as_mut().expect("a follower has a cluster").cut(self.leader, follower);
    }

    pub(crate) fn heal(&mut self) {
        self.cluster.iter_mut().for_each(Cluster::heal);
    }

    /// Returns the number of rounds that the leader has applied.
    pub(crate) async fn rounds(&self) -> Result<u64> {
        let Some(leader) = self.sites[self.leader].handle() else { return Ok(0) };
        Ok(leader.status().await?.applied_round)
    }

    /// Makes a call. On a device, also waits for the decision of the nodes, and returns their refusal.
    pub(crate) async fn run(&self, way: &Way, call: &Call) -> Result<Outcome> {
        let mut outcome = way.run(call).await;
        if way.place == Place::Device && call.table == Table::Note && call.op.writes() {
            let device = self.sites[way.site].handle().expect("a device has a handle");
            while device.scopes::<u64>().await?.iter().any(|scope| scope.unsent > 0) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            for refused in device.refused_writes::<Note>().await? {
                device.dismiss_refused_write(refused.id).await?;
                outcome = Outcome::Refused(Refusal::NotAllowed);
            }
        }
        Ok(outcome)
    }

    /// Waits until each node has all acknowledged writes to agreed records.
    pub(crate) async fn catch_up(&self) -> Result<()> {
        for node in self.sites.iter().filter(|site| site.stores(Table::Issue)).filter_map(Site::handle) {
            node.caught_up().await?;
        }
        Ok(())
    }

    /// Compares the agreed records of the leader. [`shut_down`](Self::shut_down) compares the nodes with each other.
    pub(crate) async fn compare_agreed(&self, model: &Model) -> Checked {
        for table in Table::AGREED {
            self.sites[self.leader].compare(model, table).await?;
        }
        Ok(())
    }

    /// Compares every copy of an eventually consistent table.
    pub(crate) async fn compare_copies(&self, model: &Model, table: Table) -> Checked {
        for site in self.sites.iter().rev().filter(|site| site.stores(table)) {
            if let Some(device) = site.handle().filter(|_| site.place == Place::Device) {
                for status in device.scopes::<u64>().await? {
                    let may_read = model.may_read(site.user, table, &json!({"team": status.scope}));
                    if status.state != if may_read { ScopeState::Synced } else { ScopeState::Denied } {
                        return Err(format!("the device reports {status:?}").into());
                    }
                }
            }
            site.compare(model, table).await?;
        }
        Ok(())
    }

    pub(crate) async fn shut_down(self) -> Result<()> {
        if let Interface::Store(store) = &self.sites[0].interfaces[0] {
            covered!(Place::Store, store.verify())?;
        }
        let Some(cluster) = self.cluster else { return Ok(()) };
        cluster.converged().await?;
        drop(self.sites);
        cluster.shutdown().await
    }
}
