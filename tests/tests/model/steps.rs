//! The run of one seed: draws each step, makes its calls, and compares everything with the model.

use std::time::Duration;

use netabase::testing::{Random, note, now};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::Checked;
use crate::call::{Bounds, Call, Edit, Op, Outcome, Select, Selection, Table, number, show};
use crate::generate::{Generator, Kind, agreed_table, pick};
use crate::observers::{Mode, Observer};
use crate::reference::{Caller, Judge, Model, RowId};
use crate::ways::{Place, Way};
use crate::world::World;

const STEPS: usize = 50;
const OBSERVERS_MAX: usize = 4;
/// How soon copies, watches and live queries must follow a write. The manual names up to 2 seconds.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(4);

/// A call with its way.
struct Request {
    way: Way,
    call: Call,
}

struct Run {
    random: Random,
    world: World,
    model: Model,
    observers: Vec<Observer>,
}

pub(crate) async fn run(mut random: Random) -> Checked {
    let world = Box::pin(World::start(&mut random)).await?;
    let mut run = Run { random, world, model: Model::default(), observers: Vec::new() };
    Box::pin(run.prepare()).await?;
    for _ in 0..STEPS {
        Box::pin(run.step()).await?;
    }
    drop(run.observers);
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
        for _ in 1..OBSERVERS_MAX {
            self.observe().await?;
        }
        Ok(())
    }

    async fn step(&mut self) -> Checked {
        if self.model.rows(Table::Issue).count() < 3 {
            let records =
                self.generator().bulk(Kind::Put, &[(Table::Project, 2), (Table::Issue, 9), (Table::Claim, 1)], false);
            return self.directly(records).await;
        }
        match self.random.below(200) {
            0 => self.create_many().await,
            1..5 => self.expire().await,
            5..13 => self.observe().await,
            13..19 if self.world.has(Place::User) => self.change_user().await,
            19..23 if self.world.has(Place::User) => self.change_membership().await,
            23..45 if self.world.has(Place::Follower) => self.lag().await,
            45..65 => self.race_agreed().await,
            65..85 => self.race_eventual().await,
            _ => {
                let table = self.table();
                let request = self.request(table, None, |_, _, _| true);
                self.perform(&[request]).await
            }
        }
    }

    fn generator(&mut self) -> Generator<'_> {
        Generator::new(&mut self.random, &self.model, Caller::default(), None)
    }

    fn table(&mut self) -> Table {
        match self.random.happens(300) {
            true => pick(&mut self.random, self.world.eventual_tables()),
            false => agreed_table(&mut self.random),
        }
    }

    fn focus(&mut self, table: Table) -> RowId {
        (table, self.generator().values().key_with(table, 600))
    }

    /// Draws ways and kinds of calls until they fit.
    fn request(&mut self, table: Table, focus: Option<&RowId>, fits: impl Fn(&World, &Way, Kind) -> bool) -> Request {
        loop {
            let way = self.world.random_way(&mut self.random);
            let mut kinds = way.kinds(table);
            kinds.retain(|kind| fits(&self.world, &way, *kind));
            if !kinds.is_empty() {
                let kind = pick(&mut self.random, &kinds);
                let call = Generator::new(&mut self.random, &self.model, way.caller, focus.cloned()).call(kind, table);
                return Request { way, call };
            }
        }
    }

    async fn directly(&mut self, call: Call) -> Checked {
        self.perform(&[Request { way: self.world.direct_way(), call }]).await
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

    /// Lets a stored record expire. The next steps find it still on disk.
    async fn expire(&mut self) -> Checked {
        let lifetime = Duration::from_millis(50);
        let edit = Edit::Set("expires".to_owned(), json!(now() + lifetime));
        let op = Op::Update(self.generator().values().key(Table::Claim), edit);
        let requests = [Request { way: self.world.direct_way(), call: Call { table: Table::Claim, op } }];

        let outcomes = self.send(&requests).await?;
        sleep(lifetime + Duration::from_millis(1)).await;
        self.check(&requests, &outcomes).await
    }

    async fn observe(&mut self) -> Checked {
        if self.world.has(Place::Store) {
            return Ok(());
        }
        let way = Way { request_id: None, ..self.world.random_way(&mut self.random) };
        let table = if way.caller.user.is_some() && self.random.happens(400) { Table::Note } else { self.table() };
        let mode = pick(&mut self.random, &[Mode::Live, Mode::WatchWithCurrent, Mode::WatchFromNow]);
        let select = self.generator().values().select(table);

        let observer = Observer::open(way, mode, table, select).await?;
        note(format_args!("opened {observer}"));
        self.observers.insert(0, observer);
        self.observers.truncate(OBSERVERS_MAX);
        self.settle(&self.model.clone()).await
    }

    async fn change_user(&mut self) -> Checked {
        let way = self.request(Table::Task, None, |_, way, _| way.place == Place::User).way;
        let user = if way.caller.user == Some(1) { 2 } else { 1 };
        note(format_args!("User {} gets the token of user {user}", way.site));

        self.world.set_user(way.site, user);
        self.observers.iter_mut().for_each(|observer| observer.follow_user(way.site, user));
        self.settle(&self.model.clone()).await
    }

    async fn change_membership(&mut self) -> Checked {
        let kind = if self.model.rows(Table::Member).count() > 2 { Kind::Remove } else { Kind::Put };
        let call = self.generator().call(kind, Table::Member);
        self.directly(call).await
    }

    /// Makes a call on a follower that has missed an acknowledged write.
    async fn lag(&mut self) -> Checked {
        let table = agreed_table(&mut self.random);
        let focus = self.focus(table);
        let missed =
            [self.request(table, Some(&focus), |_, way, kind| way.place == Place::Leader && is_atomic_write(kind))];
        let late = loop {
            let table = self.related_table(table);
            let late = self.request(table, Some(&focus), |_, way, kind| {
                way.place == Place::Follower && !matches!(kind, Kind::PutAll | Kind::Import)
            });
            if late.call.op.writes() || late.way.is_linearizable() {
                break [late];
            }
        };

        note(format_args!("Follower {} misses the next call", late[0].way.site));
        self.world.cut_off(late[0].way.site);
        let outcomes = self.send(&missed).await?;
        self.world.heal();
        let after = judge(&self.model, missed.iter().zip(&outcomes))?;

        let outcomes = self.send(&late).await?;
        let after = judge(&after, late.iter().zip(&outcomes))?;
        self.adopt(vec![Ok(after)], table).await
    }

    fn related_table(&mut self, table: Table) -> Table {
        if self.random.happens(700) { table } else { agreed_table(&mut self.random) }
    }

    async fn race_agreed(&mut self) -> Checked {
        let table = agreed_table(&mut self.random);
        let focus = self.focus(table);
        let tables = [table, self.related_table(table)];
        let requests = tables.map(|table| self.request(table, Some(&focus), |_, _, kind| is_atomic_write(kind)));
        self.perform(&requests).await
    }

    /// Eventually consistent writes have an order only within one copy. A device uploads two of them as one.
    async fn race_eventual(&mut self) -> Checked {
        let table = pick(&mut self.random, self.world.eventual_tables());
        let focus = self.focus(table);
        let fits = |way: &Way, kind| is_atomic_write(kind) && way.place != Place::Device;
        let first = self.request(table, Some(&focus), |_, way, kind| fits(way, kind) && kind != Kind::RemoveAll);
        let mut second = self.request(table, Some(&focus), |world, way, kind| {
            // The rules may refuse a later step of a removal if a record changes during the call.
            let may_stop_halfway = kind == Kind::RemoveAll && way.caller.user.is_some();
            fits(way, kind) && world.share_copy(&first.way, way, table) && !may_stop_halfway
        });

        // Within one value of an index, no write can move a record to a part that the removal has passed.
        if let Op::RemoveAll(select) = &mut second.call.op {
            let priority = self.model.get(table, &focus.1).map_or(0, |row| number(&row["priority"]));
            let by = Selection { index: Some("priority"), bounds: Bounds::Is(priority) };
            *select = Select { by, limit: pick(&mut self.random, &[None, Some(1), Some(2)]), ..Select::default() };
        }
        self.perform(&[first, second]).await
    }

    async fn perform(&mut self, requests: &[Request]) -> Checked {
        let outcomes = self.send(requests).await?;
        self.check(requests, &outcomes).await
    }

    /// Makes the calls at the same time.
    async fn send(&self, requests: &[Request]) -> Checked<Vec<Outcome>> {
        for Request { way, call } in requests {
            note(format_args!("{way}: {call}"));
        }
        let calls = requests.iter().map(|request| self.world.run(&request.way, &request.call));
        let outcomes = futures::future::try_join_all(calls).await?;
        note(format_args!("  -> {}", show(&outcomes)));
        Ok(outcomes)
    }

    async fn check(&mut self, requests: &[Request], outcomes: &[Outcome]) -> Checked {
        let calls = requests.iter().zip(outcomes);
        let in_order = judge(&self.model, calls.clone());
        let orders = match requests {
            [only] if !only.call.op.writes() => return in_order.map(drop),
            [_] => vec![in_order],
            _ => vec![in_order, judge(&self.model, calls.rev())],
        };
        self.adopt(orders, requests[0].call.table).await
    }

    /// Continues with the model of an order that explains both the outcomes and the stored records.
    async fn adopt(&mut self, orders: Vec<Checked<Model>>, table: Table) -> Checked {
        if !table.is_eventual() {
            self.world.catch_up().await?;
        }
        let mut wait = Wait::new();
        loop {
            let mut reasons = Vec::new();
            for order in &orders {
                let compared = match order {
                    Ok(model) if table.is_eventual() => self.world.compare_copies(model, table).await.map(|()| model),
                    Ok(model) => self.world.compare_agreed(model).await.map(|()| model),
                    Err(error) => Err(error.to_string().into()),
                };
                match compared {
                    Ok(model) => {
                        let before = std::mem::replace(&mut self.model, model.clone());
                        return self.settle(&before).await;
                    }
                    Err(error) => reasons.push(error.to_string()),
                }
            }
            if !table.is_eventual() || !wait.again().await {
                return Err(reasons.join("\n  in the other order: ").into());
            }
        }
    }

    /// Waits until the device and all observers have followed the last step.
    async fn settle(&mut self, before: &Model) -> Checked {
        let have_rights_changed = !before.rows(Table::Member).eq(self.model.rows(Table::Member));
        let mut wait = Wait::new();
        loop {
            let mut compared = Ok(());
            if have_rights_changed {
                compared = self.world.compare_copies(&self.model, Table::Note).await;
            }
            for observer in &mut self.observers {
                observer.receive([before, &self.model]).await.map_err(|error| format!("{observer}: {error}"))?;
                compared = compared.and_then(|()| observer.compare(&self.model));
            }
            if compared.is_ok() || !wait.again().await {
                return compared;
            }
        }
    }
}

fn is_atomic_write(kind: Kind) -> bool {
    Kind::WRITES.contains(&kind) || matches!(kind, Kind::PutChanged | Kind::Transaction | Kind::Operations)
}

/// Returns the model after calls that began at the same time, and took effect in this order.
fn judge<'c>(before: &Model, calls: impl Iterator<Item = (&'c Request, &'c Outcome)>) -> Checked<Model> {
    let mut judge = Judge::new(before);
    for (request, outcome) in calls {
        judge.check(request.way.caller, &request.call, outcome).map_err(|error| format!("{}: {error}", request.way))?;
    }
    Ok(judge.into_model())
}

/// Growing pauses between the checks of a condition.
struct Wait(Instant);

impl Wait {
    fn new() -> Wait {
        Wait(Instant::now())
    }

    /// Returns `false` after the timeout.
    async fn again(&mut self) -> bool {
        sleep(self.0.elapsed().clamp(Duration::from_millis(4), Duration::from_millis(100))).await;
        self.0.elapsed() < SETTLE_TIMEOUT
    }
}
