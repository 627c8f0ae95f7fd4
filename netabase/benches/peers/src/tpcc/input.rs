//! The calls of the workload, and the seeded generator of all input.

use super::Workload;
use super::rules::DISTRICTS;

const SYLLABLES: [&str; 10] = ["BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING"];
/// The constant `C` of the function `NURand`. It shifts the popular values.
const SKEW_OFFSET: u32 = 123;

#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) warehouse_id: u32,
    pub(super) district_id: u32,
    /// Stands for the time. It is unique, so it also identifies the order or the payment that the call stores.
    pub(super) timestamp: i64,
    pub(super) transaction: Transaction,
}

#[derive(Clone, Debug)]
pub(super) enum Transaction {
    NewOrder { customer_id: u32, lines: Vec<OrderedItem> },
    Payment(Payment),
    OrderStatus(CustomerLookup),
    Delivery { carrier_id: u32 },
    StockLevel { threshold: i64 },
}

impl Transaction {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Transaction::NewOrder { .. } => "new order",
            Transaction::Payment(_) => "payment",
            Transaction::OrderStatus(_) => "order status",
            Transaction::Delivery { .. } => "delivery",
            Transaction::StockLevel { .. } => "stock level",
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct OrderedItem {
    pub(super) item_id: u32,
    pub(super) supplier_id: u32,
    pub(super) quantity: i64,
}

#[derive(Clone, Debug)]
pub(super) struct Payment {
    pub(super) customer: CustomerLookup,
    pub(super) amount: i64,
}

#[derive(Clone, Debug)]
pub(super) struct CustomerLookup {
    pub(super) warehouse_id: u32,
    pub(super) district_id: u32,
    pub(super) by: LookupBy,
}

#[derive(Clone, Debug)]
pub(super) enum LookupBy {
    Id(u32),
    LastName(String),
}

#[derive(Debug, PartialEq)]
pub(super) enum Answer {
    /// Holds a checksum of the values that a terminal would show.
    Committed(i64),
    /// A new order had an unknown item. The specification requires that for 1% of them.
    RolledBack,
}

/// One stream of pseudo-random input. The same seed and stream give the same input.
pub(super) struct Input {
    workload: Workload,
    state: u64,
    last_timestamp: i64,
}

impl Input {
    pub(super) fn new(workload: Workload, stream: u32) -> Input {
        let state = (u64::from(workload.seed) << 32) | u64::from(stream);
        Input { workload, state, last_timestamp: i64::from(stream) << 32 }
    }

    /// Returns the next call of the mix. A terminal always uses the same warehouse.
    pub(super) fn call(&mut self, terminal: u32) -> Call {
        let percentile = self.uniform(1, 100);
        let warehouse_id = terminal % self.workload.warehouses + 1;
        let district_id = self.uniform(1, DISTRICTS);

        let transaction = match percentile {
            1..=45 => self.new_order(warehouse_id),
            46..=88 => self.payment(warehouse_id, district_id),
            89..=92 => Transaction::OrderStatus(self.customer(warehouse_id, district_id)),
            93..=96 => Transaction::Delivery { carrier_id: self.uniform(1, 10) },
            _ => Transaction::StockLevel { threshold: self.uniform(10, 20).into() },
        };
        Call { warehouse_id, district_id, timestamp: self.timestamp(), transaction }
    }

    fn new_order(&mut self, warehouse_id: u32) -> Transaction {
        let mut lines = Vec::new();
        for _ in 0..self.uniform(5, 15) {
            lines.push(OrderedItem {
                item_id: self.skewed(8191, 1, self.workload.items),
                supplier_id: self.warehouse_id(warehouse_id, 1),
                quantity: self.uniform(1, 10).into(),
            });
        }

        // An unknown last item makes the transaction roll back after most of its work.
        if self.chance(1)
            && let Some(last) = lines.last_mut()
        {
            last.item_id = self.workload.items + 1;
        }
        Transaction::NewOrder { customer_id: self.customer_id(), lines }
    }

    fn payment(&mut self, home_warehouse_id: u32, home_district_id: u32) -> Transaction {
        let warehouse_id = self.warehouse_id(home_warehouse_id, 15);
        let district_id = if warehouse_id == home_warehouse_id { home_district_id } else { self.uniform(1, DISTRICTS) };
        let customer = self.customer(warehouse_id, district_id);
        Transaction::Payment(Payment { customer, amount: self.uniform(100, 500_000).into() })
    }

    fn customer(&mut self, warehouse_id: u32, district_id: u32) -> CustomerLookup {
        let by = if self.chance(60) { LookupBy::LastName(self.last_name()) } else { LookupBy::Id(self.customer_id()) };
        CustomerLookup { warehouse_id, district_id, by }
    }

    fn customer_id(&mut self) -> u32 {
        self.skewed(1023, 1, self.workload.customers_per_district)
    }

    /// Returns the home warehouse, or with the given chance another one.
    fn warehouse_id(&mut self, home_id: u32, remote_percent: u32) -> u32 {
        let warehouses = self.workload.warehouses;
        if warehouses > 1 && self.chance(remote_percent) {
            (home_id + self.uniform(0, warehouses - 2)) % warehouses + 1
        } else {
            home_id
        }
    }

    /// The first customers of a district get each name once, so a lookup by name always finds a customer.
    pub(super) fn initial_last_name(&mut self, customer_id: u32) -> String {
        if customer_id <= self.last_name_count() { spell(customer_id - 1) } else { self.last_name() }
    }

    fn last_name(&mut self) -> String {
        spell(self.skewed(255, 0, self.last_name_count() - 1))
    }

    fn last_name_count(&self) -> u32 {
        (self.workload.customers_per_district / 3).clamp(1, 1000)
    }

    pub(super) fn timestamp(&mut self) -> i64 {
        self.last_timestamp += 1;
        self.last_timestamp
    }

    pub(super) fn text(&mut self, bytes_min: u32, bytes_max: u32) -> String {
        (0..self.uniform(bytes_min, bytes_max)).map(|_| char::from(b'a' + self.uniform(0, 25) as u8)).collect()
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.uniform(1, 100) <= percent
    }

    /// The specification's `NURand`: the bitwise or makes numbers with many of the bits of `mask` popular.
    fn skewed(&mut self, mask: u32, min: u32, max: u32) -> u32 {
        let bits = self.uniform(0, mask) | self.uniform(min, max);
        (bits + SKEW_OFFSET) % (max - min + 1) + min
    }

    /// Includes both bounds.
    pub(super) fn uniform(&mut self, min: u32, max: u32) -> u32 {
        // These are the steps of SplitMix64, except for the last one, which mostly mixes the unused lower half.
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        min + (mixed >> 32) as u32 % (max - min + 1)
    }
}

/// Returns a name with one syllable for each digit of a number below 1,000.
fn spell(number: u32) -> String {
    [number / 100, number / 10 % 10, number % 10].map(|digit| SYLLABLES[digit as usize]).concat()
}
