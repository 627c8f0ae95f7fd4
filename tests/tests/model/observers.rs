//! Watches and live queries that stay open during the steps. Each one keeps the records that an application would show.

use std::collections::BTreeMap;
use std::fmt;

use futures::stream::{self, LocalBoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use netabase::testing::note;
use netabase::{Change, Error, JsonChange, JsonRecords, Netabase, RecordOf, Result, Schema};
use serde_json::{Value, json};

use crate::Checked;
use crate::call::{Bounds, Key, Row, Select, Table, plain, show};
use crate::coverage::covered;
use crate::reference::{Model, is_expired, selects};
use crate::schema::{Typed, with_release, with_type};
use crate::ways::{self, Interface, Place, Way};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Mode {
    Live,
    WatchWithCurrent,
    /// Starts the watch, and then reads the records.
    WatchFromNow,
}

impl Mode {
    pub(crate) const ALL: &[Mode] = &[Mode::Live, Mode::WatchWithCurrent, Mode::WatchFromNow];
}

enum Event {
    Result(Vec<Row>),
    Change {
        previous: Option<Row>,
        record: Option<Row>,
    },
    /// The watch must start again.
    Lagged,
}

type Events = LocalBoxStream<'static, Result<Event>>;

pub(crate) struct Observer {
    way: Way,
    mode: Mode,
    table: Table,
    select: Select,
    events: Events,
    /// The last result of a live query.
    result: Option<Vec<Row>>,
    /// The records that a watch has rebuilt.
    rebuilt: BTreeMap<Key, Row>,
    /// Whether a watch may report missed changes.
    may_lag: bool,
}

impl Observer {
    pub(crate) async fn open(way: Way, mut mode: Mode, table: Table, mut select: Select) -> Result<Observer> {
        if matches!(way.interface, Interface::Http(_)) {
            mode = Mode::WatchWithCurrent;
        }
        if mode != Mode::Live {
            select = Select {
                order_by: None,
                then_by: Vec::new(),
                reverse: false,
                offset: 0,
                limit: None,
                ..select.without(Bounds::crosses_reference)
            };
        }
        if mode == Mode::WatchFromNow && table.is_eventual() {
            // Reads show a received write just before it is durable, and a watch reports it after that.
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
        let events = stream::empty().boxed_local();
        let may_lag = way.caller.user.is_some();
        let mut observer =
            Observer { way, mode, table, select, events, result: None, rebuilt: BTreeMap::new(), may_lag };
        note(format_args!("open {observer}"));
        observer.start().await?;
        Ok(observer)
    }

    pub(crate) fn site(&self) -> usize {
        self.way.site
    }

    /// Each node has its own order of the eventually consistent changes, so such a watch cannot resume at another one.
    pub(crate) fn follow_restart_of_node(&mut self) {
        self.may_lag |=
            self.table.is_eventual() && !matches!(self.way.place, Place::Leader | Place::Follower | Place::Copy);
    }

    /// Notes that a client has another token.
    pub(crate) fn follow_user(&mut self, site: usize, user: u64) {
        if self.way.site == site {
            self.way.caller.user = Some(user);
        }
    }

    /// Takes the events that have arrived. The user must have the right to read each record in one of these models.
    pub(crate) async fn receive(&mut self, models: &[&Model]) -> Checked {
        while let Some(event) = self.events.next().now_or_never() {
            let event = match event.ok_or("it has ended")? {
                Err(Error::Lagged { .. }) => Event::Lagged,
                event => event?,
            };
            match event {
                Event::Lagged if self.may_lag && self.mode != Mode::Live => self.start().await?,
                Event::Lagged => return Err("it reports missed changes, although no rights can change".into()),
                Event::Result(rows) => {
                    self.check_readable(models, rows.iter())?;
                    self.result = Some(rows);
                }
                Event::Change { previous, record } => {
                    self.check_readable(models, previous.iter().chain(&record))?;
                    self.apply(previous.map(plain), record.map(plain))?;
                }
            }
        }
        Ok(())
    }

    fn check_readable<'r>(&self, models: &[&Model], mut rows: impl Iterator<Item = &'r Row>) -> Checked {
        match rows.find(|row| !models.iter().any(|model| model.may_read(self.way.caller.user, self.table, row))) {
            Some(row) => Err(format!("it delivers {}, which the rules hide", show(row)).into()),
            None => Ok(()),
        }
    }

    fn apply(&mut self, previous: Option<Row>, record: Option<Row>) -> Checked {
        let key = self.table.key_of(record.as_ref().or(previous.as_ref()).ok_or("a change has no record")?);
        let is_selected = |row: &Row| selects(&Model::default(), None, self.table, &self.select, row);
        if let Some(row) = previous.iter().chain(&record).find(|row| !is_selected(row)) {
            return Err(format!("it delivers {}, which its query does not select", show(row)).into());
        }
        let shown = match record {
            Some(record) => self.rebuilt.insert(key, record),
            None => self.rebuilt.remove(&key),
        };

        // A watch does not start with an expired record, but reports its removal.
        let shown = shown.filter(|row| !is_expired(row));
        let previous = previous.filter(|row| !is_expired(row));
        if shown != previous {
            return Err(
                format!("a change replaces {}, but the last one stored {}", show(&previous), show(&shown)).into()
            );
        }
        Ok(())
    }

    pub(crate) fn compare(&self, model: &Model) -> Checked {
        let mut expected = model.query(self.way.caller.user, self.table, &self.select);
        let shown: Vec<&Row> = if self.mode == Mode::Live {
            self.result.as_ref().ok_or_else(|| format!("{self} has no result"))?.iter().collect()
        } else {
            expected.sort_by_cached_key(|row| self.table.key_of(row));
            self.rebuilt.values().collect()
        };
        if plain(&shown) != self.way.caller.new_field.view(&expected) {
            return Err(format!("{self} shows {}, expected {}", show(&shown), show(&expected)).into());
        }
        Ok(())
    }

    async fn start(&mut self) -> Result<()> {
        self.rebuilt.clear();
        self.events = match &self.way.interface {
            Interface::Typed(db) | Interface::Linearizable(db) => {
                with_release!(db, db, with_type!(self.table, all, self.typed::<_, R>(db).await?))
            }
            Interface::Json(records) => self.json(records).await?,
            Interface::Http(router) => {
                let body = ways::http::Client::new(&self.way, router).watch(self.table, &self.select).await;
                let frames = body.into_data_stream().map_err(Error::abort);
                frames.try_filter_map(async |frame| server_sent_event(&String::from_utf8_lossy(&frame))).boxed_local()
            }
            Interface::Store(_) => unreachable!("a `Store` has no watches"),
        };
        Ok(())
    }

    async fn typed<S: Schema, R: Typed + RecordOf<S>>(&self, db: &Netabase<S>) -> Result<Events> {
        let place = self.way.place;
        let query = R::query(&self.select);
        let rows = |records: Vec<R>| records.iter().map(|record| json!(record)).collect();
        let event = |change: Change<R>| match change {
            Change::Put { record, previous, .. } => changed(json!(previous), json!(record)),
            Change::Remove { previous, .. } => changed(json!(previous), Value::Null),
        };
        Ok(match self.mode {
            Mode::Live => covered!(place, db.live(query)).await?.map_ok(rows).map_ok(Event::Result).boxed_local(),
            Mode::WatchWithCurrent => {
                covered!(place, db.watch(query)).with_current().await?.map_ok(event).boxed_local()
            }
            Mode::WatchFromNow => {
                let changes = covered!(place, db.watch(query.clone())).await?;
                current(rows(db.query(query).await?)).chain(changes.map_ok(event)).boxed_local()
            }
        })
    }

    async fn json(&self, db: &JsonRecords) -> Result<Events> {
        let place = self.way.place;
        let name = &self.table.name();
        let query = &ways::json::query(&self.select);
        let event = |change: JsonChange| Event::Change { previous: change.previous, record: change.record };
        Ok(match self.mode {
            Mode::Live => covered!(place, db.live(name, query)).await?.map_ok(Event::Result).boxed_local(),
            Mode::WatchWithCurrent => covered!(place, db.watch(name, query, None)).await?.map_ok(event).boxed_local(),
            Mode::WatchFromNow => {
                let changes = covered!(place, db.watch_from_now(name, query)).await?;
                current(db.query(name, query).await?).chain(changes.map_ok(event)).boxed_local()
            }
        })
    }
}

impl fmt::Display for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {:?} {} ({})", self.mode, self.table, show(&self.select), self.way)
    }
}

fn changed(previous: Value, record: Value) -> Event {
    let row = |value: Value| Some(value).filter(Value::is_object);
    Event::Change { previous: row(previous), record: row(record) }
}

fn current(rows: Vec<Row>) -> Events {
    stream::iter(rows).map(|row| Ok(changed(Value::Null, row))).boxed_local()
}

/// Without a socket, each frame is one event.
fn server_sent_event(frame: &str) -> Result<Option<Event>> {
    let field = |name| frame.lines().find_map(|line| line.strip_prefix(name));
    let mut data: Value = serde_json::from_str(field("data: ").unwrap_or("null")).map_err(Error::abort)?;
    match field("event: ") {
        Some("record") => Ok(Some(changed(Value::Null, data))),
        Some("change") => Ok(Some(changed(data["previous"].take(), data["record"].take()))),
        Some("problem") if data["code"] == "missed_changes" => Ok(Some(Event::Lagged)),
        Some("ready" | "quiet") | None => Ok(None),
        Some(_) => Err(Error::abort(frame.to_owned())),
    }
}
