//! Checks the data in Netabase or PostgreSQL: against the twelve consistency conditions (clause 3.3.2), the answers, and SQLite.
//!
//! No caller may run during a check, since its queries do not share a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use netabase::Record;

use super::Workload;
use super::callers::FinishedCall;
use super::input::{Answer, Transaction};
use super::population::delivered_orders;
use super::sql::Table;
use super::sqlite::Sqlite;
use super::tables::{Customer, Db, District, History, Item, NewOrder, Order, OrderLine, Stock, Warehouse};
use crate::Result;

/// A system whose records can be checked.
pub(super) trait Source {
    const NAME: &str;

    /// Returns all records of a table, in the order of their keys.
    async fn all<T: Table>(&self) -> Result<Vec<T>>;

    async fn district_records(&self, district: District) -> Result<DistrictRecords>;
}

impl Source for Db {
    const NAME: &str = "Netabase";

    async fn all<T: Table>(&self) -> Result<Vec<T>> {
        // A client may have its answer before the node has applied the write.
        self.caught_up().await?;
        T::all_in_netabase(self).await
    }

    async fn district_records(&self, district: District) -> Result<DistrictRecords> {
        let key = (district.warehouse_id, district.id);
        Ok(DistrictRecords {
            district,
            customers: self.query(Customer::prefix(key)).await?,
            orders: self.query(Order::prefix(key)).await?,
            new_order_ids: self.query(NewOrder::prefix(key)).await?.iter().map(|new| new.order_id).collect(),
            lines: self.query(OrderLine::prefix(key)).await?,
        })
    }
}

/// Returns an error that lists all violated conditions.
pub(super) async fn check<S: Source>(workload: Workload, db: &S, calls: &[FinishedCall]) -> Result<()> {
    let mut violations = Violations::default();
    let history = db.all::<History>().await?;
    let districts = db.all::<District>().await?;

    for warehouse in db.all::<Warehouse>().await? {
        let own_districts = districts.iter().filter(|district| district.warehouse_id == warehouse.id);
        let total: i64 = own_districts.map(|district| district.ytd).sum();
        violations.require(warehouse.ytd == total, "condition 1: a warehouse's total is that of its districts");
        let received = paid_amount(&history, |payment| payment.warehouse_id == warehouse.id);
        violations.require(warehouse.ytd == received, "condition 8: a warehouse's total is that of its payments");
    }

    let mut timestamps: BTreeSet<_> = history.iter().map(|payment| payment.timestamp).collect();
    let mut sold = 0;
    for district in districts {
        let records = db.district_records(district).await?;
        records.check_orders(workload, &mut violations);
        records.check_lines(&mut violations);
        records.check_money(&history, &mut violations);

        for order in &records.orders {
            violations.require(timestamps.insert(order.timestamp), "each order is stored once");
        }
        // The orders of the load took nothing from the stock.
        let new_lines = records.lines.iter().filter(|line| line.order_id > workload.customers_per_district);
        sold += new_lines.map(|line| line.quantity).sum::<i64>();
    }

    let taken: i64 = db.all::<Stock>().await?.iter().map(|stock| stock.ytd).sum();
    violations.require(taken == sold, "the stock counts each ordered item");
    let answers_match = calls.iter().all(|call| is_stored_as_answered(call, &timestamps));
    violations.require(answers_match, "each acknowledged order and payment is stored, and no refused one");
    violations.into_result(S::NAME)
}

/// Returns an error if a system has other records than SQLite.
pub(super) async fn compare_tables(db: &impl Source, sqlite: &Sqlite<'_>) -> Result<()> {
    compare_table::<Warehouse, _>(db, sqlite).await?;
    compare_table::<District, _>(db, sqlite).await?;
    compare_table::<Customer, _>(db, sqlite).await?;
    compare_table::<History, _>(db, sqlite).await?;
    compare_table::<Order, _>(db, sqlite).await?;
    compare_table::<NewOrder, _>(db, sqlite).await?;
    compare_table::<OrderLine, _>(db, sqlite).await?;
    compare_table::<Item, _>(db, sqlite).await?;
    compare_table::<Stock, _>(db, sqlite).await
}

async fn compare_table<T: Table, S: Source>(db: &S, sqlite: &Sqlite<'_>) -> Result<()> {
    if !sqlite.has_exactly(&db.all::<T>().await?)? {
        return Err(format!("the table `{}` differs between {} and SQLite", T::SQL_NAME, S::NAME).into());
    }
    Ok(())
}

fn is_stored_as_answered(finished: &FinishedCall, stored_timestamps: &BTreeSet<i64>) -> bool {
    if !matches!(finished.call.transaction, Transaction::NewOrder { .. } | Transaction::Payment(_)) {
        return true;
    }
    let is_stored = stored_timestamps.contains(&finished.call.timestamp);
    match &finished.outcome {
        Ok(Answer::Committed(_)) => is_stored,
        Ok(Answer::RolledBack) => !is_stored,
        Err(failure) => !is_stored || failure.may_have_happened,
    }
}

fn paid_amount(history: &[History], includes: impl Fn(&History) -> bool) -> i64 {
    history.iter().filter(|payment| includes(payment)).map(|payment| payment.amount).sum()
}

#[derive(Default)]
struct Violations(Vec<&'static str>);

impl Violations {
    fn require(&mut self, holds: bool, condition: &'static str) {
        if !holds && !self.0.contains(&condition) {
            self.0.push(condition);
        }
    }

    fn into_result(self, system: &str) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        Err(format!("the data in {system} violates these conditions:\n  {}", self.0.join("\n  ")).into())
    }
}

/// The records of one district, in the order of their keys.
pub(super) struct DistrictRecords {
    pub(super) district: District,
    pub(super) customers: Vec<Customer>,
    pub(super) orders: Vec<Order>,
    pub(super) new_order_ids: BTreeSet<u32>,
    pub(super) lines: Vec<OrderLine>,
}

impl DistrictRecords {
    fn check_orders(&self, workload: Workload, violations: &mut Violations) {
        let new_ids = &self.new_order_ids;
        let last_id = self.district.next_order_id - 1;
        violations.require(
            self.orders.last().is_some_and(|order| order.id == last_id)
                && new_ids.last().is_none_or(|id| *id == last_id),
            "condition 2: a district's next order id follows its last order and its last new order",
        );
        if let (Some(first), Some(last)) = (new_ids.first(), new_ids.last()) {
            violations.require(last - first + 1 == new_ids.len() as u32, "condition 3: the new orders have no gaps");
        }
        violations.require(
            self.orders.iter().all(|order| order.carrier_id.is_none() == new_ids.contains(&order.id)),
            "condition 5: an order has no carrier exactly if it is new",
        );

        // The specification has only the number from the load, which holds until the first delivery.
        let deliveries: i64 = self.customers.iter().map(|customer| customer.delivery_count).sum();
        let delivered = i64::from(delivered_orders(workload)) + deliveries;
        violations.require(
            self.orders.len() as i64 == new_ids.len() as i64 + delivered,
            "condition 11: the new and the delivered orders add up to all orders",
        );
    }

    fn check_lines(&self, violations: &mut Violations) {
        let counted: usize = self.orders.iter().map(|order| order.line_count as usize).sum();
        violations.require(self.lines.len() == counted, "condition 4: a district has the lines that its orders count");

        for order in &self.orders {
            let lines = self.lines_of(order);
            violations.require(
                lines.len() == order.line_count as usize,
                "condition 6: an order has the lines that it counts",
            );
            violations.require(
                lines.iter().all(|line| line.delivered_at.is_some() == order.carrier_id.is_some()),
                "condition 7: a line is delivered exactly if its order has a carrier",
            );
        }
    }

    fn check_money(&self, history: &[History], violations: &mut Violations) {
        let key = (self.district.warehouse_id, self.district.id);
        let received = paid_amount(history, |payment| (payment.warehouse_id, payment.district_id) == key);
        violations.require(self.district.ytd == received, "condition 9: a district's total is that of its payments");

        let mut paid_by_customer = BTreeMap::<u32, i64>::new();
        for payment in history {
            if (payment.customer_warehouse_id, payment.customer_district_id) == key {
                *paid_by_customer.entry(payment.customer_id).or_default() += payment.amount;
            }
        }

        let mut charged_by_customer = BTreeMap::<u32, i64>::new();
        for order in &self.orders {
            for line in self.lines_of(order).iter().filter(|line| line.delivered_at.is_some()) {
                *charged_by_customer.entry(order.customer_id).or_default() += line.amount;
            }
        }

        for customer in &self.customers {
            let paid = paid_by_customer.get(&customer.id).unwrap_or(&0);
            let charged = charged_by_customer.get(&customer.id).unwrap_or(&0);
            violations.require(
                customer.balance == charged - paid,
                "condition 10: a balance is the delivered amount minus the payments in the history",
            );
            violations.require(
                customer.balance == charged - customer.ytd_payment,
                "condition 12: a balance is the delivered amount minus the customer's total of payments",
            );
        }
    }

    fn lines_of(&self, order: &Order) -> &[OrderLine] {
        let start = self.lines.partition_point(|line| line.order_id < order.id);
        let end = self.lines.partition_point(|line| line.order_id <= order.id);
        &self.lines[start..end]
    }
}
