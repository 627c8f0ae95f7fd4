//! A user can see why two nodes do not connect.

use netabase::{DialFailure, Identity, PeerConnection, Role, tools};
use netabase_tests::net::Topology;

use super::{ANY, DEADLINE, Nodes, Outcome, connection, open_only, stop, wait_for, wait_until};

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
    let inviter = first.clone();
    let invite = here.run(async move { inviter.invite(Role::Learner).await })?;
    let second = there.run(nodes.member("second").listen("/ip4/10.1.0.3/tcp/4001").join(invite))?;
    let missing = second.peer_id();

    let examine = || {
        let inviter = first.clone();
        here.run(async move {
            let invite = inviter.shared_invite(Role::Admin, DEADLINE).await?;
            tools::examine(Some(&invite), None, DEADLINE).await
        })
    };
    wait_until("all is well", || Ok(examine()?.findings.is_empty()))?;
    stop(&there, second)?;
    let is_refused = |to: PeerConnection| to.errors.iter().any(|error| error.cause == DialFailure::Refused);
    wait_until("the next dial has failed", || Ok(connection(&first, missing)?.is_some_and(is_refused)))?;

    let examination = examine()?;
    let problem = &examination.findings[0].problem;
    assert!(problem.contains("/ip4/10.1.0.3/tcp/4001 (refused"), "{problem}");
    let to_missing = &examination.members[0].connections[0];
    assert_eq!((to_missing.peer_id, to_missing.route), (missing, None));
    assert_eq!(to_missing.errors[0].cause, DialFailure::Refused);
    Ok(())
}
