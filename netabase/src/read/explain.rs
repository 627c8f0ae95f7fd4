//! `explain`: which rows a query reads.

use std::fmt;
use std::ops::Bound;

use crate::error::counted;
use crate::schema::{Bounds, Condition, KeyForm, Plan, RecordVtable, shown, successor};
use crate::storage::Explained;

/// Which rows a query reads. Returned by [`Netabase::explain`](crate::Netabase::explain) and
/// [`Store::explain`](crate::store::Store::explain).
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct QueryPlan {
    /// The stored name of the record type.
    pub record: String,
    /// The index that the node has chosen. `None` if it reads the records by key.
    pub index: Option<&'static str>,
    /// The selected keys or index values, as text for people.
    pub range: String,
    /// Whether the query reads from the end.
    pub reverse: bool,
    /// The maximum number of returned records.
    pub limit: Option<usize>,
    /// The number of rows that are read in order: of the index, or of the records if there is none. No other row is
    /// read in between. With conditions, the limit may end the query earlier.
    pub rows: u64,
    /// The number of records that are then read by key, one for each row of the index.
    pub lookups: u64,
    /// The indexes and filters against which each of these records is checked.
    pub conditions: Vec<&'static str>,
    /// Whether no range narrows the search, so that the conditions may be checked against every record.
    pub scans: bool,
    /// Whether the rows are not in the order of the query, so that the node sorts the records in memory.
    pub sorts: bool,
}

impl fmt::Display for QueryPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.index {
            None => write!(f, "`{}` by key", self.record)?,
            Some(index) => write!(f, "`{}` by index `{index}`", self.record)?,
        }
        write!(f, ", {}", self.range)?;
        if self.reverse {
            f.write_str(", from the end")?;
        }
        if let Some(limit) = self.limit {
            write!(f, ", at most {limit}")?;
        }
        write!(f, ": {}", counted(self.rows, "row"))?;
        if self.index.is_some() {
            write!(f, " of the index, and {} of records", counted(self.lookups, "lookup"))?;
        }
        if !self.conditions.is_empty() {
            write!(f, ", each checked against `{}`", self.conditions.join("`, `"))?;
        }
        if self.sorts {
            f.write_str(", sorted in memory")?;
        }
        if self.scans {
            f.write_str(". This is a scan: add a condition with an index to read fewer rows")?;
        }
        Ok(())
    }
}

impl QueryPlan {
    /// `form` is the layout of the index that was read, or that of the key.
    pub(crate) fn new(record: &str, vtable: &RecordVtable, form: &KeyForm, plan: &Plan, read: Explained) -> Self {
        let name = |id| vtable.versions().find_map(|vtable| vtable.index_or_filter(id)).map(|index| index.name);
        let is_own_range = read.index == plan.index && read.bounds == plan.bounds();
        let own =
            (!is_own_range && (plan.index.is_some() || plan.bounds() != Bounds::everything())).then_some(plan.index);
        let checked = own.into_iter().chain(Condition::leaves(&plan.conditions));
        let mut conditions: Vec<_> = checked.map(|index| index.and_then(name).unwrap_or("key")).collect();
        conditions.dedup();

        let mut range = range(form, &read.bounds);
        if read.ranges > 1 {
            range.push_str(&format!(" and {}", counted(read.ranges - 1, "further range")));
        }
        if plan.after.is_some() {
            range.push_str(", after a record");
        }

        QueryPlan {
            record: record.to_owned(),
            index: read.index.and_then(name),
            range,
            reverse: plan.reverse,
            limit: plan.limit,
            rows: read.rows,
            lookups: if read.index.is_some() { read.rows } else { 0 },
            scans: (!conditions.is_empty() || read.sorts) && read.bounds == Bounds::everything(),
            sorts: read.sorts,
            conditions,
        }
    }
}

fn range(form: &KeyForm, bounds: &Bounds) -> String {
    let key = |bytes: &[u8]| shown(form, bytes);
    match (&bounds.lower, &bounds.upper) {
        (Bound::Unbounded, Bound::Unbounded) => "all".to_owned(),
        (Bound::Included(lower), Bound::Included(upper)) if lower == upper => format!("exactly {}", key(lower)),
        // `starts_with("")` selects everything.
        (Bound::Included(lower), Bound::Unbounded) if lower.is_empty() => "all".to_owned(),
        (Bound::Included(lower), upper) if *upper == successor(lower.clone()) => match key(lower) {
            part if part.ends_with('…') => format!("beginning with {part}"),
            whole => format!("exactly {whole}"),
        },
        (Bound::Included(lower), Bound::Excluded(upper)) if lower >= upper => "nothing".to_owned(),
        (lower, upper) => {
            let lower = match lower {
                Bound::Unbounded => String::new(),
                Bound::Included(lower) => format!("from {}", key(lower)),
                Bound::Excluded(lower) => format!("above {}", key(lower)),
            };
            let upper = match upper {
                Bound::Unbounded => String::new(),
                Bound::Included(upper) => format!("up to {}", key(upper)),
                Bound::Excluded(upper) => format!("below {}", key(upper)),
            };
            [lower, upper].into_iter().filter(|bound| !bound.is_empty()).collect::<Vec<_>>().join(" ")
        }
    }
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::*;
    use crate::schema::QueryInternal as _;
    use crate::schema::{Key, Query, Record, leading, starts_with};
    use crate::{IntoSelection, NetabaseSchema};

    #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(crate = "crate", index(name = "by_city_amount", fields(city, amount)))]
    struct Entry {
        #[netabase(key)]
        account: String,
        #[netabase(key)]
        seq: u32,
        #[netabase(index)]
        city: String,
        #[netabase(index)]
        amount: Option<i16>,
    }

    fn by_key(query: &Query<Entry>) -> String {
        range(&EntryKey::form(), &query.plan::<Entry>().bounds())
    }

    fn by_city(selection: impl IntoSelection<EntryByCityKey>) -> String {
        range(&EntryByCityKey::form(), &Entry::by_city(selection).plan::<Entry>().bounds())
    }

    fn by_amount(selection: impl IntoSelection<EntryByAmountKey>) -> String {
        range(&EntryByAmountKey::form(), &Entry::by_amount(selection).plan::<Entry>().bounds())
    }

    #[test]
    fn ranges_are_described_as_text() {
        let between = |keys: std::ops::Range<(&str, u32)>| by_key(&Entry::range(keys));
        assert_eq!(by_key(&Entry::all()), "all");
        assert_eq!(by_key(&Entry::range(..)), "all");
        assert_eq!(between(("a", 1)..("b", 2)), "from \"a\"/1 below \"b\"/2");
        assert_eq!(between(("b", 1)..("a", 2)), "nothing");
        // Different ways to select a single key.
        assert_eq!(between(("a", 1)..("a", 2)), "exactly \"a\"/1");
        assert_eq!(by_key(&Entry::prefix(("a", 1))), "exactly \"a\"/1");
        assert_eq!(by_key(&Entry::prefix("a")), "beginning with \"a\"/…");
        assert_eq!(by_city("Paris"), "exactly \"Paris\"");
        assert_eq!(by_city(starts_with("Par")), "beginning with \"Par\"…");
        assert_eq!(by_city(starts_with("")), "all");
        assert_eq!(by_city(..="Rome"), "up to \"Rome\"");
        assert_eq!(
            (by_amount(-3), by_amount(-3..), by_amount(..5)),
            ("exactly -3".into(), "from -3".into(), "below 5".into())
        );
        let by_both = |query: Query<Entry>| range(&EntryByCityAmountKey::form(), &query.plan::<Entry>().bounds());
        assert_eq!(by_both(Entry::by_city_amount(leading("Paris"))), "beginning with \"Paris\"/…");
        assert_eq!(by_both(Entry::by_city_amount(("Paris", None::<i16>))), "exactly \"Paris\"/none");
        let after = Entry::all().after(("a", 1)).plan::<Entry>();
        let explained =
            QueryPlan::new("entry", &Entry::__VTABLE, &EntryKey::form(), &after, Explained::of_range(&after, 0));
        assert_eq!(explained.range, "all, after a record");
    }
}
