//! The run of one seed.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{LocalBoxStream, SelectAll};
use netabase::http::Api;
use netabase::testing::{Cluster, Device, Random, note};
use netabase::{JsonRecords, Netabase, Result, ScopeState};
use netabase_tests::wait_until;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::app::{first, second};
use super::way::{Answer, Http, Way};
use crate::Checked;
use crate::generate::pick;

const STEPS: u64 = 50;
/// Each text begins with the name of its writer.
const NAMES: [&str; 3] = ["eve", "marked-ada", "marked-backend"];
const MARKER: &str = "marked";
const EVE: usize = 0;
const BACKEND: usize = 2;
const OWNERS: [&str; 3] = ["eve", "ada", "ada"];
const TABLES: [&str; 3] = ["order", "ticket", "note"];
/// Orders repeat the request ids below this one. Puts count up from it, so all writers use the same ones.
const FIRST_PUT: u8 = 3;

struct Run {
    random: Random,
    cluster: Cluster<first::App>,
    /// How many nodes have the second release.
    upgraded: usize,
    clients: Vec<Netabase<first::App>>,
    devices: Vec<Netabase<first::App>>,
    watches: SelectAll<LocalBoxStream<'static, String>>,
    next_request: [u8; 3],
    /// The text of each accepted write, with its first answer.
    accepted: BTreeMap<String, String>,
    hidden_keys: Vec<(&'static str, Value)>,
}

pub(super) async fn run(mut random: Random) -> Checked {
    let cluster = Cluster::start(pick(&mut random, &[1, 1, 2, 3])).client_rules(first::rules()).await?;
    let mut run = Run {
        random,
        cluster,
        upgraded: 0,
        clients: Vec::new(),
        devices: Vec::new(),
        watches: SelectAll::new(),
        next_request: [FIRST_PUT; 3],
        accepted: BTreeMap::new(),
        hidden_keys: vec![("note", json!(["ada", 999]))],
    };
    for (user, owner) in OWNERS.into_iter().enumerate().take(BACKEND) {
        let token = run.new_token(user);
        run.clients.push(run.cluster.client_with_token(&token).await?);
        run.devices.push(run.cluster.start_device(&Device::default(), &token).await?);
        run.devices[user].subscribe(owner).await?;
        run.devices[user].subscribe("ada").await?;
    }

    for step in 0..STEPS {
        let user = run.random.index(BACKEND);
        let action = run.random.below(24);
        note(format_args!("step {step}: action {action} of {}", OWNERS[user]));
        match action {
            0..=5 => run.order(user).await?,
            6..=10 => run.put(user, step).await?,
            11..=12 => run.put(BACKEND, step).await?,
            13..=18 => run.intrude().await?,
            19 => assert!(run.cluster.forge_sessions(run.random.index(run.cluster.len()), "eve 0").await? > 0),
            20..=21 => run.reconnect(user).await?,
            22 => run.watch().await?,
            _ => run.restart_a_node().await?,
        }
        while let Ok(Some(event)) = timeout(Duration::from_millis(2), run.watches.next()).await {
            hide_from_eve(&Ok(event))?;
        }
    }
    run.finish().await
}

fn hide_from_eve(answer: &Answer) -> Checked {
    let (Ok(text) | Err(text)) = answer;
    if text.contains(MARKER) { Err(format!("Eve has got {text}").into()) } else { Ok(()) }
}

impl Run {
    fn new_token(&mut self, user: usize) -> String {
        format!("{} {}", OWNERS[user], self.random.below(1_000))
    }

    fn any_node(&mut self) -> Result<JsonRecords> {
        let host = self.random.index(self.cluster.len());
        if host < self.upgraded {
            self.cluster.node_with::<second::App>(host).json()
        } else {
            self.cluster.node(host).json()
        }
    }

    fn http(&mut self, user: usize) -> Result<Http> {
        Ok(Http { router: Api::new(self.any_node()?).with_client_rules()?.router()?, token: self.new_token(user) })
    }

    fn any_way(&mut self, user: usize) -> Result<Way> {
        match self.random.below(3) {
            _ if user == BACKEND => self.any_node().map(Way::Handle),
            0 => self.clients[user].json().map(Way::Handle),
            1 => self.devices[user].json().map(Way::Handle),
            _ => self.http(user).map(Way::Http),
        }
    }

    /// Creates an order, or repeats that.
    async fn order(&mut self, user: usize) -> Checked {
        let request = self.random.below(FIRST_PUT.into()) as u8;
        let is_http = self.random.happens(400);
        let text = format!("{} orders {request} {is_http}.", NAMES[user]);
        let answer = if is_http {
            let order = json!({"owner": OWNERS[user], "text": text});
            self.http(user)?.call("POST", "/records/order", Some(request), Some(&order)).await?
        } else {
            let order = &first::Order { id: 0, owner: OWNERS[user].into(), text: text.clone() };
            let db = pick(&mut self.random, &[&self.clients[user], &self.devices[user]]);
            let (receipt, created) = db.request_id([request; 16]).create_record(order.clone()).await?;
            assert_eq!(receipt.is_repetition(), self.accepted.contains_key(&text), "{text}");
            format!("{:?} {} {created:?}", receipt.round(), receipt.existed())
        };
        self.accept(user, text, answer)
    }

    async fn put(&mut self, user: usize, id: u64) -> Checked {
        let (table, key) = pick(&mut self.random, &[("ticket", json!(id)), ("note", json!([OWNERS[user], id]))]);
        let text = format!("{} puts {id}.", NAMES[user]);
        self.next_request[user] += 1;

        let record = json!({"id": id, "owner": OWNERS[user], "text": text});
        let answer = self.any_way(user)?.put(table, &key, &record, self.next_request[user]).await?;
        self.hidden_keys.extend((user != EVE).then_some((table, key)));
        self.accept(user, text, answer)
    }

    fn accept(&mut self, user: usize, text: String, answer: String) -> Checked {
        let first = self.accepted.entry(text).or_insert_with(|| answer.clone());
        if *first != answer {
            return Err(format!("a repetition has got {answer} instead of {first}").into());
        }
        if user == EVE { hide_from_eve(&Ok(answer)) } else { Ok(()) }
    }

    async fn intrude(&mut self) -> Checked {
        let way = self.any_way(EVE)?;
        let (table, key) = pick(&mut self.random, &self.hidden_keys);
        let extreme = pick(&mut self.random, &[u64::MAX, u64::MAX - 1, u64::MAX / 2, 1 << 62]);
        let order = |id: &Value, owner: &Value| json!({"id": id, "owner": owner, "text": "taken"});
        let eve = json!("eve");
        self.next_request[EVE] += 1;
        let request = self.next_request[EVE];

        let answer = match self.random.below(6) {
            0 => way.get(table, &key).await,
            1 => way.list(pick(&mut self.random, &TABLES)).await,
            2 => way.put(table, &key, &order(key.get(1).unwrap_or(&key), key.get(0).unwrap_or(&eve)), request).await,
            3 => way.patch(table, &key, &json!({"text": "taken"})).await,
            4 => way.remove(table, &key).await,
            _ => way.put("order", &json!(extreme), &order(&json!(extreme), &eve), request).await,
        };
        hide_from_eve(&answer)
    }

    async fn watch(&mut self) -> Result<()> {
        let watch = self.any_way(EVE)?.watch(pick(&mut self.random, &TABLES)).await?;
        self.watches.push(watch);
        Ok(())
    }

    async fn reconnect(&mut self, user: usize) -> Result<()> {
        let token = self.new_token(user);
        self.devices[user].set_token(&token)?;
        let client = self.cluster.user_with(&token).await?;
        std::mem::replace(&mut self.clients[user], client).shutdown().await
    }

    async fn restart_a_node(&mut self) -> Result<()> {
        let host = self.upgraded % self.cluster.len();
        self.upgraded += 1;
        self.cluster.stop(host).await?;
        self.cluster.change_schema::<second::App>()?;
        self.cluster.change_client_rules(second::rules());
        self.cluster.restart(host).await?;

        // A write that is sent to the stopped node could end with an unknown outcome.
        for db in self.clients.iter().chain(&self.devices) {
            db.linearizable().get_record::<first::Order>(0).await?;
        }
        Ok(())
    }

    async fn finish(mut self) -> Checked {
        for (device, owner) in self.devices.iter().zip(OWNERS) {
            let is_synced =
                |status: &netabase::ScopeStatus<String>| status.scope == owner && status.state == ScopeState::Synced;
            wait_until(async || device.scopes().await.is_ok_and(|scopes| scopes.iter().any(is_synced))).await;
        }
        hide_from_eve(&Ok(format!("{:?}", self.devices[EVE].refused_writes::<first::Note>().await)))?;

        let node = self.any_way(BACKEND)?;
        let mut wrong = None;
        for _ in 0..100 {
            let stored = futures::future::try_join_all(TABLES.map(|table| node.list(table))).await?.concat();
            let Some(text) = self.accepted.keys().find(|text| stored.matches(*text).count() != 1) else {
                return Ok(());
            };
            wrong = Some(format!("{text:?} is not stored once: {stored}"));
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Err(wrong.unwrap_or_default().into())
    }
}
