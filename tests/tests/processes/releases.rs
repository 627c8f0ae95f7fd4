//! Netabase itself is upgraded, and no acknowledged or unsent write is lost.
//!
//! The ignored tests begin with real binaries of 0.1.6, which has another protocol. `.ci/long upgrade` builds that binary, and passes
//! its path in `NETABASE_RELEASED_NODE`.

mod load;

use std::path::Path;

use netabase::NetworkKey;
use netabase_tests::{Host, Processes, Program, TestError, failed};

use self::load::{Load, Records};

const THIS_RELEASE: &str = env!("CARGO_BIN_EXE_netabase-release-node");
const NODES: [usize; 3] = [0, 1, 2];
const DEVICE: usize = 3;
const COPY: usize = 4;
const CLIENT: usize = 5;

/// What this release logs and reports about a peer with another protocol.
const REASON: &str = "another protocol";
/// What the program of 0.1.6 gets from a node of this release.
const REASON_FOR_OLD_PROGRAMS: &str = "cannot talk to Netabase 0.1";

fn released() -> String {
    std::env::var("NETABASE_RELEASED_NODE").expect("NETABASE_RELEASED_NODE has the output of `.ci/released-node`")
}

/// Starts three nodes, a device, a client with a copy and one without. They all write.
fn start_cluster(binary: &str, dir: &Path) -> Result<Load, TestError> {
    let mut processes = Processes::start(Path::new(binary), dir, NODES.len())?;
    for kind in ["device", "copy", "client"] {
        processes.connect(0, kind)?;
    }
    Load::start(processes, dir, &[0, 1, 2, CLIENT])
}

/// Waits until the status and the log of a node of this release report a refusal. With a `peer`, the log must name it.
fn wait_for_refusal(load: &mut Load, node: usize, peer: Option<usize>) -> Result<(), TestError> {
    let processes = &mut load.processes;
    let peer_id = peer.map_or("", |peer| processes.peer(peer)).to_owned();
    let log = processes.log_file(node);

    let is_logged = || {
        let log = std::fs::read_to_string(&log).unwrap_or_default();
        log.lines().any(|line| line.contains("WARN") && line.contains(REASON) && line.contains(&peer_id))
    };
    processes.wait_for_answer(node, "status", |status| !status.contains("other_protocol: 0") && is_logged())
}

#[test]
fn nodes_with_one_protocol_are_replaced_one_at_a_time() -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(failed)?;
    let mut load = start_cluster(THIS_RELEASE, dir.path())?;

    for process in [0, 1, 2, DEVICE] {
        if process % 2 == 1 {
            load.processes.kill(process)?;
        } else {
            load.processes.stop(process)?;
            load.processes.ended(process)?;
        }
        load.processes.restart(process)?;
        load.write(&[process])?;
        load.wait_for_writes(&[0, 1, 2, DEVICE, COPY, CLIENT])?;
    }
    load.check_all()
}

#[test]
#[ignore = "needs a binary of a release: `.ci/long upgrade` runs it"]
fn a_killed_cluster_of_the_last_release_keeps_each_write() -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(failed)?;
    let mut load = start_cluster(&released(), dir.path())?;
    let unsent = kill_under_writes(&mut load)?;

    load.upgrade(&NODES, &Program::at(THIS_RELEASE))?;
    for node in NODES {
        load.wait_for(node, Records::Notes, &load.acknowledged(&[0, 1, 2, CLIENT]))?;
    }
    assert_eq!(load.missing(0, Records::Marks, &unsent)?, unsent.len(), "a node had the unsent writes");

    load.upgrade(&[DEVICE, COPY, CLIENT], &Program::at(THIS_RELEASE))?;
    load.write(&[0, 1, 2, DEVICE, COPY, CLIENT])?;
    load.check_all()
}

/// Kills all processes while they write, the nodes first. Returns the ids that the device and the copy have written after that.
fn kill_under_writes(load: &mut Load) -> Result<Vec<u64>, TestError> {
    for process in [0, 1, 2, CLIENT] {
        load.processes.kill(process)?;
    }

    let unsent = load.write(&[DEVICE, COPY])?;
    for process in [DEVICE, COPY] {
        load.processes.kill(process)?;
    }
    Ok(unsent)
}

#[test]
#[ignore = "needs a binary of a release: `.ci/long upgrade` runs it"]
fn old_programs_next_to_new_nodes_are_refused_and_change_nothing() -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(failed)?;
    let mut load = start_cluster(&released(), dir.path())?;
    let unsent = kill_under_writes(&mut load)?;

    load.upgrade(&[0, 1], &Program::at(THIS_RELEASE))?;
    let only_at_new_nodes = load.write(&[0, 1])?;
    load.pause(&[0, 1])?;
    for node in [0, 1] {
        load.wait_for(node, Records::Notes, &load.acknowledged(&[0, 1, 2, CLIENT]))?;
        load.wait_for(node, Records::Marks, &load.acknowledged(&[0, 1]))?;
    }
    let content = load.wait_for_same_content(&[0, 1])?;

    // 0.1.6 drops each refusal while it asks for its admission, so only the node can show the reason. It asks with the
    // identity of its invite.
    load.processes.restart(CLIENT).expect_err("the old client has connected");
    wait_for_refusal(&mut load, 0, None)?;

    for process in [DEVICE, COPY] {
        load.processes.restart(process)?;
    }
    let unsent_before = load.unsent_of(DEVICE)?;
    let unsent_while_refused = load.write(&[DEVICE, COPY])?;
    load.pause(&[DEVICE, COPY])?;

    for process in [DEVICE, COPY] {
        load.processes.wait_for_answer(process, "synced", |error| error.contains(REASON_FOR_OLD_PROGRAMS))?;
        assert_eq!(load.missing(process, Records::Marks, &load.acknowledged(&[process]))?, 0);
    }
    assert!(load.unsent_of(DEVICE)? > unsent_before && unsent_before > 0);

    // They would send their writes to the old node.
    for process in [DEVICE, COPY] {
        load.processes.kill(process)?;
    }
    let acknowledged_by_old_node = load.acknowledged(&[2]);
    load.processes.restart(2)?;
    load.begin_writing(2)?;
    for node in [0, 1] {
        wait_for_refusal(&mut load, node, Some(2))?;
        assert_eq!(load.processes.ask(node, "content")?, content);
        assert_eq!(load.missing(node, Records::Marks, &unsent)?, unsent.len());
        assert_eq!(load.missing(node, Records::Marks, &unsent_while_refused)?, unsent_while_refused.len());
    }
    load.pause(&[2])?;
    assert_eq!(load.acknowledged(&[2]), acknowledged_by_old_node, "the old node has reached a majority");
    assert_eq!(load.missing(2, Records::Notes, &only_at_new_nodes)?, only_at_new_nodes.len());

    load.upgrade(&[2, DEVICE, COPY, CLIENT], &Program::at(THIS_RELEASE))?;
    load.write(&[0, 1, 2, DEVICE, COPY, CLIENT])?;
    load.check_all()
}

/// An operator has missed the upgrade step, and replaces one program at a time.
#[test]
#[ignore = "needs a binary of a release: `.ci/long upgrade` runs it"]
fn new_programs_next_to_old_nodes_report_the_reason() -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(failed)?;
    let mut load = start_cluster(&released(), dir.path())?;

    load.upgrade(&[DEVICE], &Program::at(THIS_RELEASE))?;
    load.write(&[DEVICE])?;
    load.processes.wait_for_answer(DEVICE, "synced", |error| error.contains(REASON))?;

    load.upgrade(&[0], &Program::at(THIS_RELEASE))?;
    wait_for_refusal(&mut load, 0, Some(1))?;
    let only_at_old_nodes = load.write(&[1, 2])?;
    assert_eq!(load.missing(0, Records::Notes, &only_at_old_nodes)?, only_at_old_nodes.len());

    load.upgrade(&[1, 2, COPY, CLIENT], &Program::at(THIS_RELEASE))?;
    load.write(&[0, 1, 2, DEVICE, COPY, CLIENT])?;
    load.check_all()
}

#[test]
#[ignore = "needs a binary of a release: `.ci/long upgrade` runs it"]
fn a_private_network_merges_all_writes_after_its_last_upgrade() -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(failed)?;
    let key = NetworkKey::generate().map_err(failed)?;
    let hosts = Host::on_loopback(NODES.len())?;
    let processes = Processes::start_private_with_relay(Path::new(&released()), dir.path(), hosts, &key)?;
    let mut load = Load::start(processes, dir.path(), &[])?;

    load.upgrade(&[0, 1], &Program::at(THIS_RELEASE))?;
    load.write(&[0, 1])?;
    let only_at_old_node = load.write(&[2])?;
    wait_for_refusal(&mut load, 0, Some(2))?;
    assert_eq!(load.missing(0, Records::Marks, &only_at_old_node)?, only_at_old_node.len());

    load.upgrade(&[2], &Program::at(THIS_RELEASE))?;
    load.check_all()
}
