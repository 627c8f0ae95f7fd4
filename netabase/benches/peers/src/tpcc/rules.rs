//! The business rules that the transactions of all systems share.

use super::input::{Call, Payment};

pub(super) const DISTRICTS: u32 = 10;
pub(super) const DISTRICT_INFO_BYTES: u32 = 24;
pub(super) const CUSTOMER_DATA_BYTES_MAX: u32 = 500;
pub(super) const BRAND_MARK: &str = "ORIGINAL";
/// The stock level covers this many of the latest orders of a district.
pub(super) const RECENT_ORDERS: u32 = 20;
const HUNDRED_PERCENT: i64 = 10_000;

/// Returns the quantity in stock after an order. A warehouse restocks an item if fewer than 10 would remain.
pub(super) fn remaining_quantity(in_stock: i64, ordered: i64) -> i64 {
    let remaining = in_stock - ordered;
    if remaining >= 10 { remaining } else { remaining + 91 }
}

/// Returns one of the ten texts that a stock record stores in one string.
pub(super) fn district_info(infos: &str, district_id: u32) -> &str {
    let start = (district_id - 1) * DISTRICT_INFO_BYTES;
    &infos[start as usize..][..DISTRICT_INFO_BYTES as usize]
}

pub(super) fn is_brand(item_data: &str, stock_data: &str) -> bool {
    item_data.contains(BRAND_MARK) && stock_data.contains(BRAND_MARK)
}

/// The total is only a checksum, so it is not rounded back to cents.
pub(super) fn order_total(subtotal: i64, discount: i64, tax: i64) -> i64 {
    subtotal * (HUNDRED_PERCENT - discount) * (HUNDRED_PERCENT + tax)
}

/// Returns the position of the customer to select among those with the same last name.
pub(super) fn middle(customers: usize) -> usize {
    customers.saturating_sub(1) / 2
}

/// Prepends a payment to the data of a customer with bad credit.
pub(super) fn customer_data(call: &Call, payment: &Payment, customer_id: u32, old_data: &str) -> String {
    let customer = &payment.customer;
    let ids = [customer_id, customer.district_id, customer.warehouse_id, call.district_id, call.warehouse_id];
    let mut data = format!("{ids:?} {} {old_data}", payment.amount);
    data.truncate(CUSTOMER_DATA_BYTES_MAX as usize);
    data
}

pub(super) fn history_data(warehouse_name: &str, district_name: &str) -> String {
    format!("{warehouse_name}    {district_name}")
}
