//! A page token leads to the next page in the program of another version.

use netabase::testing::Simulation;

use super::cases::one_upgraded;
use super::{Converted, Old, Renamed};

/// Regression: a token in seconds was read as one in milliseconds, so the next page repeated the first one.
#[test]
fn a_token_survives_other_keys() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, new) = one_upgraded::<Converted>(9).await?;
        let old = cluster.node(1);
        let first = old.page(Old::by_at(..).limit(3), None).await?;
        let second = new.page(Converted::by_at(..).limit(3), first.next).await?;
        let third = old.page(Old::by_at(..).limit(3), second.next).await?;

        let second = second.records.into_iter().map(Old::from).collect();
        assert_eq!([first.records, second, third.records].concat(), old.query(Old::by_at(..)).await?);
        cluster.shutdown().await
    });
}

/// Regression: the new program refused the token, since its index had another name.
#[test]
fn a_token_survives_a_new_name() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, new) = one_upgraded::<Renamed>(9).await?;
        let old = cluster.node(1);
        let first = old.page(Old::by_room(..).limit(3), None).await?;
        let second = new.page(Renamed::by_hall(..).limit(3), first.next).await?;
        let third = old.page(Old::by_room(..).limit(3), second.next).await?;

        let ids = |events: Vec<Old>| events.iter().map(|event| event.id).collect::<Vec<_>>();
        let second = second.records.iter().map(|event| event.id).collect();
        assert_eq!([ids(first.records), second, ids(third.records)].concat(), ids(old.query(Old::by_room(..)).await?));
        cluster.shutdown().await
    });
}
