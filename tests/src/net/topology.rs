//! Machines with real interfaces, routers and firewalls, whose nodes run in the process of the test.
//!
//! ```text
//! machine ── veth ── a bridge per network, in the namespace of the switch ── veth ── machine
//! ```
//! Each machine is a network namespace with a runtime whose threads are in it. A thread passes its namespace on to those that it
//! starts, so all sockets of a node stay on its machine. No namespace has a link to the outside.

use std::cell::Cell;
use std::sync::Arc;

use tokio::runtime::{Builder, Runtime};

use super::namespace::{Namespace, ip};
use crate::TestError;

/// The networks between machines.
#[derive(Debug)]
pub struct Topology {
    switch: Namespace,
    links: Cell<usize>,
}

/// A machine of a [`Topology`].
#[derive(Debug)]
pub struct Machine {
    runtime: Runtime,
    namespace: Arc<Namespace>,
}

impl Topology {
    /// Creates a topology without machines.
    ///
    /// # Errors
    /// If the system refuses the namespace, as it does for all users but root.
    pub fn new() -> Result<Self, TestError> {
        Namespace::remove_stale();
        Ok(Topology { switch: Namespace::new(0)?, links: Cell::new(0) })
    }

    /// Adds a machine with one interface, which has the name of its network. `address` ends with the length of its prefix.
    ///
    /// # Errors
    /// If the system refuses the namespace or its devices.
    pub fn machine(&self, network: &str, address: &str) -> Result<Machine, TestError> {
        let namespace = Arc::new(Namespace::new(0)?);
        let entered = Arc::clone(&namespace);
        let enter = move || entered.enter().expect("the namespace exists as long as its runtime");
        let runtime = Builder::new_multi_thread().worker_threads(1).on_thread_start(enter).enable_all().build();
        let machine = Machine { runtime: runtime.map_err(|error| TestError(error.to_string()))?, namespace };
        self.plug(&machine, network, address)?;
        Ok(machine)
    }

    /// Returns a router at `203.0.113.(100 + home)` in the network `wan`, and a machine behind its NAT.
    ///
    /// # Errors
    /// If the system refuses a namespace, a device or a rule.
    pub fn home(&self, home: u8) -> Result<(Machine, Machine), TestError> {
        let network = format!("home{home}");
        let router = self.machine("wan", &format!("203.0.113.{}/24", 100 + home))?;
        self.plug(&router, &network, &format!("10.0.{home}.1/24"))?;
        router.namespace.inside(|| std::fs::write("/proc/sys/net/ipv4/ip_forward", "1"))?;
        router.filter(
            "chain translate { type nat hook postrouting priority 100; oifname wan masquerade; }; \
             chain own { type filter hook input priority 0; iifname wan ct state new,invalid drop; };",
        )?;

        let machine = self.machine(&network, &format!("10.0.{home}.2/24"))?;
        machine.command(&format!("ip route add default via 10.0.{home}.1"))?;
        Ok((router, machine))
    }

    fn plug(&self, machine: &Machine, network: &str, address: &str) -> Result<(), TestError> {
        let on_switch = |command: String| run_in(&self.switch, &command);
        if on_switch(format!("ip link show {network}")).is_err() {
            on_switch(format!("ip link add {network} up type bridge mcast_snooping 0"))?;
        }
        let link = self.links.replace(self.links.get() + 1);
        let namespace = machine.namespace.name();
        on_switch(format!(
            "ip link add port{link} up master {network} type veth peer name {network} netns {namespace}"
        ))?;

        // Otherwise an IPv6 address is unusable for a second.
        let options = if address.contains(':') { "nodad" } else { "" };
        machine.command(&format!("ip address add {address} dev {network} {options}"))?;
        machine.command(&format!("ip link set {network} up"))
    }
}

impl Machine {
    /// Runs a future on this machine, such as the start of a node.
    ///
    /// # Panics
    /// If the future panics.
    pub fn run<F: IntoFuture<IntoFuture: Send + 'static, Output: Send + 'static>>(&self, future: F) -> F::Output {
        let task = self.runtime.spawn(future.into_future());
        futures::executor::block_on(task).expect("the task ends")
    }

    /// Starts a task on this machine. It ends with the machine.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(self.runtime.spawn(task));
    }

    /// Runs a command whose arguments contain no spaces.
    ///
    /// # Errors
    /// If it fails.
    pub fn command(&self, command: &str) -> Result<(), TestError> {
        run_in(&self.namespace, command)
    }

    /// Adds these chains to the firewall. `nft flush ruleset` removes them.
    ///
    /// # Errors
    /// If nftables refuses them.
    pub fn filter(&self, chains: &str) -> Result<(), TestError> {
        ip(&["netns", "exec", self.namespace.name(), "nft", &format!("table inet test {{ {chains} }}")])
    }

    /// Returns a table of the kernel about this machine, such as `tcp` or `dev`.
    ///
    /// # Errors
    /// If there is no such table.
    pub fn table(&self, name: &str) -> Result<String, TestError> {
        self.namespace.inside(|| std::fs::read_to_string(format!("/proc/thread-self/net/{name}")))
    }
}

fn run_in(namespace: &Namespace, command: &str) -> Result<(), TestError> {
    let arguments: Vec<&str> =
        ["netns", "exec", namespace.name()].into_iter().chain(command.split_whitespace()).collect();
    ip(&arguments)
}
