//! The run of one seed: draws its steps. Most are one call. The others arrange what random calls would rarely meet.

use std::mem::{Discriminant, discriminant};
use std::time::Duration;

use netabase::testing::{Random, note, now};
use serde_json::json;
use tokio::time::sleep;

use crate::Checked;
use crate::call::{Bounds, Call, Edit, Op, Select, Selection, Table, number};
use crate::checker::{Checker, Request};
use crate::generate::{Generator, Kind, agreed_table, pick};
use crate::observers::{Mode, Observer};
use crate::reference::{Caller, RowId};
use crate::ways::{Interface, Place, Way};
use crate::world::World;

const STEPS: usize = 30;

struct Run {
    random: Random,
    world: World,
    checker: Checker,
}

/// The interface of a request, whether it has an id, and its kind of call.
type Form = (Discriminant<Interface>, bool, Discriminant<Op>);

fn form(Request { way, call }: &Request) -> Form {
    (discriminant(&way.interface), way.request_id.is_some(), discriminant(&call.op))
}

pub(crate) async fn run(mut random: Random) -> Checked {
    let world = Box::pin(World::start(&mut random)).await?;
    let mut run = Run { random, world, checker: Checker::default() };
    Box::pin(run.prepare()).await?;
    for _ in 0..STEPS {
        Box::pin(run.step()).await?;
    }
    drop(run.checker);
    Ok(run.world.shut_down().await?)
}

/// Makes all calls at one place, so that the rare ones occur, too. Does nothing unless the seed chooses one of `places`.
pub(crate) async fn run_at_one_place(mut random: Random, places: &[Place]) -> Checked {
    let place = pick(&mut random, Place::ALL);
    if !places.contains(&place) {
        return Ok(());
    }

    let mut world = Box::pin(World::start(&mut random)).await?;
    while !world.has(place) {
        world.shut_down().await?;
        world = Box::pin(World::start(&mut random)).await?;
    }

    let mut run = Run { random, world, checker: Checker::default() };
    Box::pin(run.prepare()).await?;
    let mut made = Vec::new();
    for _ in 0..3 * STEPS {
        if run.has_few_records() {
            Box::pin(run.fill()).await?;
        }
        if run.random.happens(50) {
            Box::pin(run.observe_at(|way| way.place == place)).await?;
        }
        let request = run.rare_request(place, &made);
        made.push(form(&request));
        Box::pin(run.perform(&[request])).await?;
    }
    drop(run.checker);
    Ok(run.world.shut_down().await?)
}

impl Run {
    async fn prepare(&mut self) -> Checked {
        let members = self.generator().bulk(Kind::Put, &[(Table::Member, 8)], false);
        self.directly(members).await?;
        for &table in self.world.eventual_tables() {
            let records = self.generator().call(Kind::PutAll, table);
            self.directly(records).await?;
        }
        for _ in 0..3 {
            self.observe().await?;
        }
        Ok(())
    }

    fn has_few_records(&self) -> bool {
        self.checker.model().rows(Table::Issue).count() < 3
    }

    async fn fill(&mut self) -> Checked {
        let counts = [(Table::Project, 2), (Table::Issue, 9), (Table::Claim, 1)];
        let records = self.generator().bulk(Kind::Put, &counts, false);
        self.directly(records).await
    }

    async fn step(&mut self) -> Checked {
        if self.has_few_records() {
            return self.fill().await;
        }
        match self.random.below(200) {
            0 => self.create_many().await,
            1..13 => self.observe().await,
            13..20 if self.world.has(Place::User) => self.change_user().await,
            20..24 if self.world.has(Place::User) => self.change_membership().await,
            24..34 if self.world.has(Place::User) => self.race_for_key().await,
            34..56 if self.world.has(Place::Follower) => self.lag().await,
            56..80 => self.race_agreed().await,
            80..100 => self.race_eventual().await,
            100..110 => self.expire().await,
            110..120 => self.remove_project().await,
            120..126 if self.world.has(Place::Leader) => self.crash_node().await,
            126..150 if self.world.is_in_rollout() => self.next_release().await,
            150..160 if self.world.nodes() > 1 => self.move_leader().await,
            _ => {
                let table = self.table();
                let request = self.request(table, None, |_, _, _| true);
                self.perform(&[request]).await
            }
        }
    }

    fn generator(&mut self) -> Generator<'_> {
        let caller = Caller { new_field: self.world.direct_way().caller.new_field, ..Caller::default() };
        Generator::new(&mut self.random, self.checker.model(), caller, None)
    }

    fn table(&mut self) -> Table {
        match self.random.happens(300) {
            true => pick(&mut self.random, self.world.eventual_tables()),
            false => agreed_table(&mut self.random),
        }
    }

    /// Draws ways and kinds of calls until they fit.
    fn request(&mut self, table: Table, focus: Option<&RowId>, fits: impl Fn(&World, &Way, Kind) -> bool) -> Request {
        loop {
            let way = self.world.random_way(&mut self.random);
            let mut kinds = way.kinds(table);
            kinds.retain(|kind| fits(&self.world, &way, *kind));
            if !kinds.is_empty() {
                let kind = pick(&mut self.random, &kinds);
                let call = Generator::new(&mut self.random, self.checker.model(), way.caller, focus.cloned())
                    .call(kind, table);
                return Request { way, call };
            }
        }
    }

    /// Prefers the forms that have not been made. A transaction always counts as new, since it has calls of its own.
    fn rare_request(&mut self, place: Place, made: &[Form]) -> Request {
        loop {
            let table = self.table();
            let request = self.request(table, None, |_, way, _| way.place == place);
            if matches!(request.call.op, Op::Transaction(_))
                || !made.contains(&form(&request))
                || self.random.happens(20)
            {
                return request;
            }
        }
    }

    async fn directly(&mut self, call: Call) -> Checked {
        self.perform(&[Request { way: self.world.direct_way(), call }]).await
    }

    /// Moves the leadership during a call.
    async fn move_leader(&mut self) -> Checked {
        let to = self.random.index(self.world.nodes());
        let table = agreed_table(&mut self.random);
        let requests = [self.request(table, None, |_, _, kind| is_atomic_write(kind))];

        let moving = self.world.move_leader(to);
        let (moved, performed) = futures::join!(moving, self.perform(&requests));
        moved?;
        self.world.set_leader(to);
        performed
    }

    async fn crash_node(&mut self) -> Checked {
        let node = self.random.index(self.world.nodes());
        let delay = self.random.duration(Duration::ZERO..Duration::from_millis(8));
        let table = agreed_table(&mut self.random);
        let request = self.request(table, None, |world, way, kind| way.site >= world.nodes() && is_atomic_write(kind));
        // A transaction that only reads has the records of its node, which may lag after a crash.
        if !request.call.op.writes() {
            return self.perform(&[request]).await;
        }
        Box::pin(self.checker.perform_during_crash(&mut self.world, request, node, delay)).await
    }

    /// Advances the rollout. Once all nodes have the next release, the application begins to use its new field.
    async fn next_release(&mut self) -> Checked {
        let issues = self.checker.model().rows(Table::Issue).count() as u64;
        if self.world.has_only_old_programs() && issues > 1 && self.random.happens(400) {
            Box::pin(self.world.upgrade_after_mistake(issues)).await?;
            self.checker.follow_restart(&self.world, 0..self.world.nodes()).await?;
            let clients = self.world.draw_old_sites(&mut self.random);
            return self.upgrade(clients).await;
        }

        let begins_use = self.world.is_ready_for_new_field();
        let sites =
            if begins_use { self.world.await_switch().await? } else { self.world.draw_old_sites(&mut self.random) };
        self.upgrade(sites).await?;

        for table in Table::CHANGED.into_iter().filter(|_| begins_use) {
            let records = self.generator().call(Kind::PutAll, table);
            self.directly(records).await?;
        }
        Ok(())
    }

    async fn upgrade(&mut self, sites: Vec<usize>) -> Checked {
        for site in sites {
            Box::pin(self.world.upgrade(site)).await?;
            self.checker.follow_restart(&self.world, site..site + 1).await?;
        }
        Ok(())
    }

    /// Generated numbers must not cost a round each. The transaction aborts, so that the tables stay small.
    async fn create_many(&mut self) -> Checked {
        const CREATES: usize = 24;
        let way = self.request(Table::Project, None, |_, _, kind| kind == Kind::Transaction).way;
        let call = self.generator().bulk(Kind::Create, &[(Table::Project, CREATES)], true);

        let before = self.world.rounds().await?;
        self.perform(&[Request { way, call }]).await?;
        let rounds = self.world.rounds().await? - before;
        if rounds >= CREATES as u64 { Err(format!("{CREATES} numbers took {rounds} rounds").into()) } else { Ok(()) }
    }

    /// A project has the largest cascades.
    async fn remove_project(&mut self) -> Checked {
        let request = self.request(Table::Project, None, |_, _, kind| kind == Kind::Remove);
        self.perform(&[request]).await
    }

    /// Lets a claim expire. Then makes a call that concerns it, before the log has removed it.
    async fn expire(&mut self) -> Checked {
        let key = self.generator().values().key_with(Table::Claim, 1_000);
        let Some(claim) = self.checker.model().get(Table::Claim, &key) else {
            let claims = self.generator().call(Kind::PutAll, Table::Claim);
            return self.directly(claims).await;
        };
        let mut related = vec![(Table::Claim, key.clone()), (Table::Issue, vec![number(&claim["issue"])])];
        related.extend(claim["paid_by"].as_u64().map(|project| (Table::Project, vec![project])));

        let lifetime = Duration::from_millis(5);
        let op = Op::Update(key, Edit::Set("expires".to_owned(), json!(now() + lifetime)));
        let update = Request { way: self.world.direct_way(), call: Call { table: Table::Claim, op } };
        self.checker.perform_unsettled(&self.world, update).await?;
        self.world.catch_up().await?;
        sleep(lifetime + Duration::from_millis(1)).await;

        let focus = pick(&mut self.random, &related);
        let request = self.request(focus.0, Some(&focus), |_, _, kind| {
            focus.0 == Table::Claim || matches!(kind, Kind::Remove | Kind::RemoveAll | Kind::Transaction)
        });
        self.perform(&[request]).await
    }

    async fn observe(&mut self) -> Checked {
        self.observe_at(|_| true).await
    }

    async fn observe_at(&mut self, fits: impl Fn(&Way) -> bool) -> Checked {
        if self.world.has(Place::Store) {
            return Ok(());
        }
        let way = std::iter::repeat_with(|| self.world.random_way(&mut self.random)).find(fits);
        let way = Way { request_id: None, ..way.expect("the draws have no end") };
        let table = if way.caller.user.is_some() && self.random.happens(400) { Table::Note } else { self.table() };
        let mode = pick(&mut self.random, Mode::ALL);
        let select = self.generator().values().select(table);

        self.checker.add_observer(&self.world, Observer::open(way, mode, table, select).await?).await
    }

    /// Gives a client with an open observer another token. Then writes records of both users.
    async fn change_user(&mut self) -> Checked {
        let way = self.request(Table::Task, None, |_, way, _| way.place == Place::User).way;
        let table = pick(&mut self.random, &[Table::Member, Table::Issue, Table::Task, Table::Note]);
        let observer = Observer::open(way.clone(), pick(&mut self.random, Mode::ALL), table, Select::default()).await?;
        self.checker.add_observer(&self.world, observer).await?;

        let user = if way.caller.user == Some(1) { 2 } else { 1 };
        note(format_args!("User {} gets the token of user {user}", way.site));
        self.world.set_user(way.site, user);
        self.checker.follow_user(&self.world, way.site, user).await?;

        let records = self.generator().call(Kind::PutAll, table);
        self.directly(records).await
    }

    async fn change_membership(&mut self) -> Checked {
        let kind = if self.checker.model().rows(Table::Member).count() > 2 { Kind::Remove } else { Kind::Put };
        let call = self.generator().call(kind, Table::Member);
        self.directly(call).await
    }

    /// Makes a call on a follower that has missed an acknowledged write.
    async fn lag(&mut self) -> Checked {
        let table = agreed_table(&mut self.random);
        let focus = self.generator().focus(table);
        let missed =
            self.request(table, Some(&focus), |_, way, kind| way.place == Place::Leader && is_atomic_write(kind));
        let late = loop {
            let table = self.related_table(table);
            let late = self.request(table, Some(&focus), |_, way, kind| {
                way.place == Place::Follower && !matches!(kind, Kind::PutAll | Kind::CreateAll | Kind::Import)
            });
            if late.call.op.writes() || late.way.is_linearizable() {
                break late;
            }
        };

        note(format_args!("Follower {} misses the next call", late.way.site));
        self.world.cut_off(late.way.site);
        self.checker.perform_unsettled(&self.world, missed).await?;
        self.world.heal();
        self.perform(&[late]).await
    }

    fn related_table(&mut self, table: Table) -> Table {
        if self.random.happens(700) { table } else { agreed_table(&mut self.random) }
    }

    /// Returns which calls may take part in the next race. Under rules, half of the races are between users.
    fn racing_writes(&mut self) -> impl Fn(&Way, Kind) -> bool + use<> {
        let needs_user = self.world.has(Place::User) && self.random.happens(500);
        move |way, kind| is_atomic_write(kind) && (!needs_user || way.caller.user.is_some())
    }

    async fn race_agreed(&mut self) -> Checked {
        let table = agreed_table(&mut self.random);
        let focus = self.generator().focus(table);
        let tables = [table, self.related_table(table)];
        let fits = self.racing_writes();
        let requests = tables.map(|table| self.request(table, Some(&focus), |_, way, kind| fits(way, kind)));
        self.perform(&requests).await
    }

    /// Eventually consistent writes have an order only within one copy. A device uploads two of them as one.
    async fn race_eventual(&mut self) -> Checked {
        let table = pick(&mut self.random, self.world.eventual_tables());
        let focus = self.generator().focus(table);
        let is_racing_write = self.racing_writes();
        let fits = |way: &Way, kind| is_racing_write(way, kind) && way.place != Place::Device;
        let first = self.request(table, Some(&focus), |_, way, kind| fits(way, kind) && kind != Kind::RemoveAll);
        let mut second = self.request(table, Some(&focus), |world, way, kind| {
            // The rules may refuse a later step of a removal if a record changes during the call.
            let may_stop_halfway = kind == Kind::RemoveAll && way.caller.user.is_some();
            fits(way, kind) && world.share_copy(&first.way, way, table) && !may_stop_halfway
        });

        // Within one value of an index, no write can move a record to a part that the removal has passed.
        if let Op::RemoveAll(select) = &mut second.call.op {
            let priority = self.checker.model().get(table, &focus.1).map_or(0, |row| number(&row["priority"]));
            let by = Selection { index: Some("priority"), bounds: Bounds::Is(priority) };
            *select = Select { by, limit: pick(&mut self.random, &[None, Some(1), Some(2)]), ..Select::default() };
        }
        self.perform(&[first, second]).await
    }

    /// Two users put the same eventually consistent record. The rule for one put must see the other one.
    async fn race_for_key(&mut self) -> Checked {
        let table = pick(&mut self.random, self.world.eventual_tables());
        let focus = self.generator().focus(table);
        let fits = |way: &Way, kind| kind == Kind::Put && way.caller.user.is_some() && way.place != Place::Device;
        let first = self.request(table, Some(&focus), |_, way, kind| fits(way, kind));
        let second = self.request(table, Some(&focus), |world, way, kind| {
            fits(way, kind)
                && world.share_copy(&first.way, way, table)
                && (way.site != first.way.site || world.has(Place::Follower))
        });
        self.perform(&[first, second]).await
    }

    async fn perform(&mut self, requests: &[Request]) -> Checked {
        self.checker.perform(&self.world, requests).await
    }
}

fn is_atomic_write(kind: Kind) -> bool {
    Kind::WRITES.contains(&kind) || matches!(kind, Kind::Patch | Kind::Transaction | Kind::Operations)
}
