//! The HTTP API over sockets. Each test runs on a router that is mounted on a node, and through `netabase serve`.

mod nginx;

use std::net::IpAddr;

use futures::future::try_join_all;
use rust_decimal::Decimal;
use serde_json::json;
use uuid::Uuid;

use super::web::{ORIGIN, Site, TOKEN, send};
use super::*;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Bill {
    #[netabase(key, generated)]
    id: u64,
    total: Decimal,
    #[serde(alias = "remark", skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    #[serde(default)]
    copies: BTreeMap<String, u8>,
    payment: Option<Payment>,
    terms: Option<Terms>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Payment {
    Card { digits: String },
    Transfer { account: String },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Terms {
    Later { days: u8 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Host {
    #[netabase(key)]
    id: Uuid,
    ip: IpAddr,
    colour: Colour,
}

/// A tuple in bincode, and a text in JSON.
#[derive(Clone, Debug, PartialEq)]
struct Colour(u16, u16);

impl Serialize for Colour {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        match serializer.is_human_readable() {
            true => serializer.collect_str(&format_args!("{}/{}", self.0, self.1)),
            false => (self.0, self.1).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Colour {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return Deserialize::deserialize(deserializer).map(|(hue, light)| Colour(hue, light));
        }
        let text = String::deserialize(deserializer)?;
        let parts = text.split_once('/').and_then(|(hue, light)| Some(Colour(hue.parse().ok()?, light.parse().ok()?)));
        parts.ok_or_else(|| serde::de::Error::custom("no colour"))
    }
}

#[derive(NetabaseSchema)]
enum Office {
    Bill(Bill),
    Host(Host),
    Post(Post),
}

async fn start_office() -> Result<(Netabase<Office>, TempDir)> {
    let root = tempfile::tempdir()?;
    Ok((start(root.path()).await?, root))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_is_stored_exactly_or_refused_with_its_field() -> Result {
    let (db, _root) = start_office().await?;
    for site in Site::both(&db, false).await? {
        for (member, refusal) in [
            (r#""notes": "new""#, "`notes`: there is no such field; the fields are id, total, note"),
            (r#""terms": {"kind": "Later", "days": 3, "day": 4}"#, "`terms.day`: there is no such field"),
            (
                r#""terms": {"kind": "Later", "days": 3.00000000000000001}"#,
                "`terms.days`: 3.00000000000000001 would be",
            ),
            (r#""total": "0.123456789012345678901234567891""#, "has more digits than the field can store"),
        ] {
            let answer = site.api("PUT records/bill/1", &[], format!(r#"{{"id": 1, "total": "5", {member}}}"#)).await?;
            let (status, detail) = answer.problem().await?;
            assert!(status == 422 && detail.contains(refusal), "{member}: {status} {detail}");
        }
        assert_eq!(db.linearizable().count(Bill::all()).await?, 0);

        // The stored record has none of these two names.
        for member in [json!({"remark": "paid"}), json!({"note": null})] {
            let mut bill = member.clone();
            bill["id"] = 1.into();
            bill["total"] = "0.1234567890123456789".into();
            assert_eq!(site.api("PUT records/bill/1", &[], &bill).await?.status, 200, "{member}");
            assert_eq!(site.get("records/bill/1").await?["note"], member["remark"]);
        }
        let operations =
            r#"{"operations": [{"op": "patch", "type": "bill", "key": 1, "record": {"total": 2.500000000000000002}}]}"#;
        for (route, body, total) in [
            ("PUT records/bill/1", r#"{"id": 1, "total": 2.500000000000000001}"#, "2.500000000000000001"),
            ("POST transaction", operations, "2.500000000000000002"),
        ] {
            assert_eq!(site.api(route, &[], body).await?.status, 200, "{route}");
            assert_eq!(site.get("records/bill/1").await?["total"], total);
        }
        db.remove_record::<Bill>(1).await?;

        let schema = &site.get("openapi.json").await?["components"]["schemas"]["Bill"];
        assert_eq!(schema["required"], json!(["id", "total"]));
        assert_eq!(schema["properties"]["total"]["anyOf"][0], json!({"type": "string", "format": "decimal"}));
    }
    Ok(db.shutdown().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_json_of_serde_is_accepted_and_returned_on_request() -> Result {
    let (db, _root) = start_office().await?;
    let host = Host { id: Uuid::from_u128(0xab << 120 | 7), ip: "192.0.2.1".parse()?, colour: Colour(3, 4) };
    let path = format!("records/host/{}", host.id);
    for (is_readable, id, ip) in [
        (false, json!(host.id.simple().to_string()), json!({"V4": "c0000201"})),
        (true, json!(host.id), json!(host.ip)),
    ] {
        for site in Site::both(&db, is_readable).await? {
            assert_eq!(site.api(&format!("PUT {path}"), &[], json!(host)).await?.json().await?["key"], id);
            assert_eq!(site.get(&path).await?, json!({"id": id, "ip": ip, "colour": [3, 4]}));
            assert_eq!(db.linearizable().query(Host::all()).await?, std::slice::from_ref(&host));
            db.remove_record::<Host>(host.id).await?;

            let wrong = json!({"id": id, "ip": "192.0.2", "colour": [3, 4]});
            let (_, detail) = site.api(&format!("PUT {path}"), &[], wrong).await?.problem().await?;
            assert!(detail.contains("`ip`: expected an address"), "{detail}");
        }
    }
    Ok(db.shutdown().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_patch_changes_only_its_fields() -> Result {
    let (db, _root) = start_office().await?;
    for site in Site::both(&db, false).await? {
        let bill = json!({"total": "5", "note": "open", "copies": {"a": 1}, "payment": {"Card": {"digits": "1234"}}});
        let created = site.api("POST records/bill", &[], bill).await?;
        let path = format!("records/{}", created.header("location"));
        let request = format!("PATCH {path}");
        let patch = async |patch: Value| site.api(&request, &[], patch).await;

        patch(json!({"note": null, "copies": {"a": null}, "payment": {"Transfer": {"account": "7"}}})).await?;
        let names: Vec<String> = (0..80).map(|number| number.to_string()).collect();
        try_join_all(names.iter().map(|name| patch(json!({"copies": {name: 2}})))).await?;
        let stored: Bill = serde_json::from_value(site.get(&path).await?)?;
        let copies = names.into_iter().map(|name| (name, 2)).collect();
        let payment = Some(Payment::Transfer { account: "7".into() });
        assert_eq!(stored, Bill { id: stored.id, total: 5.into(), note: None, copies, payment, terms: None });

        for (refused, status) in
            [(json!({"id": 99}), 400), (json!([]), 400), (json!({"notes": null}), 422), (json!({"total": null}), 422)]
        {
            assert_eq!(patch(refused.clone()).await?.status, status, "{refused}");
        }
        assert_eq!(site.api(&request, &[&format!("if-match: {}", created.header("etag"))], "{}").await?.status, 412);
        assert_eq!(site.api("PATCH records/bill/99", &[], "{}").await?.status, 404);

        let post = "records/post/%5B%227%22,-1%5D";
        site.api(&format!("PUT {post}"), &[], POST).await?;
        site.api(&format!("PATCH {post}"), &[], json!({"likes": {"add": 1}})).await?;
        assert_eq!(site.api(&format!("PATCH {post}"), &[], json!({"likes": 9})).await?.status, 422);
        assert_eq!(site.get(post).await?.to_string(), POST.replace(":3", ":4"));
        site.api(&format!("DELETE {post}"), &[], "").await?;
    }
    Ok(db.shutdown().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_accept_the_weak_tags_of_a_proxy() -> Result {
    let (db, _root) = start_office().await?;
    for site in Site::both(&db, false).await? {
        let written = site.api("PUT records/bill/1", &[], json!({"id": 1, "total": "5"})).await?;
        let weak = format!("W/{}", written.header("etag"));
        let status = async |request, header: &str| {
            let answer = site.api(request, &[&format!("{header}: {weak}")], json!({"id": 1, "total": "6"})).await;
            answer.map(|answer| answer.status)
        };
        assert_eq!(status("GET records/bill/1", "if-none-match").await?, 304);
        assert_eq!(status("PUT records/bill/1", "if-match").await?, 200);
        assert_eq!(status("PUT records/bill/1", "if-match").await?, 412);
        assert_eq!(status("GET records/bill/1", "if-match").await?, 412);
    }
    Ok(db.shutdown().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_of_an_allowed_origin_reads_writes_and_watches() -> Result {
    let (db, _root) = start_office().await?;
    for site in Site::both(&db, false).await? {
        for (origin, allowed) in [(ORIGIN, ORIGIN), ("https://other.example.org", "")] {
            let headers = [&format!("origin: {origin}"), "access-control-request-method: PATCH"];
            let preflight = send(&site.address, "OPTIONS /db/api/records/bill/1", &headers, "").await?;
            assert_eq!(preflight.header("access-control-allow-origin"), allowed);
            assert!(preflight.header("access-control-allow-methods").contains("PATCH"));
        }
        let missing = site.api("GET records/bill/9", &[&format!("origin: {ORIGIN}")], "").await?;
        assert_eq!((missing.status, missing.header("access-control-allow-origin")), (404, ORIGIN));

        let with_token = async |route, token| {
            send(&site.address, &format!("GET /db/api/{route}/bill?access_token={token}"), &[], "").await
        };
        assert_eq!(with_token("watch", "wrong").await?.status, 401);
        assert_eq!(with_token("count", TOKEN).await?.status, 401);
        let mut watch = with_token("watch", TOKEN).await?;
        watch.event("ready").await?;
        site.api("PUT records/bill/1", &[], json!({"id": 1, "total": "5"})).await?;
        assert_eq!(watch.event("change").await?["key"], 1);
    }
    Ok(db.shutdown().await?)
}

/// Regression: `netabase serve` had only the 256 watches of one client.
#[tokio::test(flavor = "multi_thread")]
async fn more_watches_than_those_of_one_client_get_a_change() -> Result {
    let (db, _root) = start_office().await?;
    for site in Site::both(&db, false).await? {
        let mut watches = Vec::new();
        for _ in 0..260 {
            let mut watch = site.api("GET watch/bill?stale=true", &[], "").await?;
            watch.event("ready").await?;
            watches.push(watch);
        }
        let key = site.api("POST records/bill", &[], json!({"total": "5"})).await?.json().await?["key"].take();
        for watch in &mut watches {
            while watch.event("change").await?["key"] != key {}
        }
    }
    Ok(db.shutdown().await?)
}
