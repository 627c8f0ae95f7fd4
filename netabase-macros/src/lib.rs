//! The derives of Netabase. Use them through the crate `netabase`.
//!
//! ```text
//! tokens -> attr (parse) -> check (validate) -> model                   -> expand -> tokens
//!                                            -> model with placeholders -> expand -> tokens and compile errors
//! ```
//!
//! Each mistake gives exactly one error, and all errors are reported in one compile. The derive generates code even for
//! invalid input, so that no follow-up errors appear. It never panics.

mod attr;
mod check;
mod diagnostics;
mod expand;
mod fallback;
mod history;
mod keyword;
mod model;
mod runtime_path;

use proc_macro::TokenStream;
use syn::{DeriveInput, parse_macro_input};

/// Makes a struct a record, or an enum of records a schema.
///
/// On an enum, each variant holds one record, and at most 1,024 variants are allowed. `#[netabase(name = "…")]` on a
/// variant stores its record under another name. `#[netabase(retired)]` on a variant **removes all its records**, see below.
///
/// A struct may have field names or not: `struct Point(#[netabase(key)] u64, String);`. The page
/// `netabase::docs::attributes` has **the table of all attributes**.
///
/// The derive also generates `AccountKey` and, for an enum `Bank`, `BankKey` with the key of any of its records.
/// `BankLogEntry` is a write to any of them: convert the changes that watches report to it, to handle several record
/// types in one place.
///
/// # Keys and indexes
///
/// The guide `netabase::docs::modelling` shows the kinds of indexes, generated keys and references at work.
///
/// Keys and indexes can contain the types below, tuples and `Option`s of them, types with `#[derive(NetabaseKey)]`, and
/// the keys of other records (`AccountKey`). In a tuple struct, refer to fields by position, `fields(1, 0)`, and give
/// each index a name.
///
/// | netabase feature | types |
/// |---|---|
/// | none | integers of a fixed width, `f32`, `f64`, `bool`, `char`, `String`, `[u8; N]`, `Vec<u8>`, `SystemTime`, `Duration`, `IpAddr`, `Ipv4Addr`, `Ipv6Addr`, `Position` |
/// | `chrono` | `DateTime<Utc>`, `NaiveDateTime`, `NaiveDate`, `NaiveTime` |
/// | `jiff` | `Timestamp`, `SignedDuration`, and the civil `DateTime`, `Date` and `Time` |
/// | `rust_decimal` | `Decimal`. Equal numbers are the same key: `1.0` and `1.00` |
/// | `time` | `OffsetDateTime`, `UtcDateTime`, `PrimitiveDateTime`, `Date`, `Time` |
/// | `url` | `Url`, which also supports `starts_with` |
/// | `uuid` | `Uuid` |
///
/// Floats sort by value, and `-0.0` is the same key as `0.0`. All NaNs are one key, which sorts after infinity: the
/// range `0.0..` includes it, and `0.0..=f64::INFINITY` does not. A `SystemTime` before 1970 works in queries, but a
/// field needs `#[serde(with = "…")]` to store one, because serde's own implementation refuses it.
///
/// The types in a key must be at least as visible as the record: a `pub` record cannot have a private enum in its key.
/// The types in a key or an index must not have the name of a generated type: the key of `Account` can be an
/// `AccountId`, but not an `AccountKey`, which the derive generates.
///
/// `AccountByCityKey` is another name for the type that the index contains: that of its field, or a tuple. Use it in
/// your own functions: `fn accounts(cities: impl IntoSelection<AccountByCityKey>)`.
///
/// An index over one field is searched with a value, a range, or `starts_with("…")`. An index over several fields (at
/// most six) is searched with a tuple, `by_city_balance(("Paris", 10))`, a range of tuples, `("Paris", 10)..("Paris",
/// 20)`, or its first fields, `leading("Paris")`. Its rows are sorted like the tuples.
///
/// With `index` or `unique` on an `Option`, the index holds only the records with a value: `by_nick(None)` scans. An index over several fields
/// holds all records: `None` is a value there, and sorts first. If its type cannot be inferred, write it out:
/// `by_nick_city((None::<String>, "Paris"))`.
///
/// If clippy reports a field that is in two indexes, add `#[allow(clippy::duplicated_attributes)]`.
///
/// # Generic records
///
/// The derive adds the bounds of a record to its type parameters, and to fields of a type such as `T::Out`. The
/// generated key type has the parameters that it uses, with their bounds. If the only key field is a `T::Id`, create
/// the key with `TaggedKey(id)`: there is no `From` conversion.
///
/// # Adding and retiring
///
/// To add a field, give it the next version number. Stored records get its `Default` value, or the one that
/// `#[serde(default = "…")]` names. To retire a field, also tell serde to skip it:
///
/// ```text
/// #[netabase(since = 2, index)]
/// nickname: Option<String>,
/// #[netabase(retired = 3)]
/// #[serde(skip)]
/// fax: String,
/// ```
///
/// The other attributes with a version work in the same way: see `netabase::docs::migrations`.
///
/// Then restart one node after the other. Until all of them run the new program, a write with another value than the default in
/// a new field fails with `Error::UpgradePending`, because the value would be lost. The derive generates a private struct for
/// each earlier version, such as `AccountVersion1`. When `status()` reports that all records have version 3, you can write
/// `#[netabase(version = 3, oldest)]` on the struct, and delete the attributes and the retired field.
///
/// To retire a record type, write `#[netabase(retired)]` on its variant. The program can no longer read or write it. When all
/// nodes run such a program, the cluster removes the records.
///
/// # Versions
///
/// For other changes, keep the old struct. `from = AccountV1` names the struct of the previous version, with its arguments if it is generic (`Tagged<u64>`).
/// Records of that version are read through `impl From<AccountV1> for Account`, and so on for as many versions as have
/// a `from`. Each struct has its own derive and version number, and all have the same key. The stored name is that of
/// the newest struct.
///
/// A cluster writes a new version as soon as every member can read it, and converts existing records in the background.
/// `into = AccountV1` with `impl From<Account> for AccountV1` lets new programs write records before that.
///
/// When `status()` reports that all records have the newest version, replace `from` by `oldest` and delete the old
/// structs. A program with `oldest` refuses directories that contain earlier versions. With `consistency = "eventual"`, keep
/// `from`: other nodes may still have records in earlier versions.
///
/// The set of indexes and their fields is part of a version. Nodes with different indexes for the same version refuse
/// each other's data, so add an index with `since`, and remove it with `retired`. The order of the attributes does not matter.
///
/// # Expiry
///
/// The field that `ttl` names is a `SystemTime`, a `u64` with milliseconds since 1970, or an `Option` of either; a
/// record with `None` never expires. From its expiry time on, no read returns the record. Soon after, all nodes remove
/// it in the same round, and watchers are notified. To extend the lifetime, store the record with a later time before
/// it expires. A record that has already expired when it is stored is not returned either, and is removed as well.
///
/// # Eventual consistency
///
/// A record with `consistency = "eventual"` is written without consensus: each node stores its writes at once, also
/// without a network, and the nodes exchange them afterwards. The last change to each field wins, or with
/// `merge_fields = false` the last write to a key. `unique`, transactions, `linearizable()`, `request_id` and the `from_round` of a watch need consensus,
/// and do not compile for such a record.
///
/// In a field with `merge`, the changes of all nodes count, also those that were made at the same time. Its type is
/// `netabase::Counter`, `netabase::Set` or `netabase::Text`:
///
/// ```text
/// #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
/// #[netabase(consistency = "eventual")]
/// struct Post {
///     #[netabase(key)]
///     id: u64,
///     text: String,
///     #[netabase(merge)]
///     likes: Counter,
/// }
///
/// db.update_record::<Post>(7, |post| post.likes.add(1)).await?;
/// ```
///
/// In this version, nodes do not support these records together with `ttl`. A `netabase::store::Store` supports them without
/// merged fields. A record with merged fields changes with `since` and its kin, not with `from`, and keeps its merged fields.
///
/// # Published records
///
/// With `publish`, nodes that use `Discovery::global` (cargo feature `dht`) store signed copies of the records in a distributed
/// hash table. There, every program can fetch a record by its key: see `netabase::PublishedRecords`. So the records are public.
/// `publish` works with both kinds of consistency, and has no effect on other nodes.
#[proc_macro_derive(NetabaseSchema, attributes(netabase))]
pub fn netabase_schema(input: TokenStream) -> TokenStream {
    schema(&parse_macro_input!(input as DeriveInput)).into()
}

fn schema(input: &DeriveInput) -> proc_macro2::TokenStream {
    let mut mistakes = diagnostics::Mistakes::default();
    if let Some(history) = history::History::of(input, &mut mistakes) {
        let expansion = history.expand(&mut mistakes);
        return mistakes.with_errors(expansion);
    }
    let model = check::check(input, &mut mistakes);
    let expansion = match &model {
        Some(model) => expand::expand(model, &input.attrs),
        None => fallback::empty_schema(input),
    };
    mistakes.with_errors(expansion)
}

/// Makes your own type a key type: an enum without fields, or a struct with one field of a key type.
///
/// ```text
/// #[derive(Clone, Serialize, Deserialize, NetabaseKey)]
/// enum Status { Open, Paid, Closed }
///
/// #[derive(Clone, Serialize, Deserialize, NetabaseKey)]
/// struct CustomerId(u64);
/// ```
///
/// Use such a type like any other key type: in a `key`, `index` or `unique` field, in a tuple, or in an `Option`. Pass
/// its values to queries: `Order::by_status(Status::Open)`, `Order::by_status(Status::Paid..)`, `CustomerId(7)`.
///
/// A struct is sorted and stored like its field; with a `String`, `starts_with("…")` works. An enum is sorted in the
/// order of its variants, like `#[derive(Ord)]`. If the variants have discriminants (`Paid = 20`), these must ascend.
///
/// The names and the order of the variants are part of the schema. Nodes and directories with other variants refuse
/// each other's data, so moving a variant never silently changes the meaning of stored bytes. A variant that is added
/// at the end does not change the stored bytes of the others.
///
/// `#[netabase(crate = "path")]` sets the path of `netabase`, if it is renamed or re-exported.
#[proc_macro_derive(NetabaseKey, attributes(netabase))]
pub fn netabase_key(input: TokenStream) -> TokenStream {
    own_key(&parse_macro_input!(input as DeriveInput)).into()
}

fn own_key(input: &DeriveInput) -> proc_macro2::TokenStream {
    let mut mistakes = diagnostics::Mistakes::default();
    let key = check::own_key(input, &mut mistakes);
    mistakes.with_errors(expand::own_key(&key, &input.attrs))
}

#[cfg(test)]
mod expanded;
