//! A row that the check of its record type refuses is a bad row like any other.

use super::*;

/// `Decimal` makes it JSON. The import then probes `seal` with a made-up record, which the check refuses.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(check = check_parcel)]
struct Parcel {
    #[netabase(key)]
    id: u64,
    fee: Decimal,
    seal: Option<Vec<u8>>,
}

fn check_parcel(parcel: &Parcel) -> std::result::Result<(), &'static str> {
    if parcel.fee < Decimal::from(500) { Err("the fee is too low") } else { Ok(()) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_check_refuses_only_its_row() -> Result {
    let root = tempfile::tempdir()?;
    let path = |name: &str| root.path().join(name).display().to_string();
    let db = start::<Parcel>(&root.path().join("node")).await?;
    let cli = Cli::of(&db, Role::Admin).await?;

    std::fs::write(path("parcels.csv"), "id,fee\n1,5\n2,500\n")?;
    rusqlite::Connection::open(path("parcels.db"))?.execute_batch(
        "CREATE TABLE parcel (id INTEGER PRIMARY KEY, fee, seal); INSERT INTO parcel VALUES (3, 5, NULL), (4, 500, x'ff')",
    )?;

    for (file, place) in [("parcels.csv", "line 2"), ("parcels.db", "table `parcel`, key 3")] {
        let import = format!("import {} --type parcel", path(file));
        cli.fails(&import, 2, &format!("{place}: the fee is too low")).await?;

        let summary = cli.text(&format!("{import} --bad-rows {}.bad", path(file))).await?;
        assert!(summary.starts_with("Stored 1 record. Refused 1 row"), "{summary}");
    }

    let fee = Decimal::from(500);
    let expected = [Parcel { id: 2, fee, seal: None }, Parcel { id: 4, fee, seal: Some(vec![0xff]) }];
    assert_eq!(db.linearizable().query(Parcel::all()).await?, expected);
    Ok(())
}
