//! A network namespace. It is created with `ip netns` and removed on drop. Its name contains the process id of its
//! test, so that parallel test runs do not collide, and a later run can remove the namespaces of a killed one.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::TestError;

const PREFIX: &str = "netabase-test";
/// The directory in which `ip netns` stores its namespaces.
const NETNS_DIR: &str = "/var/run/netns";

static CREATED: AtomicU64 = AtomicU64::new(0);

#[derive(Debug)]
pub(super) struct Namespace {
    name: String,
}

impl Namespace {
    /// Creates a namespace for the host with this number.
    pub(super) fn new(host: usize) -> Result<Self, TestError> {
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let name = format!("{PREFIX}-{}-{number}-{host}", std::process::id());
        ip(&["netns", "add", &name])?;
        let namespace = Namespace { name };
        ip(&["-n", &namespace.name, "link", "set", "lo", "up"])?;
        Ok(namespace)
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the command that runs a program in this namespace. The process id of the command is that of the program.
    pub(super) fn command_prefix(&self) -> Vec<String> {
        ["ip", "netns", "exec", &self.name].map(str::to_owned).to_vec()
    }

    /// Moves the calling thread into this namespace.
    pub(super) fn enter(&self) -> io::Result<()> {
        let here = File::open(Path::new(NETNS_DIR).join(&self.name))?;
        Ok(move_into_link_name_space(here.as_fd(), Some(LinkNameSpaceType::Network))?)
    }

    /// Runs `what` in this namespace. The sockets and devices that it opens stay in the namespace.
    pub(super) fn inside<T: Send>(&self, what: impl FnOnce() -> io::Result<T> + Send) -> Result<T, TestError> {
        let enter = || self.enter().and_then(|()| what());
        // A separate thread enters the namespace, so that the calling thread does not.
        let done = std::thread::scope(|scope| scope.spawn(enter).join());
        done.map_err(|_| TestError("a thread in a namespace panicked".into()))?
            .map_err(|error| TestError(format!("in the namespace {}: {error}", self.name)))
    }

    /// Removes the namespaces of processes that no longer exist.
    pub(super) fn remove_stale() {
        let Ok(entries) = std::fs::read_dir(NETNS_DIR) else { return };
        for name in entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()) {
            let Some(pid) = owner(&name) else { continue };
            if !Path::new(&format!("/proc/{pid}")).exists() {
                // Another test run may have removed it in the meantime.
                let _ = ip(&["netns", "del", &name]);
            }
        }
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        if let Err(error) = ip(&["netns", "del", &self.name]) {
            eprintln!("{error}");
        }
    }
}

/// Returns the id of the process that created this namespace. `None` if it is not a namespace of these tests.
fn owner(name: &str) -> Option<u32> {
    name.strip_prefix(PREFIX)?.strip_prefix('-')?.split('-').next()?.parse().ok()
}

/// Runs the command `ip` of the package iproute2.
pub(super) fn ip(arguments: &[&str]) -> Result<(), TestError> {
    let failed = |why: &str| TestError(format!("`ip {}`: {why}", arguments.join(" ")));
    match Command::new("ip").args(arguments).output() {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(failed(String::from_utf8_lossy(&output.stderr).trim())),
        Err(error) => Err(failed(&format!("{error}; install the package iproute2"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_contains_the_id_of_its_process() {
        assert_eq!(owner("netabase-test-123-0-2"), Some(123));
        for other in ["netabase-test", "netabase-testing-1", "netabase-test-x-0-2", "vpn"] {
            assert_eq!(owner(other), None, "{other}");
        }
    }

    #[test]
    #[ignore = "needs root and iproute2: `.ci/run` runs it"]
    fn only_namespaces_of_ended_processes_are_removed() -> Result<(), TestError> {
        // Linux assigns no process id this high.
        let stale = format!("{PREFIX}-{}-0-0", 1 << 23);
        ip(&["netns", "add", &stale])?;
        let ours = Namespace::new(0)?;
        Namespace::remove_stale();
        assert!(!Path::new(NETNS_DIR).join(&stale).exists());
        let path = Path::new(NETNS_DIR).join(&ours.name);
        assert!(path.exists());
        drop(ours);
        assert!(!path.exists());
        Ok(())
    }
}
