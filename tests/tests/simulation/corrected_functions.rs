//! After a correction of a default or an `into`, all copies of an eventual record show the same values.

use std::time::UNIX_EPOCH;

use netabase::Result;
use netabase::prelude::*;
use netabase::testing::{Cluster, Device};
use netabase_tests::{deploy, impl_from, open_app, scoped};
use serde::{Deserialize, Serialize};

netabase_tests::test_in_simulation!(
    nodes_and_devices_follow_a_corrected_default,
    an_old_device_gets_an_added_into,
    an_old_device_follows_a_corrected_into_also_in_an_unsent_edit,
    a_corrected_nested_default_reaches_the_last_record_next_to_a_time,
);

async fn nodes_and_devices_follow_a_corrected_default() -> Result<()> {
    fn yes() -> bool {
        true
    }
    scoped!(Old() { edits: u8 });
    scoped!(Wrong() { edits: u8, #[netabase(since = 2)] private: bool });
    scoped!(Right() { edits: u8, #[netabase(since = 2)] #[serde(default = "yes")] private: bool });

    let mut cluster = Cluster::<Old>::start(1).await?;
    cluster.node(0).put_record(Old { id: 1, edits: 0 }).await?;
    let db = deploy::<Wrong>(&mut cluster, 0).await?;
    db.finish_upgrade().await?;
    db.put_record(Wrong { id: 2, edits: 0, private: false }).await?;
    cluster.client_with::<Old>().await?.put_record(Old { id: 2, edits: 1 }).await?;
    let device = Device::default();
    open_app::<Wrong>(&cluster, &device).await?.shutdown().await?;

    let db = deploy::<Right>(&mut cluster, 0).await?;
    let app = open_app::<Right>(&cluster, &device).await?;
    for handle in [&db, &app] {
        assert_eq!(handle.get_record::<Right>(1).await?.map(|it| it.private), Some(true));
    }
    assert_eq!(db.get_record::<Right>(2).await?, Some(Right { id: 2, edits: 1, private: false }));
    app.shutdown().await?;
    cluster.shutdown().await
}

async fn an_old_device_gets_an_added_into() -> Result<()> {
    scoped!(Old() { euros: u64 });
    scoped!(OneWay(version = 2, from = Old) { cents: u64 });
    scoped!(BothWays(version = 2, from = Old, into = Old) { cents: u64 });
    impl_from!(Old => OneWay, |Old { id, euros }| OneWay { id, cents: euros * 100 });
    impl_from!(Old => BothWays, |Old { id, euros }| BothWays { id, cents: euros * 100 });
    impl_from!(BothWays => Old, |BothWays { id, cents }| Old { id, euros: cents / 100 });

    let mut cluster = Cluster::<Old>::start(1).await?;
    deploy::<OneWay>(&mut cluster, 0).await?.put_record(OneWay { id: 1, cents: 700 }).await?;
    let device = Device::default();
    open_app::<Old>(&cluster, &device).await?.shutdown().await?;

    deploy::<BothWays>(&mut cluster, 0).await?;
    let old = open_app::<Old>(&cluster, &device).await?;
    assert_eq!(old.query(Old::all()).await?, [Old { id: 1, euros: 7 }]);
    old.shutdown().await?;
    cluster.shutdown().await
}

async fn an_old_device_follows_a_corrected_into_also_in_an_unsent_edit() -> Result<()> {
    scoped!(Old() { #[netabase(key)] line: u16, euros: u64, count: u8 });
    macro_rules! in_cents {
        ($Name:ident, $divisor:literal) => {
            scoped!($Name(version = 2, from = Old, into = Old) { #[netabase(key)] line: u16, cents: u64, count: u8 });
            impl_from!(Old => $Name, |old| {
                $Name { id: old.id, line: old.line, cents: old.euros * 100, count: old.count }
            });
            impl_from!($Name => Old, |new| {
                Old { id: new.id, line: new.line, euros: new.cents / $divisor, count: new.count }
            });
        };
    }
    in_cents!(Wrong, 10);
    in_cents!(Right, 100);

    let mut cluster = Cluster::<Old>::start(1).await?;
    let db = deploy::<Wrong>(&mut cluster, 0).await?;
    db.put_records((0..1_100).map(|line| Wrong { id: 1, line, cents: 750, count: 1 })).await?;
    let device = Device::default();
    let old = open_app::<Old>(&cluster, &device).await?;
    old.put_record(Old { id: 1, line: 4, euros: 75, count: 2 }).await?;
    old.synced().await?;

    let updated_device = Device::default();
    let updated = open_app::<Old>(&cluster, &updated_device).await?;
    cluster.take_offline(&updated_device);
    updated.put_record(Old { id: 1, line: 6, euros: 75, count: 2 }).await?;
    updated.shutdown().await?;
    cluster.take_offline(&device);
    old.put_record(Old { id: 1, line: 5, euros: 75, count: 2 }).await?;

    let db = deploy::<Right>(&mut cluster, 0).await?;
    cluster.heal();
    old.synced().await?;
    assert_eq!(old.query(Old::all()).await?.iter().filter(|line| line.euros == 7).count(), 1_100);
    open_app::<Right>(&cluster, &updated_device).await?.shutdown().await?;
    for line in 4..=6 {
        assert_eq!(db.get_record::<Right>((1, line)).await?, Some(Right { id: 1, line, cents: 750, count: 2 }));
    }
    old.shutdown().await?;
    cluster.shutdown().await
}

async fn a_corrected_nested_default_reaches_the_last_record_next_to_a_time() -> Result<()> {
    fn flag<const VALUE: bool>() -> bool {
        VALUE
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(rename = "Alarm")]
    struct OldAlarm {
        due_s: u64,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Alarm<const DEFAULT: bool> {
        due_s: u64,
        #[serde(default = "flag::<DEFAULT>")]
        is_on: bool,
    }
    scoped!(Old() { alarm: Option<OldAlarm> });
    scoped!(Wrong(since(2, "Alarm::is_on")) { alarm: Option<Alarm<false>> });
    scoped!(Right(since(2, "Alarm::is_on")) { alarm: Option<Alarm<true>> });

    let mut cluster = Cluster::<Old>::start(1).await?;
    let due_s = netabase::testing::now().duration_since(UNIX_EPOCH).expect("a time after 1970").as_secs();
    let tasks = (0..=1_100).map(move |id| Old { id, alarm: (id == 1_100).then_some(OldAlarm { due_s }) });
    cluster.node(0).put_records(tasks).await?;
    deploy::<Wrong>(&mut cluster, 0).await?.finish_upgrade().await?;

    let last = deploy::<Right>(&mut cluster, 0).await?.get_record::<Right>(1_100).await?;
    assert_eq!(last.and_then(|task| task.alarm), Some(Alarm { due_s, is_on: true }));
    cluster.shutdown().await
}
