//! The five transactions in Netabase (clauses 2.4 to 2.8). Each returns the checksum of its answer.
//!
//! They await one read after the other on purpose, as ordinary application code does.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};

use netabase::Result;
use netabase::prelude::*;

use super::callers::{Caller, Failure, Outcome};
use super::input::{Answer, Call, CustomerLookup, LookupBy, OrderedItem, Payment, Transaction};
use super::rules::{self, DISTRICTS, RECENT_ORDERS};
use super::tables::{Customer, Db, District, History, Item, NewOrder, Order, OrderLine, Records, Stock, Warehouse};

/// The reason of the only expected abort. Any other missing record is a failure.
const UNKNOWN_ITEM: &str = "the item is unknown";

impl Caller for Db {
    async fn transact(&mut self, call: &Call, runs: &AtomicU32) -> Outcome {
        let closure = |tx| {
            runs.fetch_add(1, Ordering::Relaxed);
            run_once(tx, call)
        };
        match self.transaction(closure).await {
            Ok((_, checksum)) => Ok(Answer::Committed(checksum)),
            Err(Error::Aborted(reason)) if reason.to_string() == UNKNOWN_ITEM => Ok(Answer::RolledBack),
            Err(error) => Err(Failure { message: error.to_string(), may_have_happened: error.may_have_happened() }),
        }
    }
}

async fn run_once(tx: Tx<Records>, call: &Call) -> Result<i64> {
    match &call.transaction {
        Transaction::NewOrder { customer_id, lines } => new_order(&tx, call, *customer_id, lines).await,
        Transaction::Payment(payment) => pay(&tx, call, payment).await,
        Transaction::OrderStatus(customer) => order_status(&tx, customer).await,
        Transaction::Delivery { carrier_id } => deliver(&tx, call, *carrier_id).await,
        Transaction::StockLevel { threshold } => stock_level(&tx, call, *threshold).await,
    }
}

async fn new_order(tx: &Tx<Records>, call: &Call, customer_id: u32, lines: &[OrderedItem]) -> Result<i64> {
    let Call { warehouse_id, district_id, timestamp, .. } = *call;
    let warehouse = required(tx.get_record::<Warehouse>(warehouse_id).await?)?;
    let take_id = |district: &mut District| district.next_order_id += 1;
    let district = required(tx.update_record::<District>((warehouse_id, district_id), take_id).await?)?;
    let customer = required(tx.get_record::<Customer>((warehouse_id, district_id, customer_id)).await?)?;

    let order_id = district.next_order_id - 1;
    tx.insert_record(Order {
        warehouse_id,
        district_id,
        id: order_id,
        customer_id,
        timestamp,
        carrier_id: None,
        line_count: lines.len() as u32,
        is_local: lines.iter().all(|line| line.supplier_id == warehouse_id),
    })?;
    tx.insert_record(NewOrder { warehouse_id, district_id, order_id })?;

    let mut subtotal = 0;
    for (number, &OrderedItem { item_id, supplier_id, quantity }) in (1..).zip(lines) {
        let item = tx.get_record::<Item>(item_id).await?.ok_or_else(|| Error::abort(UNKNOWN_ITEM))?;
        let take_items = |stock: &mut Stock| {
            stock.quantity = rules::remaining_quantity(stock.quantity, quantity);
            stock.ytd += quantity;
            stock.order_count += 1;
            stock.remote_count += i64::from(supplier_id != warehouse_id);
        };
        let stock = required(tx.update_record::<Stock>((supplier_id, item_id), take_items).await?)?;

        let amount = quantity * item.price;
        tx.insert_record(OrderLine {
            warehouse_id,
            district_id,
            order_id,
            number,
            item_id,
            supplier_id,
            delivered_at: None,
            quantity,
            amount,
            district_info: rules::district_info(&stock.district_infos, district_id).to_owned(),
        })?;
        subtotal += amount + i64::from(rules::is_brand(&item.data, &stock.data));
    }
    Ok(rules::order_total(subtotal, customer.discount, warehouse.tax + district.tax))
}

async fn pay(tx: &Tx<Records>, call: &Call, payment: &Payment) -> Result<i64> {
    let Call { warehouse_id, district_id, timestamp, .. } = *call;
    let amount = payment.amount;
    let warehouse = required(tx.update_record::<Warehouse>(warehouse_id, |warehouse| warehouse.ytd += amount).await?)?;
    let district =
        required(tx.update_record::<District>((warehouse_id, district_id), |district| district.ytd += amount).await?)?;

    let mut customer = find_customer(tx, &payment.customer).await?;
    customer.balance -= amount;
    customer.ytd_payment += amount;
    customer.payment_count += 1;
    if customer.has_bad_credit {
        customer.data = rules::customer_data(call, payment, customer.id, &customer.data);
    }

    tx.insert_record(History {
        timestamp,
        customer_warehouse_id: customer.warehouse_id,
        customer_district_id: customer.district_id,
        customer_id: customer.id,
        warehouse_id,
        district_id,
        amount,
        data: rules::history_data(&warehouse.name, &district.name),
    })?;
    let balance = customer.balance;
    tx.put_record(customer)?;
    Ok(balance)
}

async fn order_status(tx: &Tx<Records>, lookup: &CustomerLookup) -> Result<i64> {
    let Customer { warehouse_id, district_id, id, balance, .. } = find_customer(tx, lookup).await?;
    let latest = required(tx.first(Order::by_customer((warehouse_id, district_id, id)).reverse()).await?)?;

    let mut checksum = balance;
    for line in tx.query(OrderLine::prefix((warehouse_id, district_id, latest.id))).await? {
        let ids = i64::from(line.item_id + line.supplier_id);
        checksum += ids + line.quantity + line.amount + line.delivered_at.unwrap_or(0);
    }
    Ok(checksum)
}

/// Delivers the oldest new order of each district.
async fn deliver(tx: &Tx<Records>, call: &Call, carrier_id: u32) -> Result<i64> {
    let Call { warehouse_id, timestamp, .. } = *call;
    let mut checksum = 0;
    for district_id in 1..=DISTRICTS {
        let Some(oldest) = tx.first(NewOrder::prefix((warehouse_id, district_id))).await? else { continue };
        let key = (warehouse_id, district_id, oldest.order_id);
        tx.remove_record::<NewOrder>(key)?;
        let order = required(tx.update_record::<Order>(key, |order| order.carrier_id = Some(carrier_id)).await?)?;

        let mut amount = 0;
        for line in tx.query(OrderLine::prefix(key)).await? {
            amount += line.amount;
            tx.put_record(OrderLine { delivered_at: Some(timestamp), ..line })?;
        }

        let charge = |customer: &mut Customer| {
            customer.balance += amount;
            customer.delivery_count += 1;
        };
        required(tx.update_record::<Customer>((warehouse_id, district_id, order.customer_id), charge).await?)?;
        checksum += i64::from(order.id);
    }
    Ok(checksum)
}

/// Counts the items of recent orders that are low in stock.
async fn stock_level(tx: &Tx<Records>, call: &Call, threshold: i64) -> Result<i64> {
    let Call { warehouse_id, district_id, .. } = *call;
    let district = required(tx.get_record::<District>((warehouse_id, district_id)).await?)?;

    let start = (warehouse_id, district_id, district.next_order_id.saturating_sub(RECENT_ORDERS), 0);
    let end = (warehouse_id, district_id, district.next_order_id, 0);
    let lines = tx.query(OrderLine::range(start..end)).await?;

    let keys: BTreeSet<_> = lines.iter().map(|line| (warehouse_id, line.item_id)).collect();
    let stocks = tx.get_records::<Stock>(keys).await?;
    Ok(stocks.iter().flatten().filter(|stock| stock.quantity < threshold).count() as i64)
}

async fn find_customer(tx: &Tx<Records>, lookup: &CustomerLookup) -> Result<Customer> {
    let CustomerLookup { warehouse_id, district_id, .. } = *lookup;
    match &lookup.by {
        LookupBy::Id(id) => required(tx.get_record::<Customer>((warehouse_id, district_id, *id)).await?),
        LookupBy::LastName(name) => {
            let customers = tx.query(Customer::by_name(leading((warehouse_id, district_id, name.clone())))).await?;
            let middle = rules::middle(customers.len());
            required(customers.into_iter().nth(middle))
        }
    }
}

fn required<R>(record: Option<R>) -> Result<R> {
    record.ok_or_else(|| Error::abort(format!("a record of `{}` is missing", std::any::type_name::<R>())))
}
