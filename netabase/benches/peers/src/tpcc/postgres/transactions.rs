//! The five transactions in PostgreSQL (clauses 2.4 to 2.8).
//!
//! SQLite's statements would cost a round trip for each read and each write, and would lose updates with several writers.
//! These follow the calls of Netabase instead: `UPDATE … RETURNING` reads and changes a row, and one statement makes the
//! writes that return nothing.
//!
//! All transactions lock their rows in the same order: warehouse, district, new orders and customers by district, and stock by
//! item. So they never deadlock, and need no retries.

use super::Postgres;
use crate::Result;
use crate::tpcc::input::{Answer, Call, CustomerLookup, LookupBy, OrderedItem, Payment, Transaction};
use crate::tpcc::rules::{self, CUSTOMER_DATA_BYTES_MAX, DISTRICTS, RECENT_ORDERS};

/// The lines of a new order, with one array for each column.
#[derive(Default)]
struct LineColumns {
    numbers: Vec<i32>,
    item_ids: Vec<i32>,
    supplier_ids: Vec<i32>,
    quantities: Vec<i64>,
    amounts: Vec<i64>,
    district_infos: Vec<String>,
}

/// The key of a customer, in the type of its columns. PostgreSQL has no unsigned integers.
struct CustomerKey {
    warehouse_id: i32,
    district_id: i32,
    id: i32,
}

pub(super) async fn run(db: &mut Postgres, call: &Call) -> Result<Answer> {
    match &call.transaction {
        Transaction::NewOrder { customer_id, lines } => new_order(db, call, customer_id.cast_signed(), lines).await,
        Transaction::Payment(payment) => pay(db, call, payment).await,
        Transaction::OrderStatus(customer) => order_status(db, customer).await,
        Transaction::Delivery { carrier_id } => deliver(db, call, carrier_id.cast_signed()).await,
        Transaction::StockLevel { threshold } => stock_level(db, call, *threshold).await,
    }
}

async fn new_order(db: &mut Postgres, call: &Call, customer_id: i32, lines: &[OrderedItem]) -> Result<Answer> {
    let warehouse_id = call.warehouse_id.cast_signed();
    let district_id = call.district_id.cast_signed();

    let sql = "SELECT tax FROM warehouse WHERE id = $1";
    let warehouse = db.row(sql, &[&warehouse_id]).await?;

    let sql = "UPDATE district SET next_order_id = next_order_id + 1 WHERE warehouse_id = $1 AND id = $2
               RETURNING tax, next_order_id - 1 AS order_id";
    let district = db.row(sql, &[&warehouse_id, &district_id]).await?;

    let sql = "SELECT discount, last_name, has_bad_credit FROM customer
               WHERE warehouse_id = $1 AND district_id = $2 AND id = $3";
    let customer = db.row(sql, &[&warehouse_id, &district_id, &customer_id]).await?;

    // Two orders that lock the same items in different orders would deadlock. The lines keep their numbers.
    let mut numbered_lines: Vec<_> = (1..).zip(lines).collect();
    numbered_lines.sort_by_key(|(_, line)| (line.item_id, line.supplier_id));

    let mut columns = LineColumns::default();
    let mut subtotal = 0;
    for (number, line) in numbered_lines {
        let item_id = line.item_id.cast_signed();
        let supplier_id = line.supplier_id.cast_signed();
        let remote_count = i64::from(supplier_id != warehouse_id);

        let sql = "SELECT price, name, data FROM item WHERE id = $1";
        let Some(item) = db.optional_row(sql, &[&item_id]).await? else { return Ok(Answer::RolledBack) };

        // The `CASE` is `rules::remaining_quantity`.
        let sql = "UPDATE stock
                   SET quantity = quantity - $3 + CASE WHEN quantity - $3 >= 10 THEN 0 ELSE 91 END,
                       ytd = ytd + $3, order_count = order_count + 1, remote_count = remote_count + $4
                   WHERE warehouse_id = $1 AND item_id = $2
                   RETURNING quantity, district_infos, data";
        let stock = db.row(sql, &[&supplier_id, &item_id, &line.quantity, &remote_count]).await?;

        let amount = line.quantity * item.try_get::<_, i64>("price")?;
        let district_info = rules::district_info(stock.try_get("district_infos")?, call.district_id);
        subtotal += amount + i64::from(rules::is_brand(item.try_get("data")?, stock.try_get("data")?));

        columns.numbers.push(number);
        columns.item_ids.push(item_id);
        columns.supplier_ids.push(supplier_id);
        columns.quantities.push(line.quantity);
        columns.amounts.push(amount);
        columns.district_infos.push(district_info.to_owned());
    }
    insert_order(db, call, district.try_get("order_id")?, customer_id, &columns).await?;

    let tax = warehouse.try_get::<_, i64>("tax")? + district.try_get::<_, i64>("tax")?;
    Ok(Answer::Committed(rules::order_total(subtotal, customer.try_get("discount")?, tax)))
}

async fn insert_order(db: &mut Postgres, call: &Call, id: i32, customer_id: i32, lines: &LineColumns) -> Result<()> {
    let warehouse_id = call.warehouse_id.cast_signed();
    let is_local = lines.supplier_ids.iter().all(|supplier_id| *supplier_id == warehouse_id);

    db.execute(
        "WITH inserted AS (INSERT INTO orders VALUES ($1, $2, $3, $4, $5, NULL, cardinality($7::int4[]), $6)),
              marked AS (INSERT INTO new_order VALUES ($1, $2, $3))
         INSERT INTO order_line
         SELECT $1, $2, $3, number, item_id, supplier_id, NULL, quantity, amount, district_info
         FROM unnest($7::int4[], $8::int4[], $9::int4[], $10::int8[], $11::int8[], $12::text[])
             AS line (number, item_id, supplier_id, quantity, amount, district_info)",
        &[
            &warehouse_id,
            &call.district_id.cast_signed(),
            &id,
            &customer_id,
            &call.timestamp,
            &is_local,
            &lines.numbers,
            &lines.item_ids,
            &lines.supplier_ids,
            &lines.quantities,
            &lines.amounts,
            &lines.district_infos,
        ],
    )
    .await
}

async fn pay(db: &mut Postgres, call: &Call, payment: &Payment) -> Result<Answer> {
    let warehouse_id = call.warehouse_id.cast_signed();
    let district_id = call.district_id.cast_signed();
    let amount = payment.amount;

    // Names never change, so the lookup can run before the lock on the warehouse, which all payments wait for.
    let key = find_customer(db, &payment.customer).await?;

    let sql = "UPDATE warehouse SET ytd = ytd + $2 WHERE id = $1 RETURNING name, address";
    let warehouse = db.row(sql, &[&warehouse_id, &amount]).await?;

    let sql = "UPDATE district SET ytd = ytd + $3 WHERE warehouse_id = $1 AND id = $2 RETURNING name, address";
    let district = db.row(sql, &[&warehouse_id, &district_id, &amount]).await?;

    let data_prefix = rules::customer_data(call, payment, key.id.cast_unsigned(), "");
    let history_data = rules::history_data(warehouse.try_get("name")?, district.try_get("name")?);
    let customer = db
        .row(
            "WITH inserted AS (INSERT INTO history VALUES ($7, $1, $2, $3, $8, $9, $4, $10))
             UPDATE customer
             SET balance = balance - $4, ytd_payment = ytd_payment + $4, payment_count = payment_count + 1,
                 data = CASE WHEN has_bad_credit THEN left($5 || data, $6) ELSE data END
             WHERE warehouse_id = $1 AND district_id = $2 AND id = $3
             RETURNING balance, has_bad_credit, first_name, last_name, address",
            &[
                &key.warehouse_id,
                &key.district_id,
                &key.id,
                &amount,
                &data_prefix,
                &CUSTOMER_DATA_BYTES_MAX.cast_signed(),
                &call.timestamp,
                &warehouse_id,
                &district_id,
                &history_data,
            ],
        )
        .await?;
    Ok(Answer::Committed(customer.try_get("balance")?))
}

async fn order_status(db: &mut Postgres, lookup: &CustomerLookup) -> Result<Answer> {
    let CustomerKey { warehouse_id, district_id, id } = find_customer(db, lookup).await?;

    let sql = "SELECT balance, has_bad_credit, first_name, last_name, address FROM customer
               WHERE warehouse_id = $1 AND district_id = $2 AND id = $3";
    let customer = db.row(sql, &[&warehouse_id, &district_id, &id]).await?;

    let sql = "SELECT id, timestamp, carrier_id FROM orders
               WHERE warehouse_id = $1 AND district_id = $2 AND customer_id = $3 ORDER BY id DESC LIMIT 1";
    let order_id: i32 = db.row(sql, &[&warehouse_id, &district_id, &id]).await?.try_get("id")?;

    let sql = "SELECT item_id, supplier_id, quantity, amount, delivered_at FROM order_line
               WHERE warehouse_id = $1 AND district_id = $2 AND order_id = $3";
    let lines = db.rows(sql, &[&warehouse_id, &district_id, &order_id]).await?;

    let mut checksum: i64 = customer.try_get("balance")?;
    for line in lines {
        checksum += i64::from(line.try_get::<_, i32>("item_id")? + line.try_get::<_, i32>("supplier_id")?);
        checksum += line.try_get::<_, i64>("quantity")? + line.try_get::<_, i64>("amount")?;
        checksum += line.try_get::<_, Option<i64>>("delivered_at")?.unwrap_or(0);
    }
    Ok(Answer::Committed(checksum))
}

async fn deliver(db: &mut Postgres, call: &Call, carrier_id: i32) -> Result<Answer> {
    let warehouse_id = call.warehouse_id.cast_signed();
    let mut checksum = 0;
    for district_id in 1..=DISTRICTS.cast_signed() {
        // If another delivery removes the oldest order first, `FOR UPDATE` waits for it, and returns the next one.
        let sql = "SELECT order_id FROM new_order WHERE warehouse_id = $1 AND district_id = $2
                   ORDER BY order_id LIMIT 1 FOR UPDATE";
        let Some(oldest) = db.optional_row(sql, &[&warehouse_id, &district_id]).await? else { continue };
        let order_id: i32 = oldest.try_get("order_id")?;

        let sql =
            "WITH removed AS (DELETE FROM new_order WHERE warehouse_id = $1 AND district_id = $2 AND order_id = $3),
                        delivered AS (UPDATE orders SET carrier_id = $4
                                      WHERE warehouse_id = $1 AND district_id = $2 AND id = $3 RETURNING customer_id),
                        lines AS (UPDATE order_line SET delivered_at = $5
                                  WHERE warehouse_id = $1 AND district_id = $2 AND order_id = $3 RETURNING amount)
                   UPDATE customer
                   SET balance = balance + (SELECT sum(amount)::int8 FROM lines), delivery_count = delivery_count + 1
                   WHERE warehouse_id = $1 AND district_id = $2 AND id = (SELECT customer_id FROM delivered)";
        db.execute(sql, &[&warehouse_id, &district_id, &order_id, &carrier_id, &call.timestamp]).await?;
        checksum += i64::from(order_id);
    }
    Ok(Answer::Committed(checksum))
}

async fn stock_level(db: &mut Postgres, call: &Call, threshold: i64) -> Result<Answer> {
    let warehouse_id = call.warehouse_id.cast_signed();
    let district_id = call.district_id.cast_signed();

    let sql = "SELECT next_order_id FROM district WHERE warehouse_id = $1 AND id = $2";
    let end: i32 = db.row(sql, &[&warehouse_id, &district_id]).await?.try_get("next_order_id")?;
    let start = end - RECENT_ORDERS.cast_signed();

    // The array makes PostgreSQL start with the few order lines instead of the whole stock.
    let sql = "SELECT count(*) FROM stock
               WHERE warehouse_id = $1 AND quantity < $5 AND item_id = ANY (ARRAY(
                   SELECT item_id FROM order_line
                   WHERE warehouse_id = $1 AND district_id = $2 AND order_id >= $3 AND order_id < $4))";
    let low_stock = db.row(sql, &[&warehouse_id, &district_id, &start, &end, &threshold]).await?;
    Ok(Answer::Committed(low_stock.try_get("count")?))
}

async fn find_customer(db: &mut Postgres, lookup: &CustomerLookup) -> Result<CustomerKey> {
    let warehouse_id = lookup.warehouse_id.cast_signed();
    let district_id = lookup.district_id.cast_signed();

    let id = match &lookup.by {
        LookupBy::Id(id) => id.cast_signed(),
        LookupBy::LastName(name) => {
            let sql = "SELECT id FROM customer
                       WHERE warehouse_id = $1 AND district_id = $2 AND last_name = $3 ORDER BY first_name, id";
            let customers = db.rows(sql, &[&warehouse_id, &district_id, name]).await?;
            customers.get(rules::middle(customers.len())).ok_or("no customer has the name")?.try_get("id")?
        }
    };
    Ok(CustomerKey { warehouse_id, district_id, id })
}
