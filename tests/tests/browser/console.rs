//! The console in Chromium, mounted under `/console` on a follower of three nodes.

mod browsing;
mod conditions;
mod forms;
#[allow(dead_code, reason = "only the schema is used")]
#[path = "../../../examples/src/tracker.rs"]
mod tracker;

use std::time::{Duration, Instant};

use axum::Router;
use axum::response::Html;
use axum::routing::get;
use netabase::console::Console;
use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase::tools::Inspector;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;

use crate::chromium::{Chromium, Tab};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const DEADLINE: Duration = Duration::from_secs(60);
const TOKEN: &str = "the-token-of-this-test";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Account {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    city: String,
}

fn account(id: u64, city: &str) -> Account {
    Account { id, city: city.into() }
}

struct Browser {
    chromium: Chromium,
    tab: Tab,
    url: String,
    _dir: TempDir,
}

async fn serve(router: Router) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, router).into_future());
    Ok(url)
}

async fn serve_console(inspector: Inspector) -> Result<String> {
    let console = Console::new(inspector)?.with_token(TOKEN)?.editing(true);
    Ok(serve(Router::new().nest("/console", console.router())).await? + "/console")
}

/// Opens the console of a follower with this token.
async fn open_accounts(token: &str) -> Result<(Browser, Cluster<Account>, Netabase<Account>)> {
    // The start of Chromium must not cause an election.
    let tuning = netabase::Tuning::default().heartbeat(Duration::from_millis(100), Duration::from_secs(3));
    let cluster = Cluster::<Account>::start(3).over_sockets().tuning(tuning).await?;
    let db = cluster.node((cluster.leader().await? + 1) % 3);
    db.put_records((0..60).map(|id| account(id, if id % 2 == 0 { "Paris" } else { "Rome" }))).await?;
    Ok((Browser::open(db.inspector()?, token).await?, cluster, db))
}

/// Opens the console of one node without records.
async fn open_empty<S: netabase::Schema>() -> Result<(Browser, Netabase<S>, TempDir)> {
    let dir = tempfile::tempdir()?;
    let db = Netabase::<S>::start().data_dir(dir.path()).await?;
    Ok((Browser::open(db.inspector()?, TOKEN).await?, db, dir))
}

impl Browser {
    async fn open(inspector: Inspector, token: &str) -> Result<Self> {
        let url = serve_console(inspector).await?;
        let dir = tempfile::tempdir()?;
        let mut chromium = Chromium::start(dir.path())?;
        let tab = chromium.open_tab(&format!("{url}?token={token}"))?;
        let mut browser = Browser { chromium, tab, url, _dir: dir };
        browser.sees(".brand", "Netabase").await?;
        Ok(browser)
    }

    fn run(&mut self, script: &str) -> Result<Value> {
        Ok(self.chromium.evaluate(
            &self.tab,
            &format!("{{ const $ = (selector) => document.querySelector(selector); {script} }}"),
        )?)
    }

    /// Waits until an element contains this text.
    async fn sees(&mut self, selector: &str, text: &str) -> Result {
        self.wait_until(&format!("$({selector:?}).textContent.includes({text:?})")).await
    }

    async fn wait_until(&mut self, condition: &str) -> Result {
        let began = Instant::now();
        // The script fails while a page loads.
        while !self.run(&format!("document.readyState == 'complete' && {condition}")).is_ok_and(|holds| holds == true) {
            assert!(began.elapsed() < DEADLINE, "not {condition}: {}", self.run("document.body.innerText")?);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// Runs a script that leads to another page, and waits for that page.
    async fn navigate(&mut self, script: &str) -> Result {
        self.run(&format!("window.isOld = true; {script}"))?;
        self.wait_until("!window.isOld").await
    }

    async fn click(&mut self, selector: &str) -> Result {
        self.navigate(&format!("$({selector:?}).click()")).await
    }

    async fn visit(&mut self, path: &str) -> Result {
        self.navigate(&format!("location = '{}{path}'", self.url)).await
    }

    fn enter(&mut self, name: &str, value: &str) -> Result {
        self.run(&format!("[...document.getElementsByName({name:?})].at(-1).value = {value:?}")).map(drop)
    }

    /// Clicks a checkbox or a radio button.
    fn tick(&mut self, selector: &str) -> Result {
        self.run(&format!("$({selector:?}).click()")).map(drop)
    }

    async fn add_condition(&mut self, field: &str, operator: &str, value: &str) -> Result {
        self.enter("where", field)?;
        self.enter("op", operator)?;
        self.enter("val", value)?;
        self.click("#next-condition button").await
    }

    /// Clicks a button, and returns the question that it asks.
    async fn confirm(&mut self, selector: &str) -> Result<Value> {
        self.run("window.confirm = (question) => sessionStorage.question = question; 0")?;
        self.click(selector).await?;
        self.run("sessionStorage.question")
    }

    fn texts(&mut self, selector: &str) -> Result<Vec<String>> {
        let script = format!("[...document.querySelectorAll({selector:?})].map((element) => element.textContent)");
        Ok(serde_json::from_value(self.run(&script)?)?)
    }

    /// Returns the body of a response of the console.
    fn fetch(&mut self, url: &str) -> Result<String> {
        Ok(serde_json::from_value(self.run(&format!("fetch({url}).then((response) => response.text())"))?)?)
    }

    async fn save(&mut self, record: Value) -> Result {
        self.enter("json", &record.to_string())?;
        self.click("#save").await
    }

    fn listed_ids(&mut self) -> Result<Vec<u64>> {
        self.texts("td.key")?.iter().map(|key| Ok(key.parse()?)).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: `tests/browser/run` runs it"]
async fn list_filter_and_page() -> Result {
    let (mut browser, _cluster, db) = open_accounts(TOKEN).await?;
    browser.sees("#types .count", "60").await?;
    browser.click("#types a").await?;
    assert_eq!(browser.listed_ids()?, Vec::from_iter(0..25));
    browser.add_condition("city", "equals", "Rome").await?;
    assert_eq!(browser.listed_ids()?, Vec::from_iter((1..50).step_by(2)));
    browser.sees("#plan", "30 recordsPlan: read the index city").await?;
    browser.click("[rel=next]").await?;
    assert_eq!(browser.listed_ids()?, [51, 53, 55, 57, 59]);
    assert_eq!(browser.run("!$('[rel=next]')")?, true);
    browser.add_condition("id", "equals", "Rome").await?;
    browser.sees("#plan", "id: expected an integer").await?;

    // The links of the releases.
    browser.visit("/records?type=account&index=city&operator=starts&value=Ro&reverse=true").await?;
    assert_eq!(browser.listed_ids()?, Vec::from_iter((11..60).rev().step_by(2)));
    browser.click("[rel=next]").await?;
    assert_eq!(browser.listed_ids()?, [9, 7, 5, 3, 1]);
    browser.visit("/records?type=account&index=&operator=from&value=59&reverse=false").await?;
    browser.sees("#plan", "1 recordPlan: read the keys").await?;
    browser.click("#apply").await?;
    assert_eq!(browser.listed_ids()?, [59]);

    // The search box can also find the start of a text.
    browser.visit("/records?type=account&search=Par&in=city").await?;
    browser.sees("#plan", "30 recordsPlan").await?;

    // An index without words once limited each search to the start of its field.
    db.put_record(account(60, "Oat milk")).await?;
    browser.visit("/records?type=account").await?;
    browser.enter("search", "milk")?;
    browser.click("#apply").await?;
    assert_eq!(browser.listed_ids()?, [60]);
    browser.visit("/records?type=account&search=milk").await?;
    assert_eq!(browser.listed_ids()?, [60]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: `tests/browser/run` runs it"]
async fn edit() -> Result {
    let (mut browser, _cluster, db) = open_accounts(TOKEN).await?;
    browser.visit("/record?type=account&key=0").await?;
    browser.click("#edit").await?;
    browser.click("#as-json").await?;
    browser.save(json!({"id": 0, "city": 5})).await?;
    browser.sees("main", "city: expected a string").await?;
    browser.save(json!(account(1, "Oslo"))).await?;
    browser.sees("main", "The key cannot change").await?;
    browser.save(json!(account(0, "Oslo"))).await?;
    browser.sees("#history", "cityParisOslo").await?;
    assert_eq!(db.get_record::<Account>(0).await?, Some(account(0, "Oslo")));

    browser.click("#edit").await?;
    db.put_record(account(0, "Bern")).await?;
    browser.click("#save").await?;
    browser.sees("main", "has changed since you opened it").await?;

    browser.visit("/edit?type=account&as=json").await?;
    browser.save(json!(account(1, "Oslo"))).await?;
    browser.sees("main", "A record with this key exists").await?;
    browser.save(json!(account(u64::MAX, "Oslo"))).await?;
    assert_eq!(db.count(Account::all()).await?, 61);
    assert_eq!(browser.confirm("#remove").await?, "Remove this record?");
    browser.sees("#history", "Removed").await?;
    browser.sees("#history", "These are all writes").await?;
    assert_eq!(db.count(Account::all()).await?, 60);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: `tests/browser/run` runs it"]
async fn live_update_and_failover() -> Result {
    let (mut browser, mut cluster, db) = open_accounts(TOKEN).await?;
    browser.visit("/records?type=account").await?;
    browser.enter("search", "half typed")?;
    db.put_record(account(3, "<img src=x onerror=alert(1)>")).await?;
    browser.sees("#records", "<img src=x").await?;
    assert_eq!(browser.run("$('[name=search]').value")?, "half typed");

    // The leader of a young cluster may have changed, and the node of the console must survive.
    let old = cluster.leader().await?;
    browser.url = serve_console(cluster.node((old + 1) % 3).inspector()?).await?;
    browser.visit("").await?;
    let ids: Vec<String> = (0..3).map(|node| cluster.peer_id(node).to_string().split_off(46)).collect();
    browser.sees("#leader", &ids[old]).await?;
    cluster.crash(old).await;
    browser.sees("#events", &format!("{} stopped answering", ids[old])).await?;
    let new = cluster.leader().await?;
    browser.sees(".member.leads", &ids[new]).await?;
    browser.sees("#health", "Missing member").await?;
    cluster.restart(old).await?;
    browser.sees("#health", "Healthy").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: `tests/browser/run` runs it"]
async fn refused_without_a_token_and_across_origins() -> Result {
    let (mut browser, _cluster, db) = open_accounts("wrong").await?;
    browser.sees("form", "This token is wrong").await?;
    browser.visit("/records?type=account").await?;
    assert_eq!(browser.run("/account|Paris/.test(document.documentElement.outerHTML)")?, false);
    browser.enter("token", TOKEN)?;
    browser.click("button").await?;
    browser.sees("#types", "account").await?;
    assert_eq!(browser.run("location.search + document.cookie")?, "");
    let inline = "document.body.append(Object.assign(document.createElement('script'), { text: 'window.hasRun = 1' })); !window.hasRun";
    assert_eq!(browser.run(inline)?, true);

    // Another port of the same host: the browser sends the cookie with these requests.
    let (url, form) =
        (browser.url.clone(), format!("<form method=post action='{}/remove?type=account&key=1'><button>", browser.url));
    let attacker = serve(Router::new().route("/", get(Html(form)))).await?;
    browser.navigate(&format!("location = '{attacker}'")).await?;
    assert_eq!(
        browser.run(&format!("fetch('{url}', {{ credentials: 'include' }}).then(() => 'read', () => 'refused')"))?,
        "refused"
    );
    browser.click("button").await?;
    browser.sees("body", "refuses requests from other sites").await?;
    assert_eq!(db.count(Account::all()).await?, 60);
    Ok(())
}
