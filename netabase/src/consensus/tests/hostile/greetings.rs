//! Greetings of nodes that do not belong to the cluster, or that contain impossible numbers.

use super::cluster::AttackedCluster;
use super::voter::FounderCredentials;
use crate::consensus::id::{Epoch, Incarnation};
use crate::consensus::message::Greeting;
use crate::consensus::tests::fake_voter::{HostileAnswer, NodeRequest, encoded_greeting};
use crate::schema::Summary;
use crate::testing::isolated::isolated_simulation;

type Change = fn(&mut Greeting);

const CHANGES: &[(&str, Change)] = &[
    ("another cluster", |greeting| greeting.cluster.0[0] ^= 1),
    ("another epoch", |greeting| greeting.epoch = Epoch(u64::MAX)),
    ("another incarnation", |greeting| greeting.incarnation = Incarnation([0; 16])),
    ("another limit for the size of records", |greeting| greeting.record_bytes_max = 7),
    ("another schema", |greeting| greeting.schema = Summary::from_versions(&[("item", 1, &"y".repeat(1_000))])),
    ("no schema", |greeting| greeting.schema = Summary::default()),
    ("a vote counted under the greatest ballot", |greeting| greeting.counted = u64::MAX),
    ("a vote counted under ten million", |greeting| greeting.counted = 10_000_000),
    ("the greatest round applied", |greeting| greeting.applied = u64::MAX),
    ("half of all rounds applied", |greeting| greeting.applied = u64::MAX / 2 - 1),
];

fn greeting(credentials: &FounderCredentials, change: Change) -> Greeting {
    let mut greeting = credentials.greeting();
    change(&mut greeting);
    greeting
}

#[test]
fn invalid_greetings_change_nothing() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        for (what, change) in CHANGES {
            cluster.voter.greet_both(greeting(&cluster.voter.credentials, *change)).await;
            cluster.assert_works_after(&format!("a greeting of {what}")).await;
            cluster.voter.answer_with(|credentials, asked| {
                let NodeRequest::Greeting = asked else { return None };
                Some(HostileAnswer::Payload(encoded_greeting(greeting(credentials, *change))))
            });
            cluster.voter.campaign(cluster.applied().await + 1).await;
            cluster.assert_works_after(&format!("greetings answered with {what}")).await;
            cluster.voter.answer_honestly();
            cluster.voter.greet_both(cluster.voter.credentials.greeting()).await;
        }
        cluster.end().await;
    });
}

/// A node ignores even a voter until that voter has greeted it.
#[test]
fn a_voter_is_ignored_until_it_has_greeted() {
    isolated_simulation(async || {
        let mut cluster = AttackedCluster::start().await;
        let foreign = greeting(&cluster.voter.credentials, |greeting| greeting.cluster.0[0] ^= 1);
        cluster.voter.answer_with(|_, asked| matches!(asked, NodeRequest::Greeting).then_some(HostileAnswer::NoAnswer));
        cluster.voter.greet_both(foreign.clone()).await;
        for (what, channel, bytes) in super::strangers::inputs(&cluster.voter.credentials, cluster.applied().await + 1)
        {
            let answers = cluster.voter.ask_both(channel, bytes).await;
            let greeted = what == "a greeting";
            assert!(greeted || answers == [None, None], "{what} was answered before a greeting");
            if greeted {
                cluster.voter.greet_both(foreign.clone()).await;
            }
        }
        cluster.assert_works_after("everything at once, without a greeting").await;
        cluster.end().await;
    });
}
