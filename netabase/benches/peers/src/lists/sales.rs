//! Queries with several conditions, orders and groups, on sales between users.

mod netabase;
mod sqlite;

use std::path::Path;

use super::{PAGE, compare};
use crate::Result;
use crate::plan::Plan;
use crate::turns::random;

const USERS: u64 = 10_000;
const PRODUCTS: u64 = 5_000;
const TAGS: u64 = 4;
/// How many sales a stream sorts.
const STREAMED: u64 = 25_000;

/// The fields of a sale. Its total has no index. Each tenth one is not paid.
struct Fields {
    id: u64,
    seller: u64,
    buyer: u64,
    product: u64,
    time: u64,
    paid: Option<u64>,
    is_open: bool,
    total: u64,
    /// Its only tag, which is also its title.
    tag: String,
}

impl Fields {
    fn of(id: u64) -> Fields {
        Fields {
            id,
            seller: random(id, 0, USERS),
            buyer: random(id, 1, USERS),
            product: random(id, 2, PRODUCTS),
            time: id,
            paid: (!id.is_multiple_of(10)).then_some(id),
            is_open: random(id, 3, 10) > 0,
            total: random(id, 4, 10_000),
            tag: format!("tag{}", random(id, 5, TAGS)),
        }
    }
}

fn user_name(id: u64) -> String {
    format!("user{id}")
}

/// Each takes its values from one sale.
#[derive(Clone, Copy)]
enum Read {
    FromAndTo,
    OpenFrom,
    BothDirections,
    OpenOfSellerOrBuyer,
    NamedSellerOrBuyer,
    LastPaid,
    ProductsOfBuyer,
    LateProducts,
    CountOfTag,
    CountOfWord,
    SortedStream,
    SumPerProduct,
}

const READS: [(&str, Read); 12] = [
    ("from and to", Read::FromAndTo),
    ("range as the second condition", Read::OpenFrom),
    ("or of two ands", Read::BothDirections),
    ("or with a common condition", Read::OpenOfSellerOrBuyer),
    ("or with matching", Read::NamedSellerOrBuyer),
    ("newest by an option", Read::LastPaid),
    ("groups of a rare condition", Read::ProductsOfBuyer),
    ("late page of groups", Read::LateProducts),
    ("count of a tag", Read::CountOfTag),
    ("count of a word", Read::CountOfWord),
    ("sorted stream", Read::SortedStream),
    ("sum per group", Read::SumPerProduct),
];

pub(super) async fn run(plan: &Plan, directory: &Path) -> Result<()> {
    let netabase = netabase::Sales::open(&directory.join("sales-netabase")).await?;
    let sqlite = sqlite::Sales::open(&directory.join("sales-sqlite"))?;

    let mut stored = 0;
    for sales in [plan.lists / 10, plan.lists] {
        netabase.add(stored..sales).await?;
        sqlite.add(stored..sales)?;
        stored = sales;

        println!("{sales} sales: the time in Netabase, the time in SQLite, and the speed as a multiple of SQLite's");
        for (name, read) in READS.into_iter().filter(|(name, _)| plan.has_row(name)) {
            let sale = |number| Fields::of(random(number, 10, sales - PAGE as u64));
            compare(
                plan,
                name,
                async |number| netabase.read(read, sale(number)).await,
                |number| sqlite.read(read, &sale(number)),
            )
            .await?;
        }
    }
    netabase.close().await
}
