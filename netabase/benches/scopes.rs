//! Measures what a device costs: its first sync next to many other users, a reconnect, and a write to one scope.
//!
//! Two nodes run in this process, each as a cluster of its own: one has the notes of all users, the other those of one. Devices reach
//! them over loopback TCP, through a proxy that counts all bytes, including handshakes. Run it with
//! `cargo bench -p netabase --features testing --bench scopes -- [USERS]`.

use std::error::Error;
use std::path::Path;
use std::time::{Duration, Instant};

use netabase::testing::SlowLink;
use netabase::{
    AgreedRecords, ClientRules, Invite, Key as _, Netabase, NetabaseSchema, Record as _, Role, ScopeAccess, ScopeState,
};
use serde::{Deserialize, Serialize};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const NOTES: u64 = 1_000;
const TEXT_BYTES: usize = 100;
const RUNS: usize = 9;
/// The devices that are connected during the writes, the number of writes, and their duration.
const DEVICES: u64 = 20;
const WRITES: u32 = 200;
const WRITING_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Note {
    #[netabase(key, scope)]
    user: u64,
    #[netabase(key)]
    id: u64,
    text: String,
}

fn note(user: u64, id: u64) -> Note {
    Note { user, id, text: "x".repeat(TEXT_BYTES) }
}

struct Server {
    node: Netabase<Note>,
    link: SlowLink,
    invite: Invite,
}

impl Server {
    async fn start(directory: &Path, users: u64) -> Result<Server> {
        let access = |user: &u64, scope: &u64, _: &AgreedRecords<Note>| {
            Ok(if user == scope { ScopeAccess::Write } else { ScopeAccess::None })
        };
        let start = || {
            let rules = ClientRules::new(|token: &str| token.parse().ok()).allow_scopes(access);
            Netabase::<Note>::start().data_dir(directory).client_rules(rules)
        };
        let node = start().listen("/ip4/127.0.0.1/tcp/0").await?;
        // The users write in turn, so the rows of one are not next to each other in time.
        for id in 0..NOTES {
            node.put_records((0..users).map(|user| note(user, id)).collect::<Vec<_>>()).await?;
        }
        let mut address = node.network()?.listen_addresses().remove(0);
        address.pop();
        node.shutdown().await?;

        let link = SlowLink::to(&address).await?;
        let node = start().listen(address.to_string()).announce(link.address().to_string()).await?;
        let invite = node.shared_invite(Role::Client, Duration::from_secs(3_600)).await?;
        Ok(Server { node, link, invite })
    }

    /// Starts a device, and returns it when it has all notes of its user, with the time and the bytes until then.
    async fn sync(&self, directory: &Path, user: u64) -> Result<(Netabase<Note>, Duration, u64)> {
        let (began, bytes) = (Instant::now(), self.link.bytes());
        let device = Netabase::<Note>::connect(self.invite.clone())
            .token(user.to_string())
            .user(user.to_string())
            .data_dir(directory)
            .scoped()
            .await?;
        let mut events = device.events();
        device.subscribe(user).await?;
        while device.scopes::<u64>().await?[0].state != ScopeState::Synced {
            events.next().await.ok_or("the device has ended")?;
        }
        let (time, bytes) = (began.elapsed(), self.link.bytes() - bytes);
        assert_eq!(device.count(Note::all()).await?, NOTES);
        Ok((device, time, bytes))
    }

    /// Returns the bytes to and from all devices while the node makes evenly spaced writes to a scope.
    async fn bytes_while_writing(&self, user: Option<u64>) -> Result<u64> {
        let (bytes, mut interval) = (self.link.bytes(), tokio::time::interval(WRITING_TIME / WRITES));
        for id in 0..WRITES {
            interval.tick().await;
            if let Some(user) = user {
                self.node.put_record(note(user, id.into())).await?;
            }
        }
        Ok(self.link.bytes() - bytes)
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let users = std::env::args().skip(1).find_map(|argument| argument.parse().ok()).unwrap_or(1_000).max(DEVICES + 1);
    let directory = tempfile::tempdir()?;
    let path = |name: String| directory.path().join(name);
    let servers = [Server::start(&path("all".into()), users).await?, Server::start(&path("one".into()), 1).await?];
    let mut data_bytes = 0;
    for note in (0..NOTES).map(|id| note(0, id)) {
        data_bytes += note.key().to_bytes().len() + note.__encode()?.len();
    }
    println!("{NOTES} notes per user: {data_bytes} bytes of keys and values; medians of {RUNS} runs, in turn");

    let mut runs = [Vec::new(), Vec::new()];
    for run in 0..RUNS {
        for (at, server) in servers.iter().enumerate() {
            let device_path = path(format!("device-{run}-{at}"));
            let (device, time, bytes) = server.sync(&device_path, 0).await?;
            device.shutdown().await?;
            let (device, _, reconnect_bytes) = server.sync(&device_path, 0).await?;
            device.shutdown().await?;
            runs[at].push([time.as_micros().try_into()?, bytes, reconnect_bytes]);
        }
    }
    for (users, mut runs) in [users, 1].into_iter().zip(runs) {
        let [micros, bytes, reconnect_bytes] = [0, 1, 2].map(|column| {
            runs.sort_by_key(|run| run[column]);
            runs[RUNS / 2][column]
        });
        let (ms, share) = (micros as f64 / 1e3, bytes as f64 / data_bytes as f64);
        println!(
            "{users:>5} users: first sync {ms:.1} ms, {bytes} bytes ({share:.2} of the data); reconnect {reconnect_bytes} bytes"
        );
    }

    let mut devices = Vec::new();
    for user in 0..DEVICES {
        devices.push(servers[0].sync(&path(format!("user-{user}")), user).await?.0);
    }
    for (what, user) in
        [("no write", None), ("to a scope without a device", Some(DEVICES)), ("to that of one device", Some(0))]
    {
        let bytes = servers[0].bytes_while_writing(user).await?;
        println!("{DEVICES} devices for {WRITING_TIME:?}, {WRITES} writes, {what}: {bytes} bytes");
    }
    for db in devices.into_iter().chain(servers.map(|server| server.node)) {
        db.shutdown().await?;
    }
    Ok(())
}
