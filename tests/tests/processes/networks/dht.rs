//! One public server, and devices behind NATs.

use netabase::{Discovery, Netabase, PublishedRecords, Route};
use netabase_tests::net::{Machine, Topology};

use super::{ANY, Nodes, Outcome, Profile, open_only, status, stop, wait_for, wait_for_route, wait_until};

const DHT_PORT: &str = "/ip4/0.0.0.0/tcp/4002";

fn first() -> Discovery {
    Discovery::global::<&str>([]).without_mdns().dht_listen(DHT_PORT)
}

/// Returns the discovery of all other nodes.
fn through(bootstrap_node: &Netabase<Profile>, host: &str) -> Outcome<Discovery> {
    let address = wait_for("the DHT listens", || Ok(status(bootstrap_node)?.dht_addresses.pop()))?;
    let id = address.iter().last().ok_or("the address has no peer id")?;
    Ok(Discovery::global([format!("{host}/tcp/4002{id}")]).without_mdns())
}

fn wait_for_profile(machine: &Machine, publisher: &Netabase<Profile>, discovery: &Discovery) -> Outcome {
    let publisher = publisher.publisher_id()?;
    wait_until("the profile can be fetched", || {
        let discovery = discovery.clone();
        let fetch =
            async move { PublishedRecords::<Profile>::open(publisher, discovery)?.fetch_record::<Profile>(1).await };
        Ok(machine.run(fetch)?.is_some())
    })
}

fn wait_for_provider(machine: &Machine, db: &Netabase<Profile>, provider: &Netabase<Profile>) -> Outcome {
    wait_until("the provider is found", || {
        let providers = machine.run(db.providers::<Profile>(1))?;
        Ok(providers.iter().map(|(peer, _)| *peer).eq([provider.peer_id()]))
    })
}

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn a_device_finds_a_server_with_only_its_main_port_open_also_after_it_has_moved() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let entry = topology.machine("wan", "203.0.113.2/24")?;
    let public = topology.machine("wan", "203.0.113.3/24")?;
    let (_router, home) = topology.home(1)?;
    open_only(&public, "4001, 4003")?;

    let bootstrap_node = entry.run(nodes.private("bootstrap", 9).discover(first()))?;
    let discovery = through(&bootstrap_node, "/ip4/203.0.113.2")?;
    let server = public.run(nodes.private("server", 1).listen(ANY).discover(discovery.clone()))?;
    let device = home.run(nodes.private("device", 1).listen(ANY).discover(discovery.clone()))?;
    wait_for_route(&device, &server, Route::Direct)?;

    stop(&public, server)?;
    wait_until("the server is gone", || Ok(device.network()?.connected_peers().is_empty()))?;
    let server = public.run(nodes.private("server", 1).listen("/ip4/0.0.0.0/tcp/4003").discover(discovery))?;
    wait_for_route(&device, &server, Route::Direct)
}

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn one_server_serves_devices_of_both_ip_versions() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let public = topology.machine("wan", "203.0.113.2/24")?;
    public.command("ip address add 2001:db8::2/64 dev wan nodad")?;
    open_only(&public, "4001, 4002")?;
    let phone = topology.machine("wan", "2001:db8::3/64")?;
    open_only(&phone, "1")?;
    let (_router, home) = topology.home(1)?;

    let start = nodes.private("server", 1).listen(ANY).listen("/ip6/::/tcp/4001");
    let server = public.run(start.discover(first().dht_listen("/ip6/::/tcp/4002")))?;
    for (machine, name, host) in [(&phone, "phone", "/ip6/2001:db8::2"), (&home, "laptop", "/ip4/203.0.113.2")] {
        let device = machine.run(nodes.private(name, 1).discover(through(&server, host)?))?;
        wait_for_route(&device, &server, Route::Direct)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn the_only_public_node_publishes_and_both_sides_of_a_nat_provide() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let public = topology.machine("wan", "203.0.113.2/24")?;
    let (_router, home) = topology.home(1)?;
    let server = public.run(nodes.private("server", 1).listen(ANY).discover(first()))?;
    let discovery = through(&server, "/ip4/203.0.113.2")?;
    public.run(server.put_record(Profile { id: 1 }))?;
    stop(&public, server)?;

    // The node must publish its own records again, also without this file.
    let _ = std::fs::remove_file(nodes.0.path().join("server/dht.store"));
    let server = public.run(nodes.private("server", 1).listen(ANY).discover(first()))?;
    wait_until("the records count as published", || Ok(status(&server)?.published))?;
    wait_for_profile(&home, &server, &discovery)?;

    let device = home.run(nodes.private("device", 1).listen(ANY).discover(discovery))?;
    public.run(server.start_providing::<Profile>(1))?;
    home.run(device.start_providing::<Profile>(1))?;
    wait_for_provider(&home, &device, &server)?;
    wait_for_provider(&public, &server, &device)
}

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn published_records_survive_restarts_of_the_bootstrap_node() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let public = topology.machine("wan", "203.0.113.2/24")?;
    let (_router, home) = topology.home(1)?;
    let start_bootstrap_node = || public.run(nodes.private("bootstrap", 9).discover(first()));
    let bootstrap_node = start_bootstrap_node()?;
    let discovery = through(&bootstrap_node, "/ip4/203.0.113.2")?;
    let device = home.run(nodes.private("device", 1).discover(discovery.clone()))?;
    home.run(device.put_record(Profile { id: 1 }))?;
    wait_until("the records count as published", || Ok(status(&device)?.published))?;

    // Without the file, the publisher must notice the loss.
    let file = nodes.0.path().join("bootstrap/dht.store");
    stop(&public, bootstrap_node)?;
    let _ = std::fs::remove_file(&file);
    let bootstrap_node = start_bootstrap_node()?;
    wait_for_profile(&home, &device, &discovery)?;

    // With it, no publisher is needed. The file has the contact and the marker of the device, and the profile.
    let is_of_device = |line: &&str| line.starts_with("value 203.0.113.101 ");
    let saved_values = || std::fs::read_to_string(&file).unwrap_or_default().lines().filter(is_of_device).count();
    wait_until("the values are saved", || Ok(saved_values() == 3))?;
    let publisher = device.publisher_id()?;
    stop(&home, device)?;
    stop(&public, bootstrap_node)?;
    let bootstrap_node = start_bootstrap_node()?;
    let profiles = bootstrap_node.published_by::<Profile>(publisher)?;
    assert_eq!(public.run(profiles.fetch_record::<Profile>(1))?, Some(Profile { id: 1 }));
    Ok(())
}
