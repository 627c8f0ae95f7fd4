//! Random writes and queries must have the same results as in SQLite. The seed also defines the computed index.

use netabase::testing::{Cluster, Simulation};
use netabase::{Error, JsonQuery, Netabase, Query, Record as _, Result, leading, starts_with};
use netabase_tests::tracker::{Issue, LABELS, Project, RANK, Rank, Tracker, User, WORDS};
use netabase_tests::{HandleKind, Random};
use rusqlite::{Connection, params};
use serde_json::json;

use super::select::select;

fn ids(issues: &[Issue]) -> Vec<u64> {
    issues.iter().map(|issue| issue.id).collect()
}

const ISSUES: u64 = 40;

fn sqlite(rank: Rank) -> Connection {
    let first = if rank.is_by_project { "project" } else { "priority" };
    let sqlite = Connection::open_in_memory().expect("SQLite starts");
    let schema = format!(
        "PRAGMA foreign_keys = ON;
         CREATE TABLE project (id INTEGER PRIMARY KEY);
         CREATE TABLE user (id INTEGER PRIMARY KEY, tenant, email);
         CREATE UNIQUE INDEX email ON user (tenant, lower(email));
         CREATE TABLE issue (id INTEGER PRIMARY KEY, project REFERENCES project ON DELETE CASCADE,
             parent REFERENCES issue ON DELETE CASCADE, assignee REFERENCES user, labels, priority);
         CREATE VIRTUAL TABLE title USING fts5(text, tokenize = 'unicode61 remove_diacritics 2');
         CREATE VIEW label AS SELECT DISTINCT issue.id, value AS label FROM issue, json_each(labels);
         CREATE VIEW rank AS SELECT id, {first} AS first, (id + step) % 5 AS second
             FROM issue, (SELECT 0 AS step UNION SELECT 1 UNION SELECT 2) WHERE step < {} AND priority >= {};
         INSERT INTO project VALUES (1), (2);",
        rank.count, rank.priority_min
    );
    sqlite.execute_batch(&schema).expect("the schema is valid");
    sqlite
}

/// One selection in three languages.
struct Selection {
    query: Query<Issue>,
    json: JsonQuery,
    /// Selects `id`, and in `position` a value that sorts like the index.
    sql: String,
    is_sorted: bool,
}

fn selection(random: &mut Random) -> Selection {
    let (project, id, number) = (1 + random.below(3), 1 + random.below(ISSUES), random.below(5));
    let (label, other) = (LABELS[random.below(5) as usize], LABELS[random.below(5) as usize]);
    let (priority, index) = (random.below(4) as u8, JsonQuery::index);
    let plain = |condition: String| format!("SELECT id, '' AS position FROM issue WHERE {condition}");
    let labels = |condition: String| format!("SELECT id, label AS position FROM label WHERE {condition}");
    let board = |condition: String| {
        format!(
            "SELECT id, label || ' ' || priority AS position FROM label JOIN issue USING (id) WHERE project = {project} AND {condition}"
        )
    };
    let (query, json, sql) = match random.below(13) {
        0 => (Issue::range(id..), JsonQuery::all().from(id), plain(format!("id >= {id}"))),
        1 => (Issue::by_project(project), index("project").equals(project), plain(format!("project = {project}"))),
        2 => (Issue::by_assignee(None), index("assignee").missing(), plain("assignee IS NULL".into())),
        3 => {
            (Issue::by_assignee(Some(number)), index("assignee").equals(number), plain(format!("assignee = {number}")))
        }
        4 => {
            (Issue::by_priority(priority..), index("priority").from(priority), plain(format!("priority >= {priority}")))
        }
        5 => (Issue::by_labels(label), index("labels").equals(label), labels(format!("label = '{label}'"))),
        6 => (
            Issue::by_labels(label..other),
            index("labels").from(label).below(other),
            labels(format!("label >= '{label}' AND label < '{other}'")),
        ),
        7 => (Issue::by_board(leading(project)), index("board").equals(project), board("true".into())),
        8 => (
            Issue::by_board(leading(project).then(starts_with(label))),
            index("board").leading(project).starts_with(label),
            board(format!("label LIKE '{label}%'")),
        ),
        9 => (
            Issue::by_board(leading((project, label)).then(..=priority)),
            index("board").leading(json!([project, label])).below(priority + 1),
            board(format!("label = '{label}' AND priority <= {priority}")),
        ),
        10 => (
            Issue::by_rank(leading(project).then(number..)),
            index("rank").leading(project).from(number),
            format!("SELECT id, second AS position FROM rank WHERE first = {project} AND second >= {number}"),
        ),
        _ => {
            let mut words: Vec<String> =
                (0..=random.below(2)).map(|_| WORDS[random.below(8) as usize].into()).collect();
            let last = words.pop().expect("there is a word").chars().take(1 + random.below(6) as usize).collect();
            words.push(last);
            let text = words.join(" ");
            let sql = plain(format!("id IN (SELECT rowid FROM title WHERE title MATCH '{text}*')"));
            return Selection {
                query: Issue::by_title(&text),
                json: index("title").equals(text),
                sql,
                is_sorted: false,
            };
        }
    };
    Selection { query, json, sql, is_sorted: true }
}

fn with_conditions(random: &mut Random) -> Selection {
    let mut all = selection(random);
    for _ in 0..random.below(3) {
        let (other, is_negated) = (selection(random), random.below(3) == 0);
        (all.query, all.json) = match is_negated {
            true => (all.query.and_not(other.query), all.json.and_not(other.json)),
            false => (all.query.and(other.query), all.json.and(other.json)),
        };
        let not = if is_negated { "NOT" } else { "" };
        all.sql = format!("SELECT * FROM ({}) WHERE id {not} IN (SELECT id FROM ({}))", all.sql, other.sql);
    }
    all
}

async fn compare_query(db: &Netabase<Tracker>, sqlite: &Connection, random: &mut Random) -> Result<usize> {
    let Selection { mut query, mut json, sql, is_sorted } = with_conditions(random);
    let unsorted = query.clone();
    let mut order = "min(position), id";
    if random.below(2) == 0 {
        (query, json, order) = (query.reverse(), json.reverse(), "max(position) DESC, id DESC");
    }
    let mut expected = select(sqlite, &format!("SELECT id FROM ({sql}) GROUP BY id ORDER BY {order}"));
    let found = ids(&db.query(query.clone()).await?);
    let mut compared = found.clone();
    if !is_sorted {
        compared.sort_unstable();
        expected.sort_unstable();
    }
    assert_eq!(compared, expected, "{sql}");
    assert_eq!(db.count(query.clone()).await?, found.len() as u64, "{sql}");
    let in_json = db.json()?.query("issue", &json).await?;
    assert_eq!(in_json.iter().map(|issue| issue["id"].as_u64().expect("an id")).collect::<Vec<_>>(), found, "{json:?}");

    let size = 1 + random.below(4) as usize;
    let (mut paged, mut token) = (Vec::new(), None);
    loop {
        let page = db.page(query.clone().limit(size), token).await?;
        paged.extend(ids(&page.records));
        token = page.next;
        if token.is_none() {
            break;
        }
    }
    assert_eq!(paged, found, "pages of {size}: {sql}");
    let (_, first) = db.transaction(async |tx| tx.query(query.clone().limit(size)).await).await?;
    assert_eq!(ids(&first), found[..size.min(found.len())], "{sql}");
    let mut current = db.watch(Issue::all().and(unsorted)).with_current().await?;
    let mut watched = Vec::new();
    while let Some(issue) = current.next_current().await? {
        watched.push(issue.id);
    }
    expected.sort_unstable();
    assert_eq!(watched, expected, "{sql}");
    Ok(found.len())
}

async fn compare_groups(db: &Netabase<Tracker>, sqlite: &Connection, random: &mut Random) -> Result<()> {
    let Selection { query, sql, .. } = selection(random);
    let from = format!("FROM label JOIN issue USING (id) WHERE id IN (SELECT id FROM ({sql}))");
    let expected =
        |groups: &str| select(sqlite, &format!("SELECT count(DISTINCT id) {from} GROUP BY {groups} ORDER BY {groups}"));
    let by_project: Vec<(u64, u64)> = db.count_by(Issue::by_board(..).and(query.clone())).await?;
    assert_eq!(by_project.iter().map(|(_, count)| *count).collect::<Vec<_>>(), expected("project"), "{sql}");
    assert_eq!(
        by_project.iter().map(|(id, _)| *id).collect::<Vec<_>>(),
        select(sqlite, &format!("SELECT DISTINCT project {from} ORDER BY 1"))
    );
    let by_label: Vec<((u64, String), u64)> = db.count_by(Issue::by_board(..).and(query).reverse()).await?;
    assert_eq!(by_label.iter().rev().map(|(_, count)| *count).collect::<Vec<_>>(), expected("project, label"), "{sql}");
    Ok(())
}

async fn compare_write(db: &Netabase<Tracker>, sqlite: &Connection, random: &mut Random) -> Result<()> {
    let (id, small) = (1 + random.below(ISSUES), 1 + random.below(4));
    let execute = |sql: String| sqlite.execute(&sql, []);
    let (ours, theirs) = match random.below(100) {
        0 => (
            db.remove_record::<Project>(small).await.map(drop),
            execute(format!("DELETE FROM project WHERE id = {small}")),
        ),
        1..=8 => (
            db.put_record(Project { id: small }).await.map(drop),
            execute(format!("INSERT OR IGNORE INTO project VALUES ({small})")),
        ),
        9..=12 => {
            (db.remove_record::<User>(small).await.map(drop), execute(format!("DELETE FROM user WHERE id = {small}")))
        }
        13..=24 => {
            let user = User {
                id: small,
                tenant: random.below(2) as u8,
                email: ["a@x", "A@X", "b@x"][random.below(3) as usize].into(),
            };
            let sql = format!(
                "INSERT INTO user VALUES ({small}, {}, '{}') ON CONFLICT (id) DO UPDATE SET tenant = excluded.tenant, email = excluded.email",
                user.tenant, user.email
            );
            (db.put_record(user).await.map(drop), execute(sql))
        }
        25..=28 => {
            (db.remove_record::<Issue>(id).await.map(drop), execute(format!("DELETE FROM issue WHERE id = {id}")))
        }
        29 => {
            let Selection { query, sql, .. } = with_conditions(random);
            (
                db.remove_records(query).await.map(drop),
                execute(format!("DELETE FROM issue WHERE id IN (SELECT id FROM ({sql}))")),
            )
        }
        _ => {
            let mut issue = Issue::random(random, id, small);
            issue.parent = (random.below(4) == 0).then(|| 1 + random.below(ISSUES));
            issue.assignee = (random.below(3) == 0).then(|| 1 + random.below(4));
            let (parent, assignee) = (issue.parent.map(u64::cast_signed), issue.assignee.map(u64::cast_signed));
            let theirs = sqlite.execute(
                "INSERT INTO issue VALUES (?1, ?2, ?3, ?4, ?5, ?6) ON CONFLICT DO UPDATE SET project = ?2, parent = ?3, assignee = ?4, labels = ?5, priority = ?6",
                params![id as i64, small as i64, parent, assignee, json!(issue.labels).to_string(), issue.priority],
            );
            let title = |_| {
                sqlite.execute(
                    "INSERT OR REPLACE INTO title (rowid, text) VALUES (?, ?)",
                    params![id as i64, issue.title],
                )
            };
            let theirs = theirs.and_then(title);
            (db.put_record(issue).await.map(drop), theirs)
        }
    };
    match (ours, theirs.map_err(|error| error.to_string())) {
        (Ok(()), Ok(_)) => {}
        (Err(Error::UniqueViolation { .. }), Err(theirs)) if theirs.starts_with("UNIQUE") => {}
        (Err(Error::MissingReference { .. } | Error::StillReferenced { .. }), Err(theirs))
            if theirs.starts_with("FOREIGN") => {}
        different => panic!("{different:?}"),
    }
    assert_eq!(ids(&db.query(Issue::all()).await?), select(sqlite, "SELECT id FROM issue ORDER BY id"));
    Ok(())
}

#[test]
fn writes_and_queries_have_the_results_of_sqlite() {
    Simulation::seeds(4).run(async |mut random| -> Result<()> {
        let rank = Rank {
            priority_min: random.below(3) as u8,
            is_by_project: random.below(2) == 0,
            count: 1 + random.below(3),
        };
        RANK.set(rank);
        let cluster = Cluster::<Tracker>::start(1).await?;
        let db = [HandleKind::Node, HandleKind::Client][random.index(2)].of(&cluster).await?;
        db.put_records([Project { id: 1 }, Project { id: 2 }]).await?;
        let (sqlite, mut found) = (sqlite(rank), 0);
        for _ in 0..100 {
            for _ in 0..3 {
                compare_write(&db, &sqlite, &mut random).await?;
            }
            found += compare_query(&db, &sqlite, &mut random).await?;
            compare_groups(&db, &sqlite, &mut random).await?;
        }
        assert!(found > 20, "the queries found only {found} records");
        cluster.shutdown().await
    });
}
