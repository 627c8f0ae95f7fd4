//! The addresses that a node gives to others.

use netabase::{Discovery, Error, Identity, Role, Route};
use netabase_tests::net::{Machine, Topology};

use super::{ANY, Nodes, Outcome, stop, wait_for_route};

fn add_docker_networks(machine: &Machine, count: u8) -> Outcome {
    for number in 0..count {
        machine.command(&format!("ip link add docker{number} up type bridge"))?;
        machine.command(&format!("ip address add 172.17.{number}.1/24 dev docker{number}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn an_invite_from_a_machine_with_many_bridges_has_its_real_address() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let host = topology.machine("lan", "192.168.178.2/24")?;
    let laptop = topology.machine("lan", "192.168.178.3/24")?;
    add_docker_networks(&host, 10)?;

    let first = host.run(nodes.member("first").listen(ANY))?;
    let inviter = first.clone();
    let invite = host.run(async move { inviter.invite(Role::Learner).await })?;
    let second = laptop.run(nodes.member("second").join(invite))?;
    wait_for_route(&second, &first, Route::Direct)
}

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn mdns_finds_a_websocket_port_next_to_many_bridges() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let start = |name, address| -> Outcome<_> {
        let machine = topology.machine("lan", address)?;
        add_docker_networks(&machine, 25)?;
        let node = nodes.private(name, 1).listen("/ip4/0.0.0.0/tcp/8080/ws").discover(Discovery::local());
        Ok((machine.run(node)?, machine))
    };
    let (first, _first_machine) = start("first", "192.168.178.2/24")?;
    let (second, _second_machine) = start("second", "192.168.178.3/24")?;
    wait_for_route(&second, &first, Route::Direct)
}

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn a_founder_gives_clients_the_name_under_which_it_is_listed() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let host = topology.machine("lan", "10.1.0.2/24")?;
    let identity = Identity::generate();
    let founders = [format!("/dns4/localhost/tcp/4001/p2p/{}", identity.peer_id())];
    let founder = host.run(nodes.member("founder").identity(identity).listen(ANY).founders(founders))?;

    let member = founder.clone();
    let overview = host.run(async move {
        let invite = member.shared_invite(Role::Admin, super::DEADLINE).await?;
        netabase::tools::Inspector::connect(&invite, super::DEADLINE).await?.overview().await
    })?;
    let addresses: Vec<String> = overview.members[0].addresses.iter().map(ToString::to_string).collect();
    assert_eq!(addresses, ["/dns4/localhost/tcp/4001", "/ip4/10.1.0.2/tcp/4001", "/ip4/127.0.0.1/tcp/4001"]);
    stop(&host, founder)
}

#[tokio::test]
async fn an_address_that_nobody_can_dial_is_not_announced() -> Outcome {
    let nodes = Nodes::new()?;
    let start = nodes.member("node").listen("/ip4/127.0.0.1/tcp/0").announce("/ip4/0.0.0.0/tcp/4001");
    let error = start.await.expect_err("the start fails");
    assert!(matches!(error, Error::Configuration { option: "announce", .. }), "{error}");
    Ok(())
}
