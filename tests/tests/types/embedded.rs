//! A `NaiveDateTime` keeps a record in bincode. Its later decimals and JSON values are then embedded as JSON.

use chrono::NaiveDateTime;
use netabase::Result;
use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase_tests::test_in_simulation;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::{assert_refused, records};

test_in_simulation!(a_new_cluster_and_a_tool_store_it,);

records! {
    #[derive(Default)]
    struct Bill {
        #[netabase(key)] id: u64,
        date: NaiveDateTime,
        #[netabase(index)] total: Option<Decimal>,
        lines: Vec<(Decimal, Value)>,
    }
}

fn bill(id: u64) -> Bill {
    Bill { id, total: Some(Decimal::new(1980, 3)), lines: vec![(Decimal::TWO, json!({"a": [1]}))], ..Bill::default() }
}

#[test]
fn the_format_is_that_of_the_releases() -> Result<()> {
    // Release 0.1.4 has these hashes, and writes the first value.
    let version = (Bill::__VTABLE.describe)().expect("it can be stored").versions.remove(0);
    assert_eq!(
        format!("{} {}", version.fingerprint, version.exact_fingerprint()),
        "00958c2303f5b7cad36fbec08bfd35ea8b6b8387aff5e5cb930be6d2bbf22ebe 0f457d0ff2db5348346d84825d17ee161b1cf3fa191dd68b21a20db6657e4fcb"
    );
    let fixtures: [(Bill, &[u8]); 2] = [
        (Bill::default(), b"\x01\x00\x131970-01-01T00:00:00\x00\x00"),
        (bill(7), b"\x01\x07\x131970-01-01T00:00:00\x01\xff\x07\"1.980\"\x01\xff\x03\"2\"\xff\x09{\"a\":[1]}"),
    ];
    for (record, value) in fixtures {
        assert_eq!(record.__encode()?, value);
        assert_eq!(Bill::__decode(value)?, record);
        assert!((0..value.len()).all(|length| Bill::__decode(&value[..length]).is_err()));
    }
    Ok(())
}

async fn a_new_cluster_and_a_tool_store_it() -> Result<()> {
    let cluster = Cluster::<Bill>::start(3).await?;
    let db = cluster.node(0);
    db.put_record(bill(1)).await?;

    let tool = cluster.tool().await?;
    let mut record = json!(bill(2));
    tool.put_record("bill", &record).await?;
    assert_eq!(tool.get_record("bill", &json!(2)).await?, Some(json!(bill(2))));
    record["total"] = json!("much");
    assert_refused(tool.put_record("bill", &record).await, &["total"]);

    cluster.converged().await?;
    assert_eq!(db.query(Bill::by_total(Decimal::ONE..)).await?, [bill(1), bill(2)]);
    Ok(())
}
