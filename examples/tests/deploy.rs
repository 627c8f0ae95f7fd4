//! Runs the example `service` as the files in `examples/deploy` describe it. A manifest once probed routes that did not exist.
#![cfg(unix)]

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const MANIFEST: &str = include_str!("../deploy/kubernetes.yaml");
const UNIT: &str = include_str!("../deploy/netabase.service");
const DEADLINE: Duration = Duration::from_secs(60);

/// Returns the value of the first `field` after the text `after` in the manifest.
fn manifest_value(after: &str, field: &str) -> Result<&'static str> {
    let (_, rest) = MANIFEST.split_once(after).ok_or(format!("no `{after}`"))?;
    let (_, rest) = rest.split_once(&format!("{field}: ")).ok_or(format!("no `{field}`"))?;
    Ok(rest.split([',', ' ', '\n']).next().unwrap_or(rest).trim_matches('"'))
}

/// Starts a cluster of one with those variables for which `is_set` holds. Returns its process, and the address of its probes.
async fn start(root: &Path, key_mode: u32, is_set: impl Fn(&str) -> bool) -> Result<(Child, String)> {
    let listen = format!("/ip4/127.0.0.1/tcp/{}", TcpListener::bind("127.0.0.1:0")?.local_addr()?.port());
    let founders = netabase::tools::create_founders(root, &[("node", &listen)])?.join(",");
    let key = root.join("node.key");
    fs::set_permissions(&key, Permissions::from_mode(key_mode))?;
    let variables = [
        ("NODE_FOUNDERS", founders),
        ("NODE_KEY", key.display().to_string()),
        ("NODE_DATA", root.join("data").display().to_string()),
        ("NODE_LISTEN", listen),
        ("NODE_HEALTH", "127.0.0.1:0".into()),
    ];
    let mut command = Command::new(env!("CARGO_BIN_EXE_service"));
    command.env_clear().envs(variables.into_iter().filter(|(name, _)| is_set(name)));
    let mut process = command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut lines = BufReader::new(process.stdout.take().ok_or("no output")?).lines();
    let line = timeout(DEADLINE, lines.next_line()).await??.ok_or("the program has ended")?;
    Ok((process, line.rsplit(' ').next().ok_or("no address")?.to_owned()))
}

/// Repeats a probe while it answers with 503, and returns its last status.
async fn probe(address: &str, path: &str) -> Result<String> {
    loop {
        let (mut stream, mut response) = (TcpStream::connect(address).await?, String::new());
        stream.write_all(format!("GET {path} HTTP/1.0\r\nhost: 10.0.0.1:8080\r\n\r\n").as_bytes()).await?;
        stream.read_to_string(&mut response).await?;
        match response.split(' ').nth(1).ok_or("no status")? {
            "503" => {}
            status => return Ok(status.to_owned()),
        }
    }
}

#[tokio::test]
async fn the_probes_of_the_manifest_succeed() -> Result {
    let root = tempfile::tempdir()?;
    // `fsGroup` adds these bits to the files of a secret.
    let key_mode = u32::from_str_radix(manifest_value("secretName:", "defaultMode")?, 8)? | 0o440;
    let (_process, address) = start(root.path(), key_mode, |name| MANIFEST.contains(&format!("name: {name}"))).await?;
    for kind in ["startupProbe:", "readinessProbe:", "livenessProbe:"] {
        // The test uses a free port in place of the one in `NODE_HEALTH`.
        let port = manifest_value(&format!("name: {},", manifest_value(kind, "port")?), "containerPort")?;
        assert_eq!(manifest_value("name: NODE_HEALTH,", "value")?, format!("0.0.0.0:{port}"), "{kind}");
        assert_eq!(timeout(DEADLINE, probe(&address, manifest_value(kind, "path")?)).await??, "200", "{kind}");
    }
    Ok(())
}

#[tokio::test]
async fn the_unit_sets_all_variables_and_its_program_stops_at_sigterm() -> Result {
    let root = tempfile::tempdir()?;
    let settings: Vec<&str> = UNIT.lines().filter(|line| !line.starts_with('#')).collect();
    assert!(!settings.iter().any(|line| line.contains("%d")), "`%d` needs systemd 251");
    let is_set = |name: &str| {
        let setting = if name == "NODE_FOUNDERS" { "EnvironmentFile=".into() } else { format!("{name}=") };
        settings.iter().any(|line| line.contains(&setting))
    };
    // systemd grants the user access to a credential with an ACL, which appears as this mode.
    let (mut process, _) = start(root.path(), 0o440, is_set).await?;
    let kill = format!("kill -TERM {}", process.id().ok_or("the program has ended")?);
    assert!(Command::new("sh").args(["-c", &kill]).status().await?.success());
    assert!(timeout(DEADLINE, process.wait()).await??.success());
    Ok(())
}

#[test]
fn the_files_agree_on_their_paths() -> Result {
    let invite = manifest_value("name: NODE_ADMIN_INVITE,", "value")?;
    assert_eq!(manifest_value("name: NETABASE_INVITE,", "value")?, invite);
    assert!(invite.starts_with(manifest_value("name: run,", "mountPath")?));
    assert!(UNIT.contains(&format!("NODE_ADMIN_INVITE={invite}\n")));
    assert!(include_str!("../deploy/README.md").contains(&format!("--invite {invite} ")));

    let data = manifest_value("name: NODE_DATA,", "value")?;
    let key = manifest_value("name: NODE_KEY,", "value")?;
    assert!(
        include_str!("../deploy/kubernetes-restore.yaml").contains(&format!("\"$NODE_BACKUPS\" {data} --key {key} "))
    );
    Ok(())
}
