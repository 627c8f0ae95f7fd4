//! A user can see why two nodes do not connect.

use netabase::{DialFailure, Identity, Invite, Netabase, PeerConnection, Role, tools};
use netabase_tests::net::{Machine, Topology};

use super::{ANY, DEADLINE, Document, Nodes, Outcome, connection, open_only, stop, wait_for, wait_until};

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn the_status_has_the_cause_for_each_address() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let here = topology.machine("lan", "10.1.0.2/24")?;
    let there = topology.machine("lan", "10.1.0.3/24")?;
    open_only(&there, "4001, 4002, 4003")?;
    let other = there.run(nodes.private("other", 1).listen(ANY))?;
    let _stranger = there.run(nodes.private("stranger", 2).listen("/ip4/0.0.0.0/tcp/4002"))?;

    let expected = [
        ("/ip4/10.1.0.3/tcp/4001", DialFailure::OtherPeer(other.peer_id())),
        ("/ip4/10.1.0.3/tcp/4002", DialFailure::OtherKey),
        ("/ip4/10.1.0.3/tcp/4003", DialFailure::Refused),
        ("/ip4/10.1.0.3/tcp/4003/ws", DialFailure::Refused),
        ("/ip4/10.1.0.3/tcp/4004", DialFailure::TimedOut),
        ("/ip4/10.2.0.3/tcp/4001", DialFailure::NoRoute),
        ("/dns4/typo.invalid/tcp/4001", DialFailure::UnknownName),
    ];
    let wanted = Identity::generate().peer_id();
    let peers = expected.iter().map(|(address, _)| format!("{address}/p2p/{wanted}"));
    let node = here.run(nodes.private("node", 1).peers(peers))?;

    let failed = wait_for("the dial has failed", || Ok(connection(&node, wanted)?.filter(|to| !to.errors.is_empty())))?;
    assert_eq!(failed.route, None);
    for (address, cause) in expected {
        let error = failed.errors.iter().find(|error| error.address.to_string() == address);
        assert_eq!(error.map(|error| &error.cause), Some(&cause), "{address}");
    }
    Ok(())
}

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn the_doctor_names_the_cause_of_a_missing_member() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let here = topology.machine("lan", "10.1.0.2/24")?;
    let there = topology.machine("lan", "10.1.0.3/24")?;
    let first = here.run(nodes.member("first").listen("/ip4/10.1.0.2/tcp/4001"))?;
    let invite = invite_learner(&here, &first)?;
    let second = there.run(nodes.member("second").listen("/ip4/10.1.0.3/tcp/4001").join(invite))?;
    let missing = second.peer_id();

    wait_until("all is well", || Ok(examine(&here, &first)?.findings.is_empty()))?;
    stop(&there, second)?;
    let is_refused = |to: PeerConnection| to.errors.iter().any(|error| error.cause == DialFailure::Refused);
    wait_until("the next dial has failed", || Ok(connection(&first, missing)?.is_some_and(is_refused)))?;

    let examination = examine(&here, &first)?;
    let problem = &examination.findings[0].problem;
    assert!(problem.contains("/ip4/10.1.0.3/tcp/4001 (refused"), "{problem}");
    let to_missing = &examination.members[0].connections[0];
    assert_eq!((to_missing.peer_id, to_missing.route), (missing, None));
    assert_eq!(to_missing.errors[0].cause, DialFailure::Refused);
    Ok(())
}

/// Regression: the doctor reported a node that it could not dial, although the cluster needs no such connection.
#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn the_doctor_reports_a_node_behind_a_nat_only_when_it_is_down() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let public = topology.machine("wan", "203.0.113.2/24")?;
    let (_router, home) = topology.home(1)?;
    let server = public.run(nodes.member("server").listen(ANY))?;
    let hidden = home.run(nodes.member("hidden").listen(ANY).join(invite_learner(&public, &server)?))?;

    wait_until("all is well", || Ok(examine(&public, &server)?.findings.is_empty()))?;
    stop(&home, hidden)?;
    let faults = || Outcome::Ok(examine(&public, &server)?.findings.iter().map(|it| it.fault).collect::<Vec<_>>());
    wait_until("the node is missing", || Ok(faults()? == [tools::Fault::MissingMember]))
}

fn invite_learner(machine: &Machine, db: &Netabase<Document>) -> Outcome<Invite> {
    let db = db.clone();
    Ok(machine.run(async move { db.invite(Role::Learner).await })?)
}

fn examine(machine: &Machine, db: &Netabase<Document>) -> Outcome<tools::Examination> {
    let db = db.clone();
    Ok(machine.run(async move {
        let invite = db.shared_invite(Role::Admin, DEADLINE).await?;
        tools::examine(Some(&invite), None, DEADLINE).await
    })?)
}
