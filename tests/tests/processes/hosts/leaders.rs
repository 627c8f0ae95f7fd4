//! Leaders keep their role on slow connections, and lose it on broken ones.

use std::time::{Duration, Instant};

use netabase_tests::net::LinkConditions;
use netabase_tests::{Random, TestError};

use super::{CALLERS, DEFAULT_HEARTBEATS, NODES, QUIC, SLOW_HEARTBEATS, cluster, net, seconds};

/// Regression test: the answer to a heartbeat counted only within 200 ms, whatever the election timeout. With a longer round
/// trip, a leader replaced its healthy connections every 2 s, and could not confirm a read.
#[test]
#[ignore = "needs root and iproute2: `.ci/run` runs it"]
fn a_leader_keeps_its_role_with_a_round_trip_of_300_ms() -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    let net = net(0)?;
    let mut cluster = cluster(&net, dir.path(), SLOW_HEARTBEATS)?;
    // The first write also ends a contest of two candidates.
    assert_eq!(cluster.ask(0, "put 0")?, "ok");
    cluster.leader()?;
    for node in 0..NODES {
        cluster.ask(node, "changes")?;
    }
    net.conditions(LinkConditions { delay: Duration::from_millis(150), ..LinkConditions::PERFECT });
    // These round trips take more than twice the election timeout.
    for id in 1..=2 * NODES {
        assert_eq!(cluster.ask(id % NODES, &format!("put {id}"))?, "ok");
        assert_eq!(cluster.ask(id % NODES, "current")?, "ok");
    }
    for node in 0..NODES {
        assert_eq!(cluster.ask(node, "changes")?, "0", "node {node}");
    }
    Ok(())
}

/// On bad connections without other faults, the leader must keep its role if the heartbeats fit. Leader changes with
/// the default heartbeats are only printed: in a short run there are too few for a check.
#[test]
#[ignore = "needs root, and depends on real time: `.ci/long` runs it alone"]
#[expect(clippy::disallowed_methods, reason = "counts the changes of the leader during a fixed time")]
fn leaders_keep_their_role_on_bad_links_with_slow_heartbeats() -> Result<(), TestError> {
    let duration = Duration::from_secs(seconds()) / 3;
    let (seed, _) = Random::from_environment();
    for (what, settings) in [
        ("with heartbeats that fit", SLOW_HEARTBEATS),
        ("with default heartbeats", DEFAULT_HEARTBEATS),
        ("over QUIC", QUIC),
    ] {
        let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
        let net = net(seed)?;
        let mut cluster = cluster(&net, dir.path(), settings)?;
        cluster.leader()?;
        net.conditions(LinkConditions::BAD);
        for node in 0..NODES {
            cluster.ask(node, "changes")?;
            cluster.send(node, &format!("write {} {CALLERS}", (node as u64 + 1) << 32))?;
        }
        std::thread::sleep(duration);
        let (mut changes, writes) = (0, cluster.acknowledged_count());
        for node in 0..NODES {
            changes += cluster.ask(node, "changes")?.parse::<u64>().unwrap_or(u64::MAX);
        }
        let stall = cluster.longest_stall();
        println!("{what}, {duration:?}: {writes} writes, {changes} leader changes, longest stall {stall:?}");
        if writes == 0 {
            return Err(TestError(format!("{what}, seed {seed}: nothing was written")));
        }
        // Each node counts every change. On a busy machine, there can be a change without a network fault.
        let allowed = NODES as u64 * (1 + duration.as_secs() / 10);
        if settings.slow_heartbeats && changes > allowed {
            return Err(TestError(format!("{what}, seed {seed}: {changes} leader changes, at most {allowed} allowed")));
        }
    }
    Ok(())
}

/// The leader cannot receive, cannot send, or neither. The other nodes must continue without it.
#[test]
#[ignore = "needs root and iproute2: `.ci/run` runs it"]
fn writes_continue_without_a_partly_disconnected_leader() -> Result<(), TestError> {
    let (seed, _) = Random::from_environment();
    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    let net = net(seed)?;
    let mut cluster = cluster(&net, dir.path(), DEFAULT_HEARTBEATS)?;
    for (turn, (what, receives, sends)) in
        (1..).zip([("cannot receive", false, true), ("cannot send", true, false), ("can do neither", false, false)])
    {
        let leader = cluster.leader()?;
        let survivor = (leader + 1) % NODES;
        // Write one record at a time, so that the time contains no waiting in a queue.
        assert_eq!(cluster.ask(survivor, &format!("put {}", turn * 10))?, "ok", "before");
        for other in (0..NODES).filter(|other| *other != leader) {
            if !receives {
                net.cut(other, leader);
            }
            if !sends {
                net.cut(leader, other);
            }
        }
        let cut = Instant::now();
        let said = cluster.ask(survivor, &format!("put {}", turn * 10 + 1))?;
        println!("a leader that {what}: a write of another node is answered after {:?}: {said}", cut.elapsed());
        let next = Instant::now();
        let then = cluster.ask(survivor, &format!("put {}", turn * 10 + 2))?;
        println!("    the next one after {:?}: {then}", next.elapsed());
        net.heal();
        cluster.wait_for_same_hash()?;
        assert_eq!((said.as_str(), then.as_str()), ("ok", "ok"), "a leader that {what}, seed {seed}");
    }
    Ok(())
}
