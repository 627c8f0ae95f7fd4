//! Loads the same initial records into all systems (clause 4.3.3).

use std::time::Duration;

use netabase::RecordOf;

use super::input::Input;
use super::rules::{BRAND_MARK, CUSTOMER_DATA_BYTES_MAX, DISTRICT_INFO_BYTES, DISTRICTS};
use super::sql::Table;
use super::sqlite::Sqlite;
use super::tables::{Customer, Db, District, History, Item, NewOrder, Order, OrderLine, Records, Stock, Warehouse};
use super::{LOAD_STREAM, Workload};
use crate::Result;
use crate::systems::netabase::wait_for_flush;
use crate::usage::{own_cpu_time, thread_cpu_time};

/// Each customer starts with one order, and with one payment of this amount.
const FIRST_PAYMENT: i64 = 1000;

pub(super) struct CpuTimes {
    netabase: Duration,
    sqlite: Duration,
}

impl CpuTimes {
    pub(super) fn print(&self) {
        let CpuTimes { netabase, sqlite } = *self;
        let ratio = netabase.div_duration_f64(sqlite);
        println!("  {:<22} {netabase:>9.2?} of CPU time, {ratio:.2} times SQLite's {sqlite:.2?}", "load");
    }
}

/// Returns how many orders of each district are delivered at the start.
pub(super) fn delivered_orders(workload: Workload) -> u32 {
    workload.customers_per_district * 7 / 10
}

/// Stores the generated records.
pub(super) trait Destination {
    async fn store<R: Table + RecordOf<Records>>(&mut self, records: impl IntoIterator<Item = R>) -> Result<()>;
}

/// Generates the same records in each call.
pub(super) async fn load(workload: Workload, destination: &mut impl Destination) -> Result<()> {
    let mut input = Input::new(workload, LOAD_STREAM);
    destination.store((1..=workload.items).map(|id| item(&mut input, id))).await?;

    let mut loader = Loader { workload, destination };
    for id in 1..=workload.warehouses {
        loader.load_warehouse(&mut input, id).await?;
    }
    Ok(())
}

/// Loads the two systems that run in this process.
pub(super) async fn load_embedded(workload: Workload, db: &Db, sqlite: &Sqlite<'_>) -> Result<CpuTimes> {
    let mut embedded = Embedded { db, sqlite, input_cpu_time: Duration::ZERO, sqlite_cpu_time: Duration::ZERO };
    let before = own_cpu_time()?;

    load(workload, &mut embedded).await?;
    wait_for_flush(db).await?;

    // Netabase also works between its calls, so all remaining time of the process counts for it.
    let netabase = (own_cpu_time()? - before).saturating_sub(embedded.input_cpu_time + embedded.sqlite_cpu_time);
    sqlite.analyze()?;
    Ok(CpuTimes { netabase, sqlite: embedded.sqlite_cpu_time })
}

struct Embedded<'a, 'connection> {
    db: &'a Db,
    sqlite: &'a Sqlite<'connection>,
    /// The time for generating records, which counts for neither system.
    input_cpu_time: Duration,
    sqlite_cpu_time: Duration,
}

impl Destination for Embedded<'_, '_> {
    async fn store<R: Table + RecordOf<Records>>(&mut self, records: impl IntoIterator<Item = R>) -> Result<()> {
        let before_input = thread_cpu_time()?;
        let records: Vec<R> = records.into_iter().collect();
        let before_sqlite = thread_cpu_time()?;
        self.input_cpu_time += before_sqlite - before_input;

        self.sqlite.insert_all(&records)?;
        self.sqlite_cpu_time += thread_cpu_time()? - before_sqlite;

        self.db.put_records(records).await?;
        Ok(())
    }
}

struct Loader<'a, D> {
    workload: Workload,
    destination: &'a mut D,
}

impl<D: Destination> Loader<'_, D> {
    async fn load_warehouse(&mut self, input: &mut Input, id: u32) -> Result<()> {
        let warehouse = Warehouse {
            id,
            name: input.text(6, 10),
            address: input.text(41, 71),
            tax: input.uniform(0, 2000).into(),
            ytd: i64::from(DISTRICTS * self.workload.customers_per_district) * FIRST_PAYMENT,
        };
        self.destination.store([warehouse]).await?;
        self.destination.store((1..=self.workload.items).map(|item_id| stock(input, id, item_id))).await?;

        for district_id in 1..=DISTRICTS {
            self.load_district(input, id, district_id).await?;
            self.load_orders(input, id, district_id).await?;
        }
        Ok(())
    }

    async fn load_district(&mut self, input: &mut Input, warehouse_id: u32, district_id: u32) -> Result<()> {
        let customers = self.workload.customers_per_district;
        let district = District {
            warehouse_id,
            id: district_id,
            name: input.text(6, 10),
            address: input.text(41, 71),
            tax: input.uniform(0, 2000).into(),
            ytd: i64::from(customers) * FIRST_PAYMENT,
            next_order_id: customers + 1,
        };
        self.destination.store([district]).await?;
        self.destination.store((1..=customers).map(|id| customer(input, warehouse_id, district_id, id))).await?;
        self.destination.store((1..=customers).map(|id| first_payment(input, warehouse_id, district_id, id))).await
    }

    async fn load_orders(&mut self, input: &mut Input, warehouse_id: u32, district_id: u32) -> Result<()> {
        let Workload { items, customers_per_district, .. } = self.workload;
        let delivered = delivered_orders(self.workload);

        let mut shuffled_customers: Vec<_> = (1..=customers_per_district).collect();
        shuffled_customers.sort_by_cached_key(|_| input.uniform(0, 1 << 30));
        let mut orders = Vec::new();
        for (id, customer_id) in (1..).zip(shuffled_customers) {
            orders.push(Order {
                warehouse_id,
                district_id,
                id,
                customer_id,
                timestamp: input.timestamp(),
                carrier_id: (id <= delivered).then(|| input.uniform(1, 10)),
                line_count: input.uniform(5, 15),
                is_local: true,
            });
        }

        self.destination.store(orders.iter().flat_map(|order| order_lines(input, order, items))).await?;
        self.destination.store(orders).await?;
        let undelivered = delivered + 1..=customers_per_district;
        self.destination.store(undelivered.map(|order_id| NewOrder { warehouse_id, district_id, order_id })).await
    }
}

fn item(input: &mut Input, id: u32) -> Item {
    Item { id, name: input.text(14, 24), price: input.uniform(100, 10_000).into(), data: item_data(input) }
}

fn stock(input: &mut Input, warehouse_id: u32, item_id: u32) -> Stock {
    let info_bytes = DISTRICTS * DISTRICT_INFO_BYTES;
    Stock {
        warehouse_id,
        item_id,
        quantity: input.uniform(10, 100).into(),
        district_infos: input.text(info_bytes, info_bytes),
        ytd: 0,
        order_count: 0,
        remote_count: 0,
        data: item_data(input),
    }
}

fn item_data(input: &mut Input) -> String {
    if input.uniform(1, 10) == 1 { input.text(9, 21) + BRAND_MARK + &input.text(9, 21) } else { input.text(26, 50) }
}

fn customer(input: &mut Input, warehouse_id: u32, district_id: u32, id: u32) -> Customer {
    Customer {
        warehouse_id,
        district_id,
        id,
        first_name: input.text(8, 16),
        last_name: input.initial_last_name(id),
        address: input.text(75, 105),
        has_bad_credit: input.uniform(1, 10) == 1,
        discount: input.uniform(0, 5000).into(),
        balance: -FIRST_PAYMENT,
        ytd_payment: FIRST_PAYMENT,
        payment_count: 1,
        delivery_count: 0,
        data: input.text(300, CUSTOMER_DATA_BYTES_MAX),
    }
}

fn first_payment(input: &mut Input, warehouse_id: u32, district_id: u32, customer_id: u32) -> History {
    History {
        timestamp: input.timestamp(),
        customer_warehouse_id: warehouse_id,
        customer_district_id: district_id,
        customer_id,
        warehouse_id,
        district_id,
        amount: FIRST_PAYMENT,
        data: input.text(12, 24),
    }
}

fn order_lines(input: &mut Input, order: &Order, items: u32) -> Vec<OrderLine> {
    let is_delivered = order.carrier_id.is_some();
    let line = |number| OrderLine {
        warehouse_id: order.warehouse_id,
        district_id: order.district_id,
        order_id: order.id,
        number,
        item_id: input.uniform(1, items),
        supplier_id: order.warehouse_id,
        delivered_at: is_delivered.then_some(order.timestamp),
        quantity: 5,
        amount: if is_delivered { 0 } else { input.uniform(1, 999_999).into() },
        district_info: input.text(DISTRICT_INFO_BYTES, DISTRICT_INFO_BYTES),
    };
    (1..=order.line_count).map(line).collect()
}
