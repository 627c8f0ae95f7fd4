//! The host of a node process: how the process is started there, its address, and its settings, which are passed in
//! environment variables.

use std::hash::{BuildHasher, RandomState};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use netabase::{Discovery, Schema, Start, Tuning};

use crate::{TestError, failed};

/// The heartbeat interval and the election timeout in milliseconds, for example `50,250`.
const HEARTBEAT_MS: &str = "NETABASE_NODE_HEARTBEAT_MS";
/// How many seconds the clock of the node is ahead.
const SKEW_S: &str = "NETABASE_NODE_SKEW_S";

/// Set if other nodes can find the node with mDNS only.
const ONLY_MDNS: &str = "NETABASE_NODE_ONLY_MDNS";
/// Set if other nodes can find the node through the DHT only: the address of a bootstrap node, or nothing for the first node.
const ONLY_DHT: &str = "NETABASE_NODE_ONLY_DHT";
/// An address that no host has.
const NOWHERE: &str = "/ip4/192.0.2.1/tcp/1";

/// A host for one node process.
#[derive(Debug)]
pub struct Host {
    /// The command that starts a program on this host, such as `ip netns exec NAME`. Empty for this machine.
    command_prefix: Vec<String>,
    listen: String,
    settings: Vec<(&'static str, String)>,
}

impl Host {
    /// Creates a host. `through` is the command that starts a program there, and `listen` the multiaddress of its node.
    #[must_use]
    pub fn new(command_prefix: Vec<String>, listen: String) -> Self {
        Host { command_prefix, listen, settings: Vec::new() }
    }

    /// Creates hosts on this machine, each with a free port.
    ///
    /// # Errors
    /// If no port is free.
    pub fn on_loopback(places: usize) -> Result<Vec<Self>, TestError> {
        // Bind all ports before closing any of them, so that they differ.
        let ports: Vec<TcpListener> =
            (0..places).map(|_| TcpListener::bind((loopback(), 0))).collect::<Result<_, _>>().map_err(failed)?;
        ports.iter().map(Self::at_port).collect()
    }

    fn at_port(port: &TcpListener) -> Result<Self, TestError> {
        let address = port.local_addr().map_err(failed)?;
        Ok(Host::new(Vec::new(), format!("/ip4/{}/tcp/{}", address.ip(), address.port())))
    }

    /// Creates a host on this machine whose node others can find through the DHT only. The address that invites and the log
    /// contain for it is useless. `bootstrap` is the DHT address of another node, if there is one.
    ///
    /// # Errors
    /// If no port is free.
    pub fn only_dht(bootstrap: Option<&str>) -> Result<Self, TestError> {
        // The DHT reports the IP address from which a node connects, which is 127.0.0.1 for all nodes on loopback.
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
        let mut host = Self::at_port(&port)?;
        host.settings.push((ONLY_DHT, bootstrap.unwrap_or_default().into()));
        Ok(host)
    }

    /// Sets the heartbeat interval and the election timeout.
    #[must_use]
    pub fn heartbeat(mut self, every: Duration, silence: Duration) -> Self {
        self.settings.push((HEARTBEAT_MS, format!("{},{}", every.as_millis(), silence.as_millis())));
        self
    }

    /// Sets the clock of the node wrong by this many seconds, ahead if positive.
    #[must_use]
    pub fn skew(mut self, seconds: i64) -> Self {
        self.settings.push((SKEW_S, seconds.to_string()));
        self
    }

    /// Lets the node find others with mDNS. The address that invites and the log contain for it is useless.
    #[must_use]
    pub fn only_mdns(mut self) -> Self {
        self.settings.push((ONLY_MDNS, "1".into()));
        self
    }

    /// Lets the node listen for WebSocket connections, which web pages need.
    #[must_use]
    pub fn websocket(mut self) -> Self {
        self.listen.push_str("/ws");
        self
    }

    /// Returns the multiaddress of the node.
    #[must_use]
    pub fn listen(&self) -> &str {
        &self.listen
    }

    /// Returns a command that starts this program on the host. The caller adds the arguments.
    #[must_use]
    pub fn command(&self, program: &Path) -> Command {
        let mut command = match &self.command_prefix[..] {
            [] => Command::new(program),
            [first, others @ ..] => {
                let mut command = Command::new(first);
                command.args(others).arg(program);
                command
            }
        };
        command.envs(self.settings.iter().map(|(name, value)| (name, value)));
        command
    }
}

/// Returns a random loopback address. Linux has 16 million of them, so no other process takes the port while its node
/// is down.
fn loopback() -> Ipv4Addr {
    let [a, b, c, ..] = RandomState::new().hash_one(()).to_ne_bytes();
    if cfg!(target_os = "linux") { Ipv4Addr::new(127, a, b, c.clamp(1, 254)) } else { Ipv4Addr::LOCALHOST }
}

/// Called in the node process: sets its clock wrong, and adds the options that its [`Host`] requested.
pub fn apply_environment<S: Schema>(start: Start<S>) -> Start<S> {
    let start = start.tuning(apply_clock_and_tuning());
    #[cfg(feature = "second-tier")]
    if let Ok(bootstrap) = std::env::var(ONLY_DHT) {
        let bootstrap = Some(bootstrap).filter(|address| !address.is_empty());
        let dht = Discovery::global(bootstrap).dht_listen("/ip4/127.0.0.1/tcp/0").without_mdns();
        return start.announce(NOWHERE).discover(dht);
    }
    if std::env::var_os(ONLY_MDNS).is_some() {
        return start.announce(NOWHERE).discover(Discovery::local());
    }
    start
}

fn apply_clock_and_tuning() -> Tuning {
    let said = |name| std::env::var(name).unwrap_or_default();
    if let Ok(seconds) = said(SKEW_S).parse() {
        netabase::testing::skew_clock(seconds);
    }
    let beat = said(HEARTBEAT_MS);
    let milliseconds = |text: &str| text.parse().ok().map(Duration::from_millis);
    // The tests bound the memory of a node, so its cache must not depend on the machine.
    let tuning = Tuning::default().cache_bytes(64 << 20);
    match beat.split_once(',').and_then(|(every, silence)| Some((milliseconds(every)?, milliseconds(silence)?))) {
        Some((every, silence)) => tuning.heartbeat(every, silence),
        None => tuning,
    }
}
