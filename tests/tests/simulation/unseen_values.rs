//! The edit of an old app keeps the values that `into` does not show, or it is refused.

use std::collections::HashSet;
use std::time::Duration;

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
    an_optional_list_keeps_its_elements,
    an_inexact_conversion_changes_only_the_edited_value,
    an_edit_fails_if_no_two_conversions_agree,
    labels_stay_with_elements_that_into_filters_rounds_and_sorts,
    an_edit_fails_if_from_splits_an_element,
    a_new_hash_gets_no_byte_of_the_old_one,
    a_new_element_cannot_take_the_id_of_a_hidden_one,
    an_edit_of_a_substitute_does_not_replace_the_stored_variant,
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
        db.put_record(Phones { id: 1, phones: vec![1, 2] }).await?;
        let device = Device::default();
        let old = open::<OnePhone>(&cluster, &device).await?;
        cluster.take_offline(&device);
        db.put_record(Phones { id: 1, phones: vec![1, 2, 3] }).await?;
        tokio::time::sleep(Duration::from_secs(60)).await;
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
        assert_eq!(refused.record, Some(Phones { id: 1, phones: vec![2, 3] }));
        let refusal = app.retry_refused_write(refused.id).await.expect_err("only the user knows what was meant");
        assert!(refusal.to_string().contains("`phones`"), "{refusal}");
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

async fn an_optional_list_keeps_its_elements() -> Result<()> {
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
    let old = cluster.client_with::<OnePhone>().await?;
    for (phones, phone) in [(vec![300], Some(9)), (vec![1, 2], None)] {
        let stored = Optional { id: 1, phones: Some(phones) };
        db.put_record(stored.clone()).await?;
        old.put_record(OnePhone { id: 1, phone }).await.expect_err("a number is unseen");
        assert_eq!(db.query(Optional::all()).await?, [stored]);
    }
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

async fn labels_stay_with_elements_that_into_filters_rounds_and_sorts() -> Result<()> {
    scoped!(Euros() { prices: Vec<u32> });
    scoped!(Cents(version = 2, from = Euros, into = Euros) { prices: Vec<(char, u32)> });
    impl From<Euros> for Cents {
        fn from(old: Euros) -> Cents {
            Cents { id: old.id, prices: old.prices.into_iter().map(|euros| ('a', euros * 100)).collect() }
        }
    }
    impl From<Cents> for Euros {
        fn from(new: Cents) -> Euros {
            let mut prices = Vec::from_iter(new.prices.iter().filter(|it| it.0 != 'x').map(|it| it.1 / 100));
            prices.sort_unstable();
            Euros { id: new.id, prices }
        }
    }

    let mut cluster = Cluster::<Euros>::start(1).await?;
    let db = deploy::<Cents>(&mut cluster, 0).await?;
    let old = cluster.client_with::<Euros>().await?;
    for (prices, expected) in [
        (vec![1], vec![('x', 100), ('c', 150)]),
        (vec![1, 3], vec![('x', 100), ('c', 150), ('b', 300)]),
        (vec![1, 2, 7], vec![('x', 100), ('c', 150), ('b', 250), ('a', 700)]),
    ] {
        db.put_record(Cents { id: 1, prices: vec![('x', 100), ('b', 250), ('c', 150)] }).await?;
        old.put_record(Euros { id: 1, prices }).await?;
        assert_eq!(db.query(Cents::all()).await?, [Cents { id: 1, prices: expected }]);
    }
    cluster.shutdown().await
}

async fn an_edit_fails_if_from_splits_an_element() -> Result<()> {
    scoped!(Joined() { names: String });
    scoped!(Listed(version = 2, from = Joined, into = Joined) { names: Vec<String> });
    impl From<Joined> for Listed {
        fn from(old: Joined) -> Listed {
            Listed { id: old.id, names: old.names.split(',').map(String::from).collect() }
        }
    }
    impl From<Listed> for Joined {
        fn from(new: Listed) -> Joined {
            Joined { id: new.id, names: new.names.join(",") }
        }
    }

    let mut cluster = Cluster::<Joined>::start(1).await?;
    let db = deploy::<Listed>(&mut cluster, 0).await?;
    let stored = Listed { id: 1, names: vec!["a,b".into()] };
    db.put_record(stored.clone()).await?;

    let old = cluster.client_with::<Joined>().await?;
    old.put_record(Joined { id: 1, names: "a,b,c".into() }).await.expect_err("the first name would become two");
    assert_eq!(db.query(Listed::all()).await?, [stored]);
    cluster.shutdown().await
}

async fn a_new_hash_gets_no_byte_of_the_old_one() -> Result<()> {
    scoped!(Plain() { pin: u8 });
    scoped!(Hashed(version = 2, from = Plain, into = Plain) { hash: [u8; 16] });
    impl From<Plain> for Hashed {
        fn from(old: Plain) -> Hashed {
            Hashed { id: old.id, hash: (1_u128 << old.pin).to_be_bytes() }
        }
    }
    impl From<Hashed> for Plain {
        fn from(new: Hashed) -> Plain {
            Plain { id: new.id, pin: 0 }
        }
    }

    let mut cluster = Cluster::<Plain>::start(1).await?;
    let db = deploy::<Hashed>(&mut cluster, 0).await?;
    db.put_record(Hashed::from(Plain { id: 1, pin: 40 })).await?;
    cluster.client_with::<Plain>().await?.put_record(Plain { id: 1, pin: 80 }).await?;
    assert_eq!(db.query(Hashed::all()).await?, [Plain { id: 1, pin: 80 }.into()]);
    cluster.shutdown().await
}

async fn a_new_element_cannot_take_the_id_of_a_hidden_one() -> Result<()> {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Step {
        id: u8,
        is_archived: bool,
    }
    scoped!(Open() { steps: Vec<u8> });
    scoped!(All(version = 2, from = Open, into = Open) { steps: Vec<Step> });
    impl From<Open> for All {
        fn from(old: Open) -> All {
            All { id: old.id, steps: old.steps.into_iter().map(|id| Step { id, is_archived: false }).collect() }
        }
    }
    impl From<All> for Open {
        fn from(new: All) -> Open {
            Open { id: new.id, steps: new.steps.iter().filter(|it| !it.is_archived).map(|it| it.id).collect() }
        }
    }

    let mut cluster = Cluster::<Open>::start(1).await?;
    let db = deploy::<All>(&mut cluster, 0).await?;
    let archived = Step { id: 1, is_archived: true };
    db.put_record(All { id: 1, steps: vec![archived.clone()] }).await?;

    let old = cluster.client_with::<Open>().await?;
    old.put_record(Open { id: 1, steps: vec![1] }).await.expect_err("the id is taken");
    old.put_record(Open { id: 1, steps: vec![2] }).await?;
    assert_eq!(db.query(All::all()).await?[0].steps, [archived, Step { id: 2, is_archived: false }]);
    cluster.shutdown().await
}

async fn an_edit_of_a_substitute_does_not_replace_the_stored_variant() -> Result<()> {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Payment {
        Card(u8),
        Voucher(u8, char),
    }
    scoped!(ByCard() { sum: u8 });
    scoped!(Paid(version = 2, from = ByCard, into = ByCard) { payment: Payment });
    impl From<ByCard> for Paid {
        fn from(old: ByCard) -> Paid {
            Paid { id: old.id, payment: Payment::Card(old.sum) }
        }
    }
    impl From<Paid> for ByCard {
        fn from(Paid { id, payment: Payment::Card(sum) | Payment::Voucher(sum, _) }: Paid) -> ByCard {
            ByCard { id, sum }
        }
    }

    let mut cluster = Cluster::<ByCard>::start(1).await?;
    let db = deploy::<Paid>(&mut cluster, 0).await?;
    let voucher = Paid { id: 1, payment: Payment::Voucher(5, 'x') };
    db.put_records([voucher.clone(), Paid { id: 2, payment: Payment::Card(5) }]).await?;

    let old = cluster.client_with::<ByCard>().await?;
    old.put_record(ByCard { id: 2, sum: 6 }).await?;
    let refusal = old.put_record(ByCard { id: 1, sum: 6 }).await.expect_err("the voucher is unseen");
    assert!(refusal.to_string().contains("`payment`"), "{refusal}");
    assert_eq!(db.query(Paid::all()).await?, [voucher, Paid { id: 2, payment: Payment::Card(6) }]);
    cluster.shutdown().await
}
