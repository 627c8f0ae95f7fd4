//! Compares each value of `shop.sql` with its record.

use netabase::{Query, RecordOf};
use serde_json::json;

use super::*;

async fn assert_records<R: RecordOf<Tables> + Serialize>(
    db: &Netabase<Tables>,
    query: Query<R>,
    expected: Value,
) -> Result {
    assert_eq!(serde_json::to_value(db.query(query).await?)?, expected);
    Ok(())
}

async fn assert_all_values(db: &Netabase<Tables>) -> Result {
    let details = json!([
        {"order": 7, "line_no": 1, "unit_price": "0.99", "weight": 0.1 + 0.2},
        {"order": 7, "line_no": 2, "unit_price": "20", "weight": null},
        {"order": 40, "line_no": 1, "unit_price": "12345678.91", "weight": -1e300},
    ]);
    assert_records(db, OrderDetails::all(), details).await?;

    let orders = json!([
        {"id": 7, "seller": 1, "type": "", "placed": "2024-02-29T23:59:59", "paid": true},
        {"id": 8, "seller": 1, "type": null, "placed": "1969-12-31T00:00:00", "paid": false},
        {"id": 40, "seller": null, "type": "NULL", "placed": "2025-01-02T03:04:05.678", "paid": true},
    ]);
    assert_records(db, Order::all(), orders).await?;

    let employees = json!([
        {"id": 1, "name": " Zoë \"Z\",\n李 ", "boss": 2, "department": "007", "born": "1815-12-10", "photo": [0, 255, 128]},
        {"id": 2, "name": "'=1+1", "boss": 3, "department": "7", "born": null, "photo": []},
        {"id": 3, "name": "+49 30 123", "boss": 3, "department": "007", "born": "2000-02-29", "photo": null},
    ]);
    assert_records(db, Employee::all(), employees).await?;

    let departments = json!([{"code": "007", "head": 3}, {"code": "7", "head": null}]);
    assert_records(db, Department::all(), departments).await?;

    let log = json!([
        {"rowid": 1, "column_self": 0, "value": "twice"},
        {"rowid": 2, "column_self": 0, "value": "twice"},
        {"rowid": 3, "column_self": i64::MAX, "value": "9007199254740993"},
        {"rowid": 4, "column_self": i64::MIN, "value": "2.5"},
        {"rowid": 5, "column_self": 1, "value": null},
    ]);
    assert_records(db, Log::all(), log).await?;

    assert_records(db, shop::OptionRecord::all(), json!([{"id": -1, "column_2nd_choice_fn": "kept"}])).await
}

#[tokio::test(flavor = "multi_thread")]
async fn each_value_arrives_and_reaches_a_second_node() -> Result {
    let setup = Setup::start().await?;
    setup.import().await?;
    assert_all_values(&setup.db).await?;

    let second = start(&setup.root.path().join("second")).join(setup.db.invite(Role::Voter).await?).await?;
    tokio::time::timeout(DEADLINE, second.caught_up()).await??;
    assert_all_values(&second).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_import_leaves_the_same_records() -> Result {
    let setup = Setup::start().await?;
    setup.import().await?;
    setup.import().await?;
    assert_all_values(&setup.db).await
}
