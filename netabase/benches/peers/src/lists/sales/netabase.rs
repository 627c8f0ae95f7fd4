//! The sales in one node of Netabase.

use std::ops::Range;
use std::path::Path;

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

use super::{Fields, PAGE, PRODUCTS, Read, STREAMED, USERS, user_name};
use crate::Result;
use crate::systems::netabase::wait_for_flush;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct User {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    name: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Sale {
    #[netabase(key)]
    id: u64,
    #[netabase(references(User))]
    seller: u64,
    #[netabase(index)]
    buyer: u64,
    #[netabase(index)]
    product: u64,
    #[netabase(index)]
    time: u64,
    #[netabase(index)]
    paid: Option<u64>,
    #[netabase(index)]
    is_open: bool,
    #[netabase(filter)]
    total: u64,
    #[netabase(index)]
    tags: Vec<String>,
    #[netabase(index(words))]
    title: String,
}

#[derive(NetabaseSchema)]
enum Market {
    User(User),
    Sale(Sale),
}

fn sale(id: u64) -> Sale {
    let Fields { id, seller, buyer, product, time, paid, is_open, total, tag } = Fields::of(id);
    Sale { id, seller, buyer, product, time, paid, is_open, total, tags: vec![tag.clone()], title: tag }
}

pub(super) struct Sales(Netabase<Market>);

impl Sales {
    pub(super) async fn open(path: &Path) -> Result<Sales> {
        let db = Netabase::<Market>::start().data_dir(path).await?;
        db.put_records((0..USERS).map(|id| User { id, name: user_name(id) })).await?;
        Ok(Sales(db))
    }

    pub(super) async fn add(&self, ids: Range<u64>) -> Result<()> {
        self.0.put_records(ids.map(sale)).await?;
        wait_for_flush(&self.0).await
    }

    /// Returns the keys of the sales, or the numbers in the result.
    pub(super) async fn read(&self, read: Read, Fields { seller, buyer, time, tag, .. }: Fields) -> Result<Vec<u64>> {
        let between = |seller: u64, buyer: u64| Sale::by_seller(seller).and(Sale::by_buyer(buyer));
        let open = || Sale::by_is_open(true);
        let query = match read {
            Read::FromAndTo => Sale::by_time(time..).and(Sale::by_time(..time + PAGE as u64)),
            Read::OpenFrom => open().and(Sale::by_time(time..)).order_by(Sale::by_time).limit(PAGE),
            Read::BothDirections => between(seller, buyer).or(between(buyer, seller)),
            Read::OpenOfSellerOrBuyer => open().and(Sale::by_seller(seller)).or(Sale::by_buyer(buyer)),
            Read::NamedSellerOrBuyer => {
                Sale::by_seller(matching(User::by_name(user_name(seller)))).or(Sale::by_buyer(buyer))
            }
            Read::LastPaid => Sale::all().order_by(Sale::by_paid).reverse().limit(PAGE),
            Read::ProductsOfBuyer => return self.groups(Sale::by_product(..).and(Sale::by_buyer(buyer))).await,
            Read::LateProducts => {
                return self.groups(Sale::by_product(..).offset(PRODUCTS as usize / 2).limit(PAGE)).await;
            }
            Read::CountOfTag => return Ok(vec![self.0.count(Sale::all().and(Sale::by_tags(tag))).await?]),
            Read::CountOfWord => return Ok(vec![self.0.count(Sale::all().and(Sale::by_title(tag.as_str()))).await?]),
            Read::SortedStream => return self.sorted_stream().await,
            Read::SumPerProduct => return self.sums().await,
        };
        Ok(self.0.query(query).await?.iter().map(|sale| sale.id).collect())
    }

    async fn groups(&self, query: Query<Sale>) -> Result<Vec<u64>> {
        Ok(self.0.count_by::<u64, _>(query).await?.into_iter().flat_map(<[u64; 2]>::from).collect())
    }

    async fn sorted_stream(&self) -> Result<Vec<u64>> {
        let mut sales = self.0.stream(Sale::range(..STREAMED).order_by(Sale::by_total));
        let mut ids = Vec::new();
        while let Some(sale) = sales.next().await {
            ids.push(sale?.id);
        }
        Ok(ids)
    }

    async fn sums(&self) -> Result<Vec<u64>> {
        let mut numbers = Vec::new();
        for (product, totals) in self.0.totals_by::<u64, u64, _>(Sale::all(), Sale::by_product, Sale::by_total).await? {
            numbers.extend([product, totals.sum()?]);
        }
        Ok(numbers)
    }

    pub(super) async fn close(self) -> Result<()> {
        Ok(self.0.shutdown().await?)
    }
}
