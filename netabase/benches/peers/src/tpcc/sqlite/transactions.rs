//! The five transactions in SQL (clauses 2.4 to 2.8).
//!
//! They also read columns that only a terminal would show, since Netabase reads those, too.

use rusqlite::{Error, OptionalExtension, Result};

use super::Sqlite;
use crate::tpcc::input::{Answer, Call, CustomerLookup, LookupBy, OrderedItem, Payment, Transaction};
use crate::tpcc::rules::{self, DISTRICTS, RECENT_ORDERS};

struct FoundCustomer {
    id: u32,
    balance: i64,
    has_bad_credit: bool,
}

pub(super) fn run(db: &mut Sqlite, call: &Call) -> Result<Answer> {
    match &call.transaction {
        Transaction::NewOrder { customer_id, lines } => new_order(db, call, *customer_id, lines),
        Transaction::Payment(payment) => pay(db, call, payment),
        Transaction::OrderStatus(customer) => order_status(db, customer),
        Transaction::Delivery { carrier_id } => deliver(db, call, *carrier_id),
        Transaction::StockLevel { threshold } => stock_level(db, call, *threshold),
    }
}

fn new_order(db: &mut Sqlite, call: &Call, customer_id: u32, lines: &[OrderedItem]) -> Result<Answer> {
    let Call { warehouse_id, district_id, timestamp, .. } = *call;
    let district_key = (warehouse_id, district_id);
    let (warehouse_tax,): (i64,) = db.row("SELECT tax FROM warehouse WHERE id = ?", [warehouse_id])?;
    let (district_tax, order_id): (i64, u32) =
        db.row("SELECT tax, next_order_id FROM district WHERE warehouse_id = ? AND id = ?", district_key)?;
    db.execute(
        "UPDATE district SET next_order_id = next_order_id + 1 WHERE warehouse_id = ? AND id = ?",
        district_key,
    )?;
    let (discount, ..): (i64, String, bool) = db.row(
        "SELECT discount, last_name, has_bad_credit FROM customer
         WHERE warehouse_id = ? AND district_id = ? AND id = ?",
        (warehouse_id, district_id, customer_id),
    )?;

    let is_local = lines.iter().all(|line| line.supplier_id == warehouse_id);
    db.execute(
        "INSERT INTO orders VALUES (?, ?, ?, ?, ?, NULL, ?, ?)",
        (warehouse_id, district_id, order_id, customer_id, timestamp, lines.len() as u32, is_local),
    )?;
    db.execute("INSERT INTO new_order VALUES (?, ?, ?)", (warehouse_id, district_id, order_id))?;

    let mut subtotal = 0;
    for (number, &OrderedItem { item_id, supplier_id, quantity }) in (1..).zip(lines) {
        let item: Option<(i64, String, String)> =
            db.row("SELECT price, name, data FROM item WHERE id = ?", [item_id]).optional()?;
        let Some((price, _, item_data)) = item else { return Ok(Answer::RolledBack) };

        let (in_stock, infos, stock_data): (i64, String, String) = db.row(
            "SELECT quantity, district_infos, data FROM stock WHERE warehouse_id = ? AND item_id = ?",
            (supplier_id, item_id),
        )?;
        let remaining = rules::remaining_quantity(in_stock, quantity);
        db.execute(
            "UPDATE stock
             SET quantity = ?, ytd = ytd + ?, order_count = order_count + 1, remote_count = remote_count + ?
             WHERE warehouse_id = ? AND item_id = ?",
            (remaining, quantity, supplier_id != warehouse_id, supplier_id, item_id),
        )?;

        let amount = quantity * price;
        let info = rules::district_info(&infos, district_id);
        db.execute(
            "INSERT INTO order_line VALUES (?, ?, ?, ?, ?, ?, NULL, ?, ?, ?)",
            (warehouse_id, district_id, order_id, number, item_id, supplier_id, quantity, amount, info),
        )?;
        subtotal += amount + i64::from(rules::is_brand(&item_data, &stock_data));
    }
    Ok(Answer::Committed(rules::order_total(subtotal, discount, warehouse_tax + district_tax)))
}

fn pay(db: &mut Sqlite, call: &Call, payment: &Payment) -> Result<Answer> {
    let Call { warehouse_id, district_id, timestamp, .. } = *call;
    let Payment { customer: lookup, amount } = payment;
    db.execute("UPDATE warehouse SET ytd = ytd + ? WHERE id = ?", (amount, warehouse_id))?;
    db.execute(
        "UPDATE district SET ytd = ytd + ? WHERE warehouse_id = ? AND id = ?",
        (amount, warehouse_id, district_id),
    )?;
    let (warehouse_name, _): (String, String) =
        db.row("SELECT name, address FROM warehouse WHERE id = ?", [warehouse_id])?;
    let (district_name, _): (String, String) =
        db.row("SELECT name, address FROM district WHERE warehouse_id = ? AND id = ?", (warehouse_id, district_id))?;

    let customer = find_customer(db, lookup)?;
    let mut new_data = None;
    if customer.has_bad_credit {
        let (old_data,): (String,) = db.row(
            "SELECT data FROM customer WHERE warehouse_id = ? AND district_id = ? AND id = ?",
            (lookup.warehouse_id, lookup.district_id, customer.id),
        )?;
        new_data = Some(rules::customer_data(call, payment, customer.id, &old_data));
    }
    db.execute(
        "UPDATE customer
         SET balance = balance - ?1, ytd_payment = ytd_payment + ?1, payment_count = payment_count + 1,
             data = coalesce(?2, data)
         WHERE warehouse_id = ?3 AND district_id = ?4 AND id = ?5",
        (amount, new_data, lookup.warehouse_id, lookup.district_id, customer.id),
    )?;

    let data = rules::history_data(&warehouse_name, &district_name);
    db.execute(
        "INSERT INTO history VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
        (timestamp, lookup.warehouse_id, lookup.district_id, customer.id, warehouse_id, district_id, amount, data),
    )?;
    Ok(Answer::Committed(customer.balance - amount))
}

fn order_status(db: &mut Sqlite, lookup: &CustomerLookup) -> Result<Answer> {
    let CustomerLookup { warehouse_id, district_id, .. } = *lookup;
    let customer = find_customer(db, lookup)?;
    let (order_id, ..): (u32, i64, Option<u32>) = db.row(
        "SELECT id, timestamp, carrier_id FROM orders
         WHERE warehouse_id = ? AND district_id = ? AND customer_id = ? ORDER BY id DESC LIMIT 1",
        (warehouse_id, district_id, customer.id),
    )?;
    let lines: Vec<(i64, i64, i64, i64, Option<i64>)> = db.rows(
        "SELECT item_id, supplier_id, quantity, amount, delivered_at FROM order_line
         WHERE warehouse_id = ? AND district_id = ? AND order_id = ?",
        (warehouse_id, district_id, order_id),
    )?;

    let mut checksum = customer.balance;
    for (item_id, supplier_id, quantity, amount, delivered_at) in lines {
        checksum += item_id + supplier_id + quantity + amount + delivered_at.unwrap_or(0);
    }
    Ok(Answer::Committed(checksum))
}

fn deliver(db: &mut Sqlite, call: &Call, carrier_id: u32) -> Result<Answer> {
    let Call { warehouse_id, timestamp, .. } = *call;
    let mut checksum = 0;
    for district_id in 1..=DISTRICTS {
        let oldest = db.row::<(u32,)>(
            "SELECT order_id FROM new_order WHERE warehouse_id = ? AND district_id = ? ORDER BY order_id LIMIT 1",
            (warehouse_id, district_id),
        );
        let Some((order_id,)) = oldest.optional()? else { continue };
        let key = (warehouse_id, district_id, order_id);
        db.execute("DELETE FROM new_order WHERE warehouse_id = ? AND district_id = ? AND order_id = ?", key)?;

        let (customer_id,): (u32,) =
            db.row("SELECT customer_id FROM orders WHERE warehouse_id = ? AND district_id = ? AND id = ?", key)?;
        db.execute(
            "UPDATE orders SET carrier_id = ? WHERE warehouse_id = ? AND district_id = ? AND id = ?",
            (carrier_id, warehouse_id, district_id, order_id),
        )?;
        db.execute(
            "UPDATE order_line SET delivered_at = ? WHERE warehouse_id = ? AND district_id = ? AND order_id = ?",
            (timestamp, warehouse_id, district_id, order_id),
        )?;

        let sum = "SELECT sum(amount) FROM order_line WHERE warehouse_id = ? AND district_id = ? AND order_id = ?";
        let (amount,): (i64,) = db.row(sum, key)?;
        db.execute(
            "UPDATE customer SET balance = balance + ?, delivery_count = delivery_count + 1
             WHERE warehouse_id = ? AND district_id = ? AND id = ?",
            (amount, warehouse_id, district_id, customer_id),
        )?;
        checksum += i64::from(order_id);
    }
    Ok(Answer::Committed(checksum))
}

fn stock_level(db: &mut Sqlite, call: &Call, threshold: i64) -> Result<Answer> {
    let Call { warehouse_id, district_id, .. } = *call;
    let (next_order_id,): (u32,) =
        db.row("SELECT next_order_id FROM district WHERE warehouse_id = ? AND id = ?", (warehouse_id, district_id))?;

    // `CROSS JOIN` makes SQLite start with the few order lines instead of the whole stock.
    let (count,) = db.row(
        "SELECT count(DISTINCT stock.item_id) FROM order_line AS line CROSS JOIN stock
         WHERE line.warehouse_id = ?1 AND line.district_id = ?2 AND line.order_id >= ?3 - ?4 AND line.order_id < ?3
             AND stock.warehouse_id = ?1 AND stock.item_id = line.item_id AND stock.quantity < ?5",
        (warehouse_id, district_id, next_order_id, RECENT_ORDERS, threshold),
    )?;
    Ok(Answer::Committed(count))
}

fn find_customer(db: &mut Sqlite, lookup: &CustomerLookup) -> Result<FoundCustomer> {
    let CustomerLookup { warehouse_id, district_id, .. } = *lookup;
    let id = match &lookup.by {
        LookupBy::Id(id) => *id,
        LookupBy::LastName(name) => {
            let ids: Vec<(u32,)> = db.rows(
                "SELECT id FROM customer
                 WHERE warehouse_id = ? AND district_id = ? AND last_name = ? ORDER BY first_name, id",
                (warehouse_id, district_id, name),
            )?;
            ids.get(rules::middle(ids.len())).ok_or(Error::QueryReturnedNoRows)?.0
        }
    };

    let (id, balance, has_bad_credit, ..): (u32, i64, bool, String, String, String) = db.row(
        "SELECT id, balance, has_bad_credit, first_name, last_name, address FROM customer
         WHERE warehouse_id = ? AND district_id = ? AND id = ?",
        (warehouse_id, district_id, id),
    )?;
    Ok(FoundCustomer { id, balance, has_bad_credit })
}
