//! The console as a browser for the records of the example `tracker`.

use netabase::{JsonQuery, JsonRecords};
use serde_json::{Value, json};

use super::tracker::Tracker;
use super::{Result, open_empty};

fn issue(id: u64, project: u64, title: &str) -> Value {
    json!({"id": id, "project": project, "assignee": null, "title": title, "labels": [], "priority": 0, "closed": false})
}

async fn store_samples(records: &JsonRecords) -> Result {
    records.put_record("tenant", &json!({"id": 1, "name": "Acme"})).await?;
    for (id, email) in [(1, "ada@example.org"), (2, "bob@example.org")] {
        records.put_record("user", &json!({"id": id, "tenant": 1, "email": email})).await?;
    }
    for (id, name) in [(1, "Shop"), (2, "Blog")] {
        records.put_record("project", &json!({"id": id, "tenant": 1, "name": name})).await?;
    }
    let titles =
        [(2, "Crash at start"), (1, "Café menu loads slowly"), (2, "The cafeteria is closed"), (1, "Add a search")];
    records
        .put_records("issue", (1..).zip(titles).map(|(id, (project, title))| issue(id, project, title)).collect())
        .await?;
    records.put_record("comment", &json!({"id": 1, "issue": 2, "text": "It takes a minute."})).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: `tests/browser/run` runs it"]
async fn find_an_issue_edit_it_and_follow_references() -> Result {
    let (mut browser, db, _dir) = open_empty::<Tracker>().await?;
    let records = db.json()?;
    store_samples(&records).await?;
    browser.click("nav [href$=issue]").await?;
    browser.enter("search", "CAFE")?;
    browser.click("#apply").await?;
    assert_eq!(browser.listed_ids()?, [2, 3]);
    browser.sees("#plan", "This is a scan").await?;
    browser.sees("#plan", "add the condition \"is\" for project").await?;
    browser.add_condition("project", "equals", "1").await?;
    assert_eq!(browser.listed_ids()?, [2]);
    browser.sees("#plan", "1 recordPlan: read the index").await?;
    assert_eq!(browser.run("!$('.hint')")?, true);

    browser.click("td.key a").await?;
    assert_eq!(browser.texts("#record dt")?, ["id", "project", "assignee", "title", "labels", "priority", "closed"]);
    browser.click("#edit").await?;
    browser.enter("value/title", "Café menu never loads")?;
    browser.click("[name=add]").await?;
    browser.enter("value/labels/0", "bug")?;
    browser.tick("[name='some/assignee']")?;
    browser.enter("value/assignee", "7")?;
    browser.tick("[name='value/closed']")?;
    browser.enter("value/priority", "300")?;
    browser.click("#save").await?;
    browser.sees("[role=alert]:not([hidden])", "priority: expected an integer from 0 to 255").await?;
    browser.enter("value/priority", "3")?;
    browser.click("#save").await?;
    browser.sees("[role=alert]:not([hidden])", "refers to a record that does not exist").await?;
    browser.enter("value/assignee", "2")?;
    browser.click("#save").await?;
    let edited = json!({
        "id": 2, "project": 1, "assignee": 2, "title": "Café menu never loads", "labels": ["bug"], "priority": 3, "closed": true
    });
    assert_eq!(records.get_record("issue", &json!(2)).await?, Some(edited));

    browser.sees("#referring", "commentby issue1 record").await?;
    browser.click("#record [href*=user]").await?;
    browser.sees("#record", "bob@example.org").await?;
    browser.click("#referring a").await?;
    assert_eq!(browser.listed_ids()?, [2]);
    browser.click("td [href*='type=project']").await?;
    browser.sees("#record", "Shop").await?;
    browser.sees("#referring", "2 records").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: `tests/browser/run` runs it"]
async fn create_sort_download_and_remove() -> Result {
    let (mut browser, db, _dir) = open_empty::<Tracker>().await?;
    let records = db.json()?;
    store_samples(&records).await?;
    browser.visit("/edit?type=issue").await?;
    browser.enter("value/project", "1")?;
    browser.enter("value/title", "New")?;
    browser.enter("value/priority", "0")?;
    browser
        .navigate("$('textarea').dispatchEvent(new KeyboardEvent('keydown', { key: 'Enter', bubbles: true }))")
        .await?;
    assert_eq!(records.get_record("issue", &json!(5)).await?, Some(issue(5, 1, "New")));

    browser.visit("/records?type=issue").await?;
    assert_eq!(browser.texts("th a")?, ["id", "project", "assignee", "priority", "closed"]);
    browser.click("th [href*='index=project']").await?;
    assert_eq!(browser.listed_ids()?, [2, 4, 5, 1, 3]);
    browser.click("th[aria-sort=ascending] a").await?;
    assert_eq!(browser.listed_ids()?, [3, 1, 5, 4, 2]);
    browser.add_condition("title", "contains", "SEARCH").await?;
    assert_eq!(
        browser.fetch("$('#download').href")?,
        r#"{"id":4,"project":1,"assignee":null,"title":"Add a search","labels":[],"priority":0,"closed":false}"#
            .to_owned()
            + "\n"
    );
    browser.click("th [href*='index=assignee']").await?;
    assert_eq!(browser.listed_ids()?, [4]);

    browser.visit("/records?type=issue&where=project&val=1").await?;
    browser.tick("#all")?;
    browser.tick("[name=key][value='4']")?;
    // An update of the page keeps the selection.
    records.put_record("issue", &issue(6, 1, "Later")).await?;
    browser.sees("#plan", "4 records").await?;
    let question = browser.confirm("#remove").await?;
    assert!(question.as_str().is_some_and(|text| text.contains("referring records in comment")), "{question}");
    browser.sees("[role=status]", "Removed 2 records.").await?;
    assert_eq!(browser.listed_ids()?, [4, 6]);
    assert_eq!(records.count("comment", &JsonQuery::all()).await?, 0);

    let mut assigned = issue(4, 1, "Assigned");
    assigned["assignee"] = 2.into();
    records.put_record("issue", &assigned).await?;
    browser.visit("/records?type=user").await?;
    browser.tick("#all")?;
    browser.confirm("#remove").await?;
    browser.sees("main", "Removed 1 of 2 records. The removal stopped at user 2.").await?;
    browser.sees("main", "still refers to").await?;
    assert_eq!(records.count("user", &JsonQuery::all()).await?, 1);

    browser.click("nav [href$=schema]").await?;
    browser.sees("#type-issue", "assigneeOption<u64> → user restrict").await?;
    browser.sees("#type-issue", "title: project, words(title)").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: `tests/browser/run` runs it"]
async fn data_cannot_disguise_itself() -> Result {
    let (mut browser, db, _dir) = open_empty::<Tracker>().await?;
    let records = db.json()?;
    store_samples(&records).await?;
    let mut disguised = issue(1, 1, "a\u{202e}b\u{1b}c\u{85}<i>");
    disguised["labels"] = json!(["\u{2066}"]);
    records.put_records("issue", vec![disguised, issue(2, 1, "null"), issue(3, 1, "None"), issue(4, 1, "")]).await?;
    for page in [
        "/records?type=issue",
        "/record?type=issue&key=1",
        "/edit?type=issue&key=1",
        "/edit?type=issue&key=1&as=json",
        "/download?type=issue",
        "/record?type=%E2%80%AE&key=1",
    ] {
        let text = browser.fetch(&format!("'{}{page}'", browser.url))?;
        assert!(
            text.contains(r"\u202e") && !text.contains(['\u{202e}', '\u{1b}', '\u{85}', '\u{2066}']),
            "{page}: {text}"
        );
    }
    browser.visit("/records?type=issue").await?;
    assert_eq!(browser.texts("[data-label=title] .value")?, [r"a\u202eb\u001bc\u0085<i>", "null", "None"]);
    assert_eq!(browser.texts("[data-label=title] .none")?, ["empty"]);
    assert_eq!(browser.texts("[data-label=assignee] .none")?, ["None"; 4]);
    Ok(())
}
