//! A condition means what it means in SQL and JavaScript, or is refused.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn each_operator_selects_its_records() -> Result {
    let cluster = Cluster::start(1, 6).await?;
    let cities = async |selection: &str| -> Result<String> {
        let accounts = cluster.cli.json(&format!("query account {selection}")).await?;
        let cities: std::collections::BTreeSet<_> = accounts.iter().filter_map(|it| it["city"].as_str()).collect();
        Ok(Vec::from_iter(cities).join(" "))
    };
    for (operators, selected) in [
        (&["=", "==", "==="][..], "Parma"),
        (&["!=", "!==", "<>"], "Paris Rome"),
        (&["<"], "Paris"),
        (&["<="], "Paris Parma"),
        (&[">"], "Rome"),
        (&[">="], "Parma Rome"),
    ] {
        for operator in operators {
            // The second index has a further field after the city.
            for index in ["city", "by_place"] {
                assert_eq!(cities(&format!("--where {index}{operator}Parma")).await?, selected, "{index}{operator}");
            }
        }
    }
    assert_eq!(cities("--above 3 --through 4").await?, "Parma");
    assert_eq!(cities(&format!("--above {}", u64::MAX)).await?, "");
    assert_eq!(cities("--index by_place --leading Rome --above 9 --through 10").await?, "Rome");
    assert_eq!(cities("--index by_place --leading Rome --above 10").await?, "");

    for condition in ["city=>Parma", "city=<Parma", "city!Parma", "city><Parma", "city=!Parma"] {
        cluster.cli.fails(&format!("rm-all account --where {condition} --yes"), 2, "is not supported").await?;
    }
    cluster.cli.fails("rm-all account --index by_place --equals [] --yes", 2, "the array is empty").await?;
    assert_eq!(cluster.cli.text("count account").await?, "6");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_selects_by_one_index_and_sorts_by_another() -> Result {
    let cluster = Cluster::start(1, 6).await?;
    let ids = async |options: &str| -> Result<Vec<Value>> {
        let accounts = cluster.cli.json(&format!("query account {options}")).await?;
        Ok(accounts.iter().map(|account| account["id"].clone()).collect())
    };
    assert_eq!(ids("--from 1 --order-by city").await?, [3, 1, 4, 2, 5]);
    assert_eq!(ids("--index city --starts-with Par --order-by email --reverse --limit 3").await?, [4, 3, 1]);
    assert!(cluster.cli.text("explain account --order-by city").await?.contains("city"));
    cluster.cli.fails("query account --order-by town", 2, "town").await
}
