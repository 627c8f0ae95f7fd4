//! The nine tables, as record types of Netabase.
//!
//! Money is in cents, and taxes and discounts are in hundredths of a percent. `ytd` is a total for the year to date.
//! A supplier is the warehouse that an item comes from.

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

pub(super) type Db = Netabase<Records>;

#[derive(NetabaseSchema)]
pub(super) enum Records {
    Warehouse(Warehouse),
    District(District),
    Customer(Customer),
    History(History),
    Order(Order),
    NewOrder(NewOrder),
    OrderLine(OrderLine),
    Item(Item),
    Stock(Stock),
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct Warehouse {
    #[netabase(key)]
    pub(super) id: u32,
    pub(super) name: String,
    pub(super) address: String,
    pub(super) tax: i64,
    pub(super) ytd: i64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct District {
    #[netabase(key)]
    pub(super) warehouse_id: u32,
    #[netabase(key)]
    pub(super) id: u32,
    pub(super) name: String,
    pub(super) address: String,
    pub(super) tax: i64,
    #[netabase(filter)]
    pub(super) ytd: i64,
    pub(super) next_order_id: u32,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_name", fields(warehouse_id, district_id, last_name, first_name)))]
pub(super) struct Customer {
    #[netabase(key)]
    pub(super) warehouse_id: u32,
    #[netabase(key)]
    pub(super) district_id: u32,
    #[netabase(key)]
    pub(super) id: u32,
    pub(super) first_name: String,
    pub(super) last_name: String,
    pub(super) address: String,
    pub(super) has_bad_credit: bool,
    pub(super) discount: i64,
    pub(super) balance: i64,
    pub(super) ytd_payment: i64,
    pub(super) payment_count: i64,
    pub(super) delivery_count: i64,
    pub(super) data: String,
}

/// A payment. The customer may belong to another district than the one that received it.
#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct History {
    #[netabase(key)]
    pub(super) timestamp: i64,
    pub(super) customer_warehouse_id: u32,
    pub(super) customer_district_id: u32,
    pub(super) customer_id: u32,
    pub(super) warehouse_id: u32,
    pub(super) district_id: u32,
    pub(super) amount: i64,
    pub(super) data: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_customer", fields(warehouse_id, district_id, customer_id)))]
pub(super) struct Order {
    #[netabase(key)]
    pub(super) warehouse_id: u32,
    #[netabase(key)]
    pub(super) district_id: u32,
    #[netabase(key)]
    pub(super) id: u32,
    pub(super) customer_id: u32,
    pub(super) timestamp: i64,
    pub(super) carrier_id: Option<u32>,
    #[netabase(filter)]
    pub(super) line_count: u32,
    pub(super) is_local: bool,
}

/// Marks an order that is not delivered yet.
#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct NewOrder {
    #[netabase(key)]
    pub(super) warehouse_id: u32,
    #[netabase(key)]
    pub(super) district_id: u32,
    #[netabase(key)]
    pub(super) order_id: u32,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct OrderLine {
    #[netabase(key)]
    pub(super) warehouse_id: u32,
    #[netabase(key)]
    pub(super) district_id: u32,
    #[netabase(key)]
    pub(super) order_id: u32,
    #[netabase(key)]
    pub(super) number: u32,
    pub(super) item_id: u32,
    pub(super) supplier_id: u32,
    pub(super) delivered_at: Option<i64>,
    pub(super) quantity: i64,
    pub(super) amount: i64,
    pub(super) district_info: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct Item {
    #[netabase(key)]
    pub(super) id: u32,
    pub(super) name: String,
    pub(super) price: i64,
    pub(super) data: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(super) struct Stock {
    #[netabase(key)]
    pub(super) warehouse_id: u32,
    #[netabase(key)]
    pub(super) item_id: u32,
    #[netabase(filter)]
    pub(super) quantity: i64,
    pub(super) district_infos: String,
    pub(super) ytd: i64,
    pub(super) order_count: i64,
    pub(super) remote_count: i64,
    pub(super) data: String,
}
