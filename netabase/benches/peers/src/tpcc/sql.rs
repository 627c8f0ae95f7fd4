//! The nine record types as tables of SQLite and PostgreSQL.

use std::convert::identity;

use netabase::Record;
use rusqlite::types::Value;
use tokio_postgres::Row;
use tokio_postgres::types::{FromSqlOwned, ToSql, Type};

use super::tables::{Customer, Db, District, History, Item, NewOrder, Order, OrderLine, Stock, Warehouse};
use crate::Result;

pub(super) const INDEXES: &str = "
    CREATE INDEX by_name ON customer (warehouse_id, district_id, last_name, first_name, id);
    CREATE INDEX by_customer ON orders (warehouse_id, district_id, customer_id, id);";

/// The table that stores a record type. A row has the key columns, and then the others.
pub(super) trait Table: Sized {
    const SQL_NAME: &str;
    const KEY_COLUMNS: &[&str];
    const OTHER_COLUMNS: &[&str];

    fn to_sqlite_row(&self) -> Vec<Value>;

    fn postgres_types() -> Vec<Type>;

    fn into_postgres_row(self) -> Vec<Box<dyn ToSql + Sync>>;

    fn from_postgres_row(row: &Row) -> Result<Self>;

    /// Returns all records of this type in Netabase, in the order of their keys.
    async fn all_in_netabase(db: &Db) -> Result<Vec<Self>>;
}

/// The type of a field, and that of its column in PostgreSQL, which has no unsigned integers.
trait Column {
    const TYPE: Type;
    type Stored: ToSql + FromSqlOwned;

    fn into_stored(self) -> Self::Stored;

    fn from_stored(stored: Self::Stored) -> Self;
}

macro_rules! column {
    ($field:ty, $stored:ty, $kind:ident, $into_stored:path, $from_stored:path) => {
        impl Column for $field {
            const TYPE: Type = Type::$kind;
            type Stored = $stored;

            fn into_stored(self) -> $stored {
                $into_stored(self)
            }

            fn from_stored(stored: $stored) -> Self {
                $from_stored(stored)
            }
        }
    };
}

column!(u32, i32, INT4, u32::cast_signed, i32::cast_unsigned);
column!(i64, i64, INT8, identity, identity);
column!(bool, bool, BOOL, identity, identity);
column!(String, String, TEXT, identity, identity);

impl<C: Column> Column for Option<C> {
    const TYPE: Type = C::TYPE;
    type Stored = Option<C::Stored>;

    fn into_stored(self) -> Self::Stored {
        self.map(C::into_stored)
    }

    fn from_stored(stored: Self::Stored) -> Self {
        stored.map(C::from_stored)
    }
}

/// Returns the type of the column for a field. A macro only gets the name of the field, so the compiler infers the rest.
fn type_of<R, C: Column>(_field: fn(&R) -> &C) -> Type {
    C::TYPE
}

macro_rules! table {
    ($record:ident, $name:literal, [$($key:ident),*], [$($other:ident),*]) => {
        impl Table for $record {
            const SQL_NAME: &str = $name;
            const KEY_COLUMNS: &[&str] = &[$(stringify!($key)),*];
            const OTHER_COLUMNS: &[&str] = &[$(stringify!($other)),*];

            fn to_sqlite_row(&self) -> Vec<Value> {
                // This pattern does not compile if a field has no column.
                let $record { $($key,)* $($other,)* } = self.clone();
                vec![$($key.into(),)* $($other.into(),)*]
            }

            fn postgres_types() -> Vec<Type> {
                vec![$(type_of(|record: &Self| &record.$key),)* $(type_of(|record: &Self| &record.$other),)*]
            }

            fn into_postgres_row(self) -> Vec<Box<dyn ToSql + Sync>> {
                vec![$(Box::new(self.$key.into_stored()),)* $(Box::new(self.$other.into_stored()),)*]
            }

            fn from_postgres_row(row: &Row) -> Result<Self> {
                Ok($record {
                    $($key: Column::from_stored(row.try_get(stringify!($key))?),)*
                    $($other: Column::from_stored(row.try_get(stringify!($other))?),)*
                })
            }

            async fn all_in_netabase(db: &Db) -> Result<Vec<Self>> {
                Ok(db.query($record::all()).await?)
            }
        }
    };
}

table!(Warehouse, "warehouse", [id], [name, address, tax, ytd]);
table!(District, "district", [warehouse_id, id], [name, address, tax, ytd, next_order_id]);
table!(
    Customer,
    "customer",
    [warehouse_id, district_id, id],
    [
        first_name,
        last_name,
        address,
        has_bad_credit,
        discount,
        balance,
        ytd_payment,
        payment_count,
        delivery_count,
        data
    ]
);
table!(
    History,
    "history",
    [timestamp],
    [customer_warehouse_id, customer_district_id, customer_id, warehouse_id, district_id, amount, data]
);
table!(Order, "orders", [warehouse_id, district_id, id], [customer_id, timestamp, carrier_id, line_count, is_local]);
table!(NewOrder, "new_order", [warehouse_id, district_id, order_id], []);
table!(
    OrderLine,
    "order_line",
    [warehouse_id, district_id, order_id, number],
    [item_id, supplier_id, delivered_at, quantity, amount, district_info]
);
table!(Item, "item", [id], [name, price, data]);
table!(Stock, "stock", [warehouse_id, item_id], [quantity, district_infos, ytd, order_count, remote_count, data]);
