//! Nodes that crash, restart, or find their port in use.

use super::*;

#[tokio::test]
async fn a_peer_that_restarts_on_its_port_is_found_again() {
    let (a, b) = (Keypair::generate_ed25519(), Keypair::generate_ed25519());
    let (a_id, b_id) = (a.public().to_peer_id(), b.public().to_peer_id());
    // Only the survivor dials, since the test is about its redialling.
    let mut first = started(&a, &[TCP], &[(b_id, Vec::new())]).await;
    let addresses = first.network.listen_addresses();
    let mut b = started(&b, &[], &[(a_id, addresses.clone())]).await;
    for _ in 0..2 {
        first.wait_until(b_id, true).await;
        b.wait_until(a_id, true).await;
        let unanswered = b.ask(a_id, Bytes::new());
        let _request = first.next_request().await;
        first.crash().await;
        assert_eq!(within(unanswered).await, Err(RequestError::ConnectionLost));
        b.wait_until(a_id, false).await;
        assert_eq!(b.ask(a_id, Bytes::new()).await, Err(RequestError::NotConnected));
        let listen = addresses[0].to_string();
        first = started(&a, &[&listen], &[(b_id, Vec::new())]).await;
        assert_eq!(first.network.listen_addresses(), addresses);
    }
    b.wait_until(a_id, true).await;
}

#[tokio::test]
async fn both_sides_may_dial_and_one_of_several_connections_is_enough() {
    let (a, b) = (Keypair::generate_ed25519(), Keypair::generate_ed25519());
    let (a_id, b_id) = (a.public().to_peer_id(), b.public().to_peer_id());
    // The system assigns the ports, so each node can learn the port of the other only after a restart.
    let first = started(&a, &[TCP], &[]).await;
    let a_at = first.network.listen_addresses();
    first.crash().await;
    let b_node = started(&b, &[TCP], &[]).await;
    let b_at = b_node.network.listen_addresses();
    b_node.crash().await;
    let (a_listen, b_listen) = (a_at[0].to_string(), b_at[0].to_string());
    let mut b = started(&b, &[&b_listen], &[(a_id, a_at)]).await;
    let mut a = started(&a, &[&a_listen], &[(b_id, b_at)]).await;
    a.wait_until(b_id, true).await;
    b.wait_until(a_id, true).await;
    let b = b.echo();
    for i in 0..50_u8 {
        assert_eq!(within(a.ask(b_id, vec![i].into())).await, Ok(vec![i].into()));
    }
    assert!(b.network.is_connected(a_id));
}

/// Regression: the peers stayed disconnected for as long again as the cut had lasted, since the kernel retransmits at
/// growing intervals.
#[tokio::test]
async fn a_connection_that_brings_no_answers_is_replaced() {
    let links = Links::new(0);
    let keypairs = [Keypair::generate_ed25519(), Keypair::generate_ed25519()];
    let ids = keypairs.each_ref().map(|keypair| keypair.public().to_peer_id());
    let start = async |me: usize| {
        let config = NetworkConfig {
            keypair: keypairs[me].clone(),
            listen: Links::listen(),
            peers: vec![(ids[1 - me], vec![Links::address_of(ids[1 - me])])],
            // No ping notices the loss before the code under test does.
            key: None,
            limits: NetworkLimits { ping_interval: Duration::from_secs(3_600), ..NetworkLimits::default() },
            sockets: Sockets::Faulty(links.clone()),
        };
        let (network, events, driver) = super::start(config).await.unwrap();
        Node { network, events, connected: BTreeSet::new(), driver: tokio::spawn(driver) }
    };
    let (mut asking, mut asked) = (start(0).await, start(1).await);
    asking.wait_until(ids[1], true).await;
    asked.wait_until(ids[0], true).await;
    let (asking, _asked) = (asking.echo(), asked.echo());
    let beat = || asking.network.request(ids[1], Channel::Heartbeat, Bytes::new(), Duration::from_millis(200));
    let until_answered = async || {
        while beat().await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    within(until_answered()).await;
    links.stall();
    assert!(beat().await.is_err(), "the stalled connection carries nothing");
    // Requests on the old connection end soon, too.
    let waiting = asking.network.request(ids[1], Channel::Sync, Bytes::new(), Duration::from_secs(3_600));
    within(until_answered()).await;
    assert_eq!(within(waiting).await, Err(RequestError::ConnectionLost));
}

#[tokio::test]
async fn a_port_in_use_is_named_in_the_error() {
    let keypair = Keypair::generate_ed25519();
    let other = started(
        &keypair,
        &[
            TCP,
            #[cfg(feature = "quic")]
            QUIC,
        ],
        &[],
    )
    .await;
    for address in other.network.listen_addresses() {
        let error = try_start(&keypair, &[&address.to_string()], &[], NetworkLimits::default()).await.err();
        let Some(crate::Error::Configuration { option: "listen", reason }) = error else { panic!("{error:?}") };
        assert!(reason.contains(&address.to_string()) && reason.contains("in use by another program"), "{reason}");
    }
    for address in ["/ip4/127.0.0.1", "/ip4/127.0.0.1/udp/0", "/dns/localhost/tcp/0", "/ip4/203.0.113.1/tcp/0"] {
        let error = try_start(&keypair, &[address], &[], NetworkLimits::default()).await.err();
        let Some(crate::Error::Configuration { option: "listen", reason }) = error else { panic!("{error:?}") };
        assert!(reason.contains(address), "{reason}");
    }
}

/// Regression: the check of `::` also claimed the port for IPv4, and reported the node's own listener as another program.
#[tokio::test]
async fn ipv4_and_ipv6_can_share_a_port() {
    let keypair = Keypair::generate_ed25519();
    for listen in [
        TCP,
        #[cfg(feature = "quic")]
        QUIC,
        #[cfg(feature = "websocket")]
        WEBSOCKET,
    ] {
        // The first node keeps the port for IPv4, so that no other test can take it.
        let first = started(&keypair, &[listen], &[]).await;
        let ipv6 = first.network.listen_addresses()[0].to_string().replace("/ip4/127.0.0.1/", "/ip6/::/");
        let _second = started(&keypair, &[&ipv6], &[]).await;
        let error = try_start(&keypair, &[&ipv6], &[], NetworkLimits::default()).await.err();
        assert!(error.is_some_and(|error| error.to_string().contains("in use by another program")), "{ipv6}");
    }
}

#[tokio::test]
async fn the_driver_ends_with_its_receiver_and_frees_the_port() {
    let keypair = Keypair::generate_ed25519();
    let (network, events, driver) = start(NetworkConfig {
        keypair: keypair.clone(),
        listen: vec![TCP.parse().unwrap()],
        peers: Vec::new(),
        key: None,
        limits: NetworkLimits::default(),
        sockets: Sockets::System,
    })
    .await
    .unwrap();
    let address = network.listen_addresses()[0].to_string();
    drop(events);
    within(driver).await;
    started(&keypair, &[&address], &[]).await;
}

/// Regression: a dial began every 500 ms next to the open ones, so clients multiplied the work of an overloaded node.
#[tokio::test]
async fn no_second_handshake_begins_while_the_first_one_is_open() {
    use tokio::io::AsyncReadExt as _;

    let stalled = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("/ip4/127.0.0.1/tcp/{}", stalled.local_addr().unwrap().port()).parse().unwrap();
    let limits = NetworkLimits { handshake_timeout: Duration::from_secs(2), ..NetworkLimits::default() };
    let _node =
        try_start(&Keypair::generate_ed25519(), &[], &[(PeerId::random(), vec![address])], limits).await.unwrap();

    let (mut first, _) = within(stalled.accept()).await.unwrap();
    let mut received = Vec::new();
    tokio::select! {
        biased;
        _ = within(first.read_to_end(&mut received)) => {}
        _ = stalled.accept() => panic!("a second handshake has begun"),
    }
    within(stalled.accept()).await.expect("the node dials again after the timeout");
}
