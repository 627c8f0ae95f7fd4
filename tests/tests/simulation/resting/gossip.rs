//! The nodes of a private network rest, pass writes on, and do not wait for an absent or slow peer.

use std::time::Duration;

use netabase::Result;
use netabase::prelude::*;
use netabase::testing::PrivateNetwork;
use tokio::time::{Instant, sleep};

use super::{Card, MINUTE, ROUND_TRIP, card, simulation};

const SECOND: Duration = Duration::from_secs(1);

async fn start(count: usize) -> Result<PrivateNetwork<Card>> {
    let network = PrivateNetwork::start(count).await?;
    network.fabric.set_delay(ROUND_TRIP / 2..ROUND_TRIP);
    Ok(network)
}

/// Drops all messages between the nodes that are not linked. `is_linked` gets the lower number first.
fn link(network: &PrivateNetwork<Card>, is_linked: impl Fn(usize, usize) -> bool) {
    network.fabric.heal();
    for (from, sender) in network.nodes.iter().enumerate() {
        for (to, receiver) in network.nodes.iter().enumerate() {
            if !is_linked(from.min(to), from.max(to)) {
                network.fabric.block(sender.peer_id(), receiver.peer_id());
            }
        }
    }
}

async fn arrives(db: &Netabase<Card>, id: u64, within: Duration) -> Result<()> {
    let began = Instant::now();
    while db.get_record::<Card>((1, id)).await?.is_none() {
        assert!(began.elapsed() < within, "card {id} is missing after {within:?}");
        sleep(within / 50).await;
    }
    println!("card {id} took {:?}", began.elapsed());
    Ok(())
}

async fn shut_down(network: PrivateNetwork<Card>) -> Result<()> {
    for node in network.nodes {
        node.shutdown().await?;
    }
    Ok(())
}

/// Regression: each node compared its writes every second.
#[test]
fn idle_peers_rest_with_a_current_status() {
    simulation().run(async |_| {
        let network = start(6).await?;
        for id in 0..2 {
            network.nodes[0].put_record(card(id)).await?;
            sleep(5 * SECOND).await;
            for node in &network.nodes {
                let missing = Vec::from_iter(node.status().await?.peers.iter().map(|peer| peer.missing_writes));
                assert_eq!(missing, [Some(0); 5]);
            }

            sleep(2 * MINUTE).await;
            let before = network.fabric.traffic().messages;
            sleep(MINUTE).await;
            let messages = network.fabric.traffic().messages - before;
            assert!(messages <= 6 * 4, "{messages} messages are more than two comparisons per node");
        }
        shut_down(network).await
    });
}

#[test]
fn a_write_crosses_a_chain_of_five_resting_peers() {
    simulation().run(async |_| {
        let network = start(5).await?;
        link(&network, |low, high| low + 1 == high);
        // The first write of a connection is fetched, and the second one is pushed.
        for (id, from, to) in [(1, 0, 4), (2, 0, 4), (3, 4, 0)] {
            sleep(2 * MINUTE).await;
            network.nodes[from].put_record(card(id)).await?;
            arrives(&network.nodes[to], id, 2 * SECOND).await?;
        }
        shut_down(network).await
    });
}

#[test]
fn a_lost_announcement_is_repeated() {
    simulation().run(async |_| {
        let network = start(2).await?;
        sleep(2 * MINUTE).await;
        link(&network, |_, _| false);
        network.nodes[0].put_record(card(1)).await?;
        sleep(3 * SECOND).await;
        network.fabric.heal();
        arrives(&network.nodes[1], 1, 4 * SECOND).await?;
        shut_down(network).await
    });
}

/// Regression: a node asked one peer at a time, and waited for each closed laptop.
#[test]
fn a_returning_peer_does_not_wait_for_absent_ones() {
    simulation().run(async |_| {
        let network = start(6).await?;
        let returning = &network.nodes[1];
        network.fabric.partition(&[&[returning.peer_id()]]);
        returning.put_record(card(1)).await?;
        sleep(MINUTE).await;

        link(&network, |low, high| (low, high) == (0, 1));
        arrives(&network.nodes[0], 1, SECOND).await?;
        shut_down(network).await
    });
}

#[test]
fn a_write_overtakes_the_fetch_from_a_slow_peer() {
    for (cards, bytes) in [(1, 60_000), (30, 2_000)] {
        simulation().run(async |_| {
            let network = start(3).await?;
            let [hub, slow, fast] = [0, 1, 2].map(|node| &network.nodes[node]);
            link(&network, |_, _| false);
            slow.put_records((1..=cards).map(move |id| Card { picture: vec![7; bytes], ..card(id) })).await?;
            sleep(2 * SECOND).await;
            network.fabric.set_uplink(slow.peer_id(), Some(2_000));
            link(&network, |low, _| low == 0);
            sleep(10 * SECOND).await;

            // These need several pages.
            fast.put_records([100, 101, 0].map(|id| Card { picture: vec![7; 5_000], ..card(id) })).await?;
            arrives(hub, 0, 2 * SECOND).await?;
            assert!(hub.get_record::<Card>((1, cards)).await?.is_none(), "the slow fetch is over already");

            sleep(MINUTE).await;
            for node in &network.nodes {
                assert_eq!(node.count(Card::all()).await?, cards + 3);
                assert_eq!(node.content_hash().await?, hub.content_hash().await?);
            }
            shut_down(network).await
        });
    }
}
