//! Unix times. The greatest number once decided the unit of its whole column, so 2023 arrived as 1970.

use super::*;

async fn start_with(times: &str) -> Result<Setup> {
    let setup = Setup::start("CREATE TABLE visits (at)").await?;
    replace_rows(&setup, times)?;
    Ok(setup)
}

fn replace_rows(setup: &Setup, times: &str) -> Result {
    setup.execute(&format!("DELETE FROM visits; INSERT INTO visits SELECT value FROM json_each('[{times}]')"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_column_without_one_clear_unit_is_refused() -> Result {
    let setup = start_with("1700000000, 1700000001000").await?;
    let mixed = "`visits.at` seems to mix seconds such as 1700000000 with milliseconds such as 1700000001000";
    setup.assert_refused(&[mixed, "--time-unit visits.at=UNIT"]).await?;

    for (times, message) in [
        ("1700000001000, 253402300799", "seems to mix"),
        ("1700000000, 200000000000", "rowid 2: `at`: 200000000000 is far from the other times"),
        ("1700000001000, 1700000001000000", "rowid 2: `at`: 1700000001000000 milliseconds"),
        ("20240131", "the unit of 20240131 is unclear"),
        ("202401311200", "the unit of 202401311200 is unclear"),
        ("20240131120000", "the unit of 20240131120000 is unclear"),
    ] {
        replace_rows(&setup, times)?;
        setup.assert_refused(&[message]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn times_arrive_in_their_clear_or_named_unit() -> Result {
    let setup = start_with("").await?;
    for (times, options, expected) in [
        ("1700000000, 253402300799", "", ["2023-11-14T22:13:20Z", "9999-12-31T23:59:59Z"]),
        ("0, -400000000001", "", ["1970-01-01T00:00:00Z", "1957-04-29T08:53:19.999Z"]),
        ("86400, -62135596800", "--time-unit visits.at=seconds", ["1970-01-02T00:00:00Z", "0001-01-01T00:00:00Z"]),
        (
            "1700000000123456, -1",
            "--time-unit Visits.At=microseconds",
            ["2023-11-14T22:13:20.123456Z", "1969-12-31T23:59:59.999999Z"],
        ),
        (
            "1700000000123456789, 1",
            "--time-unit visits.at=nanoseconds",
            ["2023-11-14T22:13:20.123456789Z", "1970-01-01T00:00:00.000000001Z"],
        ),
    ] {
        replace_rows(&setup, times)?;
        setup.import(options).await?;

        let stored = setup.db.linearizable().query(Visit::all()).await?;
        assert_eq!(stored.iter().map(|visit| format!("{:?}", visit.at)).collect::<Vec<_>>(), expected);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_unit_without_an_effect_is_refused() -> Result {
    let setup = start_with("1700000000").await?;
    let file = setup.path("app.db");
    setup.cli.fails(&format!("import {file} --time-unit visits.when=seconds"), 2, "`visits.when`").await?;
    setup.cli.fails(&format!("import {file} --time-unit seconds"), 2, "name the column").await?;
    setup.cli.fails("import --type visit --time-unit visits.at=seconds", 2, "only to a SQLite file").await
}
