//! The edit of an old app keeps the values that `into` does not show, or it is refused.

use std::collections::HashSet;

use netabase::Result;
use netabase::prelude::*;
use netabase::testing::{Cluster, Device};
use serde::{Deserialize, Serialize};

use crate::corrections::{deploy, scoped};
use crate::own_conversions::open;

netabase_tests::test_in_simulation!(
    an_old_client_cannot_clear_a_list_that_it_sees_in_part,
    a_device_gets_such_an_edit_back_also_after_its_update,
    an_edit_of_a_sum_drops_no_element,
    a_list_that_reads_as_none_keeps_its_elements,
    an_inexact_conversion_changes_only_the_edited_value,
    an_edit_fails_if_no_two_conversions_agree,
);

scoped!(OnePhone() { phone: Option<u8> });
scoped!(Phones(version = 2, from = OnePhone, into = OnePhone) { phones: Vec<u8> });

impl From<OnePhone> for Phones {
    fn from(old: OnePhone) -> Phones {
        Phones { id: old.id, phones: Vec::from_iter(old.phone) }
    }
}

impl From<Phones> for OnePhone {
    fn from(new: Phones) -> OnePhone {
        OnePhone { id: new.id, phone: new.phones.first().copied() }
    }
}

async fn an_old_client_cannot_clear_a_list_that_it_sees_in_part() -> Result<()> {
    let mut cluster = Cluster::<OnePhone>::start(1).await?;
    let db = deploy::<Phones>(&mut cluster, 0).await?;
    db.put_records([Phones { id: 1, phones: vec![1, 2, 3] }, Phones { id: 2, phones: vec![1] }]).await?;

    let old = cluster.client_with::<OnePhone>().await?;
    old.put_record(OnePhone { id: 1, phone: Some(9) }).await?;
    old.put_record(OnePhone { id: 2, phone: None }).await?;
    let refusal = old.put_record(OnePhone { id: 1, phone: None }).await.expect_err("two numbers are unseen");

    assert!(refusal.to_string().contains("`phones`"), "{refusal}");
    let expected = [Phones { id: 1, phones: vec![9, 2, 3] }, Phones { id: 2, phones: vec![] }];
    assert_eq!(db.query(Phones::all()).await?, expected);
    cluster.shutdown().await
}

async fn a_device_gets_such_an_edit_back_also_after_its_update() -> Result<()> {
    let mut cluster = Cluster::<OnePhone>::start(1).await?;
    let db = deploy::<Phones>(&mut cluster, 0).await?;
    for is_sent_by_old_app in [true, false] {
        db.put_record(Phones { id: 1, phones: vec![1, 2, 3] }).await?;
        let device = Device::default();
        let old = open::<OnePhone>(&cluster, &device).await?;
        cluster.take_offline(&device);
        old.put_record(OnePhone { id: 1, phone: None }).await?;
        if is_sent_by_old_app {
            cluster.heal();
            old.synced().await?;
            assert_eq!(old.query(OnePhone::all()).await?, [OnePhone { id: 1, phone: Some(1) }]);
        }
        old.shutdown().await?;

        cluster.heal();
        let app = open::<Phones>(&cluster, &device).await?;
        assert_eq!(db.query(Phones::all()).await?, [Phones { id: 1, phones: vec![1, 2, 3] }]);

        let [refused] = &app.refused_writes::<Phones>().await?[..] else { panic!("one write is refused") };
        app.retry_refused_write(refused.id).await?;
        app.synced().await?;
        assert_eq!(db.query(Phones::all()).await?, [Phones { id: 1, phones: vec![2, 3] }]);
        app.shutdown().await?;
    }
    cluster.shutdown().await
}

async fn an_edit_of_a_sum_drops_no_element() -> Result<()> {
    scoped!(Sum() { paid: u8, state: u8 });
    scoped!(Parts(version = 2, from = Sum, into = Sum) { payments: Vec<u8>, state: u8 });
    impl From<Sum> for Parts {
        fn from(old: Sum) -> Parts {
            Parts { id: old.id, payments: vec![old.paid], state: old.state }
        }
    }
    impl From<Parts> for Sum {
        fn from(new: Parts) -> Sum {
            Sum { id: new.id, paid: new.payments.iter().sum(), state: new.state }
        }
    }

    let mut cluster = Cluster::<Sum>::start(1).await?;
    let db = deploy::<Parts>(&mut cluster, 0).await?;
    db.put_record(Parts { id: 1, payments: vec![2, 3], state: 0 }).await?;

    let old = cluster.client_with::<Sum>().await?;
    old.put_record(Sum { id: 1, paid: 5, state: 1 }).await?;
    let refusal = old.put_record(Sum { id: 1, paid: 6, state: 2 }).await.expect_err("the payments are unseen");

    assert!(refusal.to_string().contains("`payments`"), "{refusal}");
    assert_eq!(db.query(Parts::all()).await?, [Parts { id: 1, payments: vec![2, 3], state: 1 }]);
    cluster.shutdown().await
}

async fn a_list_that_reads_as_none_keeps_its_elements() -> Result<()> {
    scoped!(Optional(version = 2, from = OnePhone, into = OnePhone) { phones: Option<Vec<u16>> });
    impl From<OnePhone> for Optional {
        fn from(old: OnePhone) -> Optional {
            Optional { id: old.id, phones: old.phone.map(|phone| vec![phone.into()]) }
        }
    }
    impl From<Optional> for OnePhone {
        fn from(new: Optional) -> OnePhone {
            OnePhone { id: new.id, phone: new.phones.into_iter().flatten().find_map(|phone| phone.try_into().ok()) }
        }
    }

    let mut cluster = Cluster::<OnePhone>::start(1).await?;
    let db = deploy::<Optional>(&mut cluster, 0).await?;
    db.put_record(Optional { id: 1, phones: Some(vec![300]) }).await?;
    cluster.client_with::<OnePhone>().await?.put_record(OnePhone { id: 1, phone: Some(9) }).await?;
    assert_eq!(db.query(Optional::all()).await?, [Optional { id: 1, phones: Some(vec![300, 9]) }]);
    cluster.shutdown().await
}

async fn an_inexact_conversion_changes_only_the_edited_value() -> Result<()> {
    scoped!(Fahrenheit() { degrees: [i32; 2], tags: Vec<u8> });
    scoped!(Celsius(version = 2, from = Fahrenheit, into = Fahrenheit) { degrees: [i32; 2], tags: HashSet<u8>, due: u8 });
    impl From<Fahrenheit> for Celsius {
        fn from(Fahrenheit { id, degrees, tags }: Fahrenheit) -> Celsius {
            Celsius { id, degrees: degrees.map(|it| (it - 32) * 5 / 9), tags: HashSet::from_iter(tags), due: 0 }
        }
    }
    impl From<Celsius> for Fahrenheit {
        fn from(Celsius { id, degrees, tags, .. }: Celsius) -> Fahrenheit {
            Fahrenheit { id, degrees: degrees.map(|it| it * 9 / 5 + 32), tags: Vec::from_iter(tags) }
        }
    }

    let mut cluster = Cluster::<Fahrenheit>::start(1).await?;
    let db = deploy::<Celsius>(&mut cluster, 0).await?;
    let old = cluster.client_with::<Fahrenheit>().await?;
    for tags in [0, 2, 20] {
        let stored = Celsius { id: 1, degrees: [23, 23], tags: (0..tags).collect(), due: 7 };
        db.put_record(stored.clone()).await?;
        old.put_record(Fahrenheit { degrees: [73, 81], ..stored.clone().into() }).await?;
        assert_eq!(db.query(Celsius::all()).await?, [Celsius { degrees: [23, 27], ..stored }]);
    }
    cluster.shutdown().await
}

async fn an_edit_fails_if_no_two_conversions_agree() -> Result<()> {
    scoped!(Unordered(version = 2, from = OnePhone, into = OnePhone) { phones: HashSet<u8> });
    impl From<OnePhone> for Unordered {
        fn from(old: OnePhone) -> Unordered {
            Unordered { id: old.id, phones: HashSet::from_iter(old.phone) }
        }
    }
    impl From<Unordered> for OnePhone {
        fn from(new: Unordered) -> OnePhone {
            OnePhone { id: new.id, phone: new.phones.into_iter().next() }
        }
    }

    let mut cluster = Cluster::<OnePhone>::start(1).await?;
    let db = deploy::<Unordered>(&mut cluster, 0).await?;
    let stored = Unordered { id: 1, phones: (0..20).collect() };
    db.put_record(stored.clone()).await?;

    let old = cluster.client_with::<OnePhone>().await?;
    let refusal = old.put_record(OnePhone { id: 1, phone: Some(99) }).await.expect_err("any number may be meant");
    assert!(refusal.to_string().contains("let `into` sort"), "{refusal}");
    assert_eq!(db.query(Unordered::all()).await?, [stored]);
    cluster.shutdown().await
}
