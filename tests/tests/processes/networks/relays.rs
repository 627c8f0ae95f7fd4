//! Relays behind proxies, and routers whose addresses change.

use netabase::{Netabase, Route};
use netabase_tests::net::{Machine, Topology};
use tokio::net::{TcpListener, TcpStream};

use super::{ANY, Nodes, Outcome, Profile, wait_for_route, wait_until};

fn start_device(machine: &Machine, nodes: &Nodes, name: &str, relay: &str) -> Outcome<Netabase<Profile>> {
    Ok(machine.run(nodes.private(name, 1).listen(ANY).peers([relay]))?)
}

/// Forwards each connection to the main port of this machine.
async fn proxy(listener: TcpListener) {
    while let Ok((mut outer, _)) = listener.accept().await {
        tokio::spawn(async move {
            let mut inner = TcpStream::connect("127.0.0.1:4001").await?;
            tokio::io::copy_bidirectional(&mut outer, &mut inner).await
        });
    }
}

/// Regression: the relay saw both devices at 127.0.0.1, which they took for their own address.
#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn devices_meet_at_a_relay_behind_a_proxy() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let public = topology.machine("wan", "203.0.113.2/24")?;
    let homes = [topology.home(1)?, topology.home(2)?];
    let relay = public.run(nodes.private("relay", 1).listen("/ip4/127.0.0.1/tcp/4001"))?;
    public.spawn(proxy(public.run(TcpListener::bind("203.0.113.2:443"))?));

    let address = format!("/ip4/203.0.113.2/tcp/443/p2p/{}", relay.peer_id());
    let first = start_device(&homes[0].1, &nodes, "first", &address)?;
    let second = start_device(&homes[1].1, &nodes, "second", &address)?;
    wait_for_route(&first, &second, Route::Relayed)
}

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn hole_punching_is_repeated_after_a_router_has_got_a_new_address() -> Outcome {
    let (topology, nodes) = (Topology::new()?, Nodes::new()?);
    let public = topology.machine("wan", "203.0.113.2/24")?;
    let (router, first_home) = topology.home(1)?;
    let (_second_router, second_home) = topology.home(2)?;
    let relay = public.run(nodes.private("relay", 1).listen(ANY))?;
    let address = format!("/ip4/203.0.113.2/tcp/4001/p2p/{}", relay.peer_id());
    let first = start_device(&first_home, &nodes, "first", &address)?;
    let second = start_device(&second_home, &nodes, "second", &address)?;
    wait_for_route(&second, &first, Route::Direct)?;

    router.command("ip address flush dev wan")?;
    router.command("ip address add 203.0.113.111/24 dev wan")?;
    // The kernel lists the remote address in hexadecimal digits, and then the state. 01 is an open connection.
    let open_connection = format!("{:08X}:0FA1 01", u32::from_ne_bytes([203, 0, 113, 111]));
    wait_until("the new address is connected", || Ok(second_home.table("tcp")?.contains(&open_connection)))?;
    wait_for_route(&second, &first, Route::Direct)
}
