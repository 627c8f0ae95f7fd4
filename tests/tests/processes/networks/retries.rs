//! What absent peers and slow links cost.

use std::time::Duration;

use netabase::{Identity, Record, Role, Route, Tuning};
use netabase_tests::Random;
use netabase_tests::net::{Machine, Topology};

use super::{ANY, Document, Nodes, Outcome, open_only, status, wait_for_route, wait_until};

/// Counts the TCP sockets that wait for the answer to their first packet.
fn connecting_sockets(machine: &Machine) -> Outcome<usize> {
    Ok(machine.table("tcp")?.lines().filter(|line| line.split_whitespace().nth(3) == Some("02")).count())
}

fn sent_bytes(machine: &Machine) -> Outcome<u64> {
    let interfaces = machine.table("dev")?;
    let line = interfaces.lines().find_map(|line| line.trim().strip_prefix("lan:")).ok_or("no such interface")?;
    Ok(line.split_whitespace().nth(8).ok_or("no such column")?.parse()?)
}

/// Returns a document that keeps its size on a slow link.
fn incompressible(id: u64, bytes: usize) -> Document {
    let mut random = Random::new(id);
    Document { id, text: (0..bytes).map(|_| char::from(random.next_number().to_le_bytes()[0] % 128)).collect() }
}

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn a_hundred_absent_peers_take_few_sockets_and_one_that_returns_is_found() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let here = topology.machine("lan", "10.1.0.2/24")?;
    let there = topology.machine("lan", "10.1.0.3/24")?;
    open_only(&there, "1")?;
    let returning = there.run(nodes.private("returning", 1).listen("/ip4/0.0.0.0/tcp/5003"))?;

    let ids = (1..100).map(|_| Identity::generate().peer_id());
    let addresses = [returning.peer_id()].into_iter().chain(ids).enumerate().flat_map(|(number, id)| {
        (0..4).map(move |port| format!("/ip4/10.1.0.3/tcp/{}/p2p/{id}", 5_000 + 4 * number + port))
    });
    let node = here.run(nodes.private("node", 1).peers(addresses))?;

    let mut sockets_max = 0;
    wait_until("each peer has had its turn", || {
        sockets_max = sockets_max.max(connecting_sockets(&here)?);
        Ok(status(&node)?.connections.iter().filter(|to| to.errors.len() == 4).count() == 100)
    })?;
    assert!((40..100).contains(&sockets_max), "{sockets_max} sockets");

    there.command("nft flush ruleset")?;
    wait_for_route(&node, &returning, Route::Direct)
}

/// Regression: waiting writes were sent again every two seconds, and the copies filled the link.
#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn a_bulk_write_crosses_a_slow_uplink_once() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let centre = topology.machine("lan", "10.1.0.2/24")?;
    let branch = topology.machine("lan", "10.1.0.3/24")?;
    let distant = Tuning::default().heartbeat(Duration::from_millis(300), Duration::from_secs(2));
    let leader = centre.run(nodes.member("leader").listen(ANY).tuning(distant))?;
    let inviter = leader.clone();
    let invite = centre.run(async move { inviter.invite(Role::Learner).await })?;
    let follower = branch.run(nodes.member("follower").listen(ANY).tuning(distant).join(invite))?;
    // At this rate, the first megabyte alone takes longer than the pause before a write is sent again.
    branch.command("tc qdisc add dev lan root tbf rate 3mbit burst 128k latency 200ms")?;

    let before = sent_bytes(&branch)?;
    let documents = (0..40).map(|id| incompressible(id, 100_000));
    branch.run(async move { follower.put_records(documents).await })?;
    let sent = sent_bytes(&branch)? - before;
    assert!((4_000_000..5_200_000).contains(&sent), "{sent} bytes");
    Ok(())
}

/// Regression: the request for the missing rounds timed out while its answer arrived, again and again.
#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn a_learner_catches_up_over_a_slow_link() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let centre = topology.machine("lan", "10.1.0.2/24")?;
    let branch = topology.machine("lan", "10.1.0.3/24")?;
    let leader = centre.run(nodes.member("leader").listen(ANY))?;
    let inviter = leader.clone();
    let invite = centre.run(async move {
        inviter.put_records((0..40).map(|id| incompressible(id, 20_000))).await?;
        inviter.invite(Role::Learner).await
    })?;
    centre.command("tc qdisc add dev lan root tbf rate 1mbit burst 16k latency 200ms")?;

    let learner = branch.run(nodes.member("learner").listen(ANY).join(invite))?;
    assert_eq!(branch.run(learner.count(Document::all()))?, 40);
    Ok(())
}
