//! Runs nginx with the lines of the manual in front of the API.

use tokio::net::TcpStream;

use super::*;

const MANUAL: &str = include_str!("../../../../docs/clients/http.md");

/// Returns the process and its address.
async fn start_nginx(directory: &Path, upstream: &str) -> Result<(tokio::process::Child, String)> {
    let recipe = MANUAL.split("```nginx\n").nth(1).and_then(|rest| rest.split("```").next()).ok_or("no recipe")?;
    let recipe = recipe.replace("127.0.0.1:7400", upstream);
    let address = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let temporary: String =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path {kind};")).concat();
    let configuration = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}
        http {{
            access_log access.log; {temporary}
            gzip on; gzip_http_version 1.0; gzip_min_length 1; gzip_types application/json;
            server {{ listen {address}; {recipe} }}
        }}"
    );
    std::fs::write(directory.join("nginx.conf"), configuration)?;

    let mut command = Command::new("nginx");
    command.arg("-p").arg(directory).args(["-c", "nginx.conf", "-e", "stderr"]).kill_on_drop(true);
    let process = command.spawn()?;
    let listening = async {
        while TcpStream::connect(&address).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(DEADLINE, listening).await?;
    Ok((process, address))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nginx: `.ci/run` runs it"]
async fn the_api_works_behind_nginx() -> Result {
    let (db, _root) = start_office().await?;
    for mut site in Site::both(&db, false).await? {
        let directory = tempfile::tempdir()?;
        let (_nginx, address) = start_nginx(directory.path(), &site.address).await?;
        site.address = address;

        let mut watch = send(&site.address, &format!("GET /db/api/watch/bill?access_token={TOKEN}"), &[], "").await?;
        watch.event("ready").await?;
        let created = site.api("POST records/bill", &[], json!({"total": "5", "note": "x".repeat(1_500_000)})).await?;
        assert_eq!(created.status, 413, "only the API limits the size of a record");
        assert_eq!(created.header("content-type"), "application/problem+json");
        let created = site.api("POST records/bill", &[], json!({"total": "5"})).await?;
        assert_eq!(watch.event("change").await?["record"]["total"], "5");

        let request = format!("GET records/{}", created.header("location"));
        let compressed = site.api(&request, &["accept-encoding: gzip"], "").await?;
        assert_eq!(compressed.header("etag"), format!("W/{}", created.header("etag")));
        let unchanged = site.api(&request, &[&format!("if-none-match: {}", compressed.header("etag"))], "").await?;
        assert_eq!(unchanged.status, 304);

        // A key may contain a slash.
        site.api("PUT records/post/%5B%22a%2Fb%22,-1%5D", &[], POST.replace(r#""7""#, r#""a/b""#)).await?;
        assert_eq!(site.get("records/post/%5B%22a%2Fb%22,-1%5D").await?["boardName"], "a/b");
        assert_eq!(site.get("openapi.json").await?["servers"][0]["url"], "/db/api");
        assert_eq!(send(&site.address, &format!("GET /db?token={TOKEN}"), &[], "").await?.status, 303);

        drop(watch);
        assert_eq!(site.api("GET count/bill", &[], "").await?.status, 200);
        assert!(!std::fs::read_to_string(directory.path().join("access.log"))?.contains(TOKEN));
    }
    Ok(db.shutdown().await?)
}
