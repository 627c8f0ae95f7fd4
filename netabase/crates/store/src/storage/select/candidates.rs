//! Finds the covers that the stored indexes offer for some checks. It reads no rows.
//!
//! An `and` is covered by any covered side, or by a compound index over several sides. An `or` is covered if all sides are.

use std::cmp::Reverse;
use std::sync::Arc;

use bytes::Bytes;

use super::cover::{CheckSet, Cover, Part, SortKey, first_key};
use crate::schema::{
    Bounds, Check, IndexId, IndexVtable, Indexed, KeyForm, LinkCheck, Lookup, Plan, Ranges, RecordVtable, Selector,
};

/// The most ranges that the values of several fields give in a compound index.
const COMBINATIONS_MAX: usize = 10_000;
/// In a compound index, this comes before the value of an `Option`.
const SOME: u8 = 1;
const NONE: u8 = 0;

/// Each of these stands for a cover.
#[derive(Clone, Default)]
pub(super) struct Candidates {
    pub(super) covers: Vec<Cover>,
    /// Their rows follow from the records at the other end.
    pub(super) links: Vec<Arc<LinkCheck>>,
    /// The sides of each `or` for which there is a choice, and the `or` itself.
    pub(super) unions: Vec<(Vec<Candidates>, CheckSet)>,
    pub(super) all_checks: CheckSet,
}

impl Candidates {
    pub(super) fn len(&self) -> usize {
        self.covers.len() + self.links.len() + self.unions.len()
    }

    /// Keeps compound indexes out of a race if they only repeat the records of a cover that is in the order of the result.
    pub(super) fn without_twins(mut self) -> Candidates {
        let is_plain = |cover: &Cover| cover.fields == 1 && !cover.has_repeats();
        let ordered = self.covers.iter().filter(|cover| is_plain(cover) && cover.is_ordered());
        let ordered = Vec::from_iter(ordered.map(|cover| cover.meets));
        self.covers.retain(|cover| cover.is_ordered() || !is_plain(cover) || !ordered.contains(&cover.meets));
        self
    }

    /// Gives each cover another equality of the same side of an `or`.
    fn into_side(mut self) -> Candidates {
        let equalities = self.covers.iter().filter_map(|cover| {
            let (part, bounds) = cover.only_range().filter(|(part, _)| part.keys.is_some())?;
            Some((cover.meets, (part.index?, first_key(bounds).to_vec())))
        });
        let equalities = Vec::from_iter(equalities);
        for Cover { parts, meets, .. } in &mut self.covers {
            if let [part] = &mut parts[..] {
                part.also = equalities.iter().find(|(other, _)| !meets.includes(*other)).map(|(_, key)| key.clone());
            }
        }
        self
    }

    /// Returns the wanted cover that seems best before any row is read.
    pub(super) fn likely(&self, is_wanted: impl Fn(&Cover) -> bool) -> Option<&Cover> {
        self.covers
            .iter()
            .filter(|cover| is_wanted(cover))
            .min_by_key(|it| (!it.is_ordered(), Reverse(it.fields), it.len()))
    }
}

/// What sorts a result, before the keys do.
#[derive(Clone)]
pub(super) enum Order {
    /// All records have this index key, which is empty without an index.
    Fixed(Bytes),
    /// An index or a filter with at most one key per record.
    Field(Indexed),
    /// No rows have this order, or only those that the plan names.
    Other,
}

impl Order {
    pub(super) fn of(plan: &Plan, selector: &Selector, checks: &[Check]) -> Order {
        let Some(index) = selector.sorted_by() else { return Order::Fixed(Bytes::new()) };
        let Some(declared) = index.lookup.declared(&selector.vtable).filter(|_| plan.then_by.is_empty()) else {
            return Order::Other;
        };

        let narrowed = ranges_in(checks, Some(index)).filter(|_| index.has_one_key).map(|(_, ranges)| ranges.hull());
        match narrowed.as_ref().unwrap_or(&selector.bounds).single_key(&(declared.form)()) {
            Some(key) => Order::Fixed(Bytes::copy_from_slice(key)),
            None if index.has_one_key => Order::Field(index),
            None => Order::Other,
        }
    }

    fn fixed(&self) -> Option<SortKey> {
        if let Order::Fixed(key) = self { Some(SortKey::Fixed(key.clone())) } else { None }
    }
}

/// The indexes of a record type as they are stored now, for a result with this order.
#[derive(Clone, Copy)]
pub(super) struct StoredIndexes<'v> {
    pub(super) vtable: &'v RecordVtable,
    /// The oldest version that a record may have.
    pub(super) floor: u8,
    pub(super) order: &'v Order,
}

/// The checks of one `and`, and those that hold around it.
#[derive(Clone, Copy)]
struct Known<'c> {
    checks: &'c [Check],
    outer: &'c [Check],
}

impl StoredIndexes<'_> {
    pub(super) fn candidates(self, checks: &[Check], outer: &[Check]) -> Candidates {
        let known = Known { checks, outer };
        let mut found = Candidates { all_checks: CheckSet::first(checks.len()), ..Candidates::default() };
        for (position, check) in checks.iter().enumerate() {
            let meets = CheckSet::only(position);
            match check {
                Check::Within(index, ranges) => {
                    let around = ranges_in(outer, *index).filter(|_| index.is_none_or(|index| index.has_one_key));
                    let ranges = around.map_or_else(|| ranges.clone(), |(_, around)| ranges.and(around));
                    let part = self.part(index.map(|index| index.lookup), ranges);
                    found.covers.extend(part.map(|part| known.cover(part, meets, 1)));
                }
                Check::Linked(link) => found.links.push(Arc::clone(link)),
                Check::Any(sides) => self.add_union(&mut found, sides, known, meets),
                _ => {}
            }
        }

        let compounds = self.vtable.indexes.iter().filter(|index| has_plain_fields(index));
        found.covers.extend(compounds.filter_map(|index| self.compound(index, known)));
        found
    }

    fn add_union(self, found: &mut Candidates, sides: &[Vec<Check>], known: Known<'_>, meets: CheckSet) {
        let around = known.checks.iter().chain(known.outer).filter(|check| matches!(check, Check::Within(..)));
        let around = Vec::from_iter(around.cloned());
        let sides =
            Vec::from_iter(sides.iter().map(|checks| self.candidates(checks, &around).into_side().without_twins()));

        let likely = sides.iter().map(|side| Some((side.likely(|_| true)?.clone(), side.all_checks)));
        let likely = likely.collect::<Option<Vec<_>>>().map(|covers| Cover::union(covers, meets));
        let has_choice = likely.is_none() || sides.iter().any(|side| side.len() > 1);
        found.covers.extend(likely);
        if has_choice && sides.iter().all(|side| side.len() > 0) {
            found.unions.push((sides, meets));
        }
    }

    /// Returns these ranges of an index, or else of the records. `None` if the index lacks the rows of some records.
    pub(super) fn part(self, lookup: Option<Lookup>, ranges: Ranges) -> Option<Part> {
        let Some(lookup) = lookup else { return Some(Part::of_records(ranges, self.order.fixed())) };
        let index = lookup.complete_index(self.vtable, self.floor)?;
        let form = (index.form)();
        let has_single_keys = ranges.iter().all(|bounds| bounds.single_key(&form).is_some());

        let sort_key = match self.order {
            Order::Field(field) if field.lookup.id() == lookup.id() => Some(SortKey::After(KeyForm::Tuple(Vec::new()))),
            Order::Field(field) if has_plain_fields(index) && lookup.version() == self.vtable.version => {
                self.before_last(&form, *field, &ranges).map(SortKey::After)
            }
            order => order.fixed().filter(|_| has_single_keys),
        };
        Some(Part {
            index: Some(lookup.id()),
            keys: has_single_keys.then(Bounds::everything),
            has_repeats: index.many.is_some() && (!has_single_keys || ranges.len() > 1),
            sort_key,
            also: None,
            ranges,
        })
    }

    /// Returns the rows of all records in the order of an index that lacks some. Those come first, and only a scan finds them.
    pub(super) fn with_keyless(self) -> Option<Cover> {
        let Order::Field(field) = self.order else { return None };
        let keyless = Part::of_records(Bounds::everything().into(), Some(SortKey::Fixed(Bytes::new())));
        Some(Cover {
            parts: vec![self.part(Some(field.lookup), Bounds::everything().into())?, keyless],
            ..Cover::default()
        })
    }

    /// Matches equalities, and then one range, to the first fields of a compound index.
    fn compound(self, index: &IndexVtable, known: Known<'_>) -> Option<Cover> {
        // A layout needs allocations, which a short query would notice.
        if known.checks.is_empty() {
            return None;
        }
        let KeyForm::Fields(fields) = (index.form)() else { return None };
        let mut ranges = vec![Bounds::starting_with(Vec::new())];
        let (mut meets, mut matched) = (CheckSet::default(), 0);
        for field in &fields {
            let Some((check, values)) = self.values_of(field, known) else { break };
            if ranges.len() * values.len() > COMBINATIONS_MAX {
                break;
            }
            let extended =
                ranges.iter().flat_map(|before| values.iter().map(|it| it.clone().after_fields(first_key(before))));
            ranges = extended.collect();
            (meets, matched) = (meets.with(check), matched + 1);
            if values.iter().any(|value| value.single_key(&field.1).is_none()) {
                break;
            }
        }

        // A record with an empty list has no row.
        let has_each_record = index.many.is_none_or(|last_list| last_list < matched);
        if fields.len() < 2 || meets == CheckSet::default() || !has_each_record {
            return None;
        }
        let part = self.part(Some(Lookup::new(self.vtable, IndexId::named(index.name))), ranges.into())?;
        Some(known.cover(part, meets, matched))
    }

    /// Returns the ranges that a check gives to a field of a compound index, and that check unless it is an outer one.
    fn values_of(self, field: &(String, KeyForm), known: Known<'_>) -> Option<(CheckSet, Vec<Bounds>)> {
        known.checks.iter().chain(known.outer).enumerate().find_map(|(position, check)| {
            let values = match check {
                Check::Within(Some(index), ranges) => tagged(self.tag_in(field, *index)?, ranges).collect(),
                // Unlike the index of an `Option` alone, a compound one has rows for `None`.
                Check::Outside(index, ranges) if index.has_one_key && self.tag_in(field, *index)? == [SOME] => {
                    let others = ranges.others();
                    [Bounds::only(vec![NONE])].into_iter().chain(tagged(&[SOME], &others)).collect()
                }
                _ => return None,
            };
            let check = if position < known.checks.len() { CheckSet::only(position) } else { CheckSet::default() };
            Some((check, values))
        })
    }

    /// If a compound index ends in this field, and each range has one value of the others, returns the layout of those.
    fn before_last(self, form: &KeyForm, field: Indexed, ranges: &Ranges) -> Option<KeyForm> {
        let KeyForm::Fields(fields) = form else { return None };
        let (last, others) = fields.split_last().filter(|(_, others)| !others.is_empty())?;
        let tag = self.tag_in(last, field)?;
        let before = others.iter().map(|(_, form)| form.clone()).chain([KeyForm::Array(tag.len() as u64)]);
        let before = KeyForm::Tuple(before.collect());

        let is_fixed = |bounds: &Bounds| {
            let prefix = before.length_in(first_key(bounds)).map(|length| &first_key(bounds)[..length]);
            prefix.is_some_and(|prefix| prefix.ends_with(tag) && bounds.all_start_with(prefix))
        };
        ranges.iter().all(is_fixed).then_some(before)
    }

    /// If a field of a compound index has the keys of this index or filter, returns what it puts before them.
    pub(super) fn tag_in(self, (name, form): &(String, KeyForm), index: Indexed) -> Option<&'static [u8]> {
        let is_current = index.lookup.version() == self.vtable.version;
        let declared =
            index.lookup.declared(self.vtable).filter(|declared| is_current && has_plain_fields(declared))?;
        let alone = match (declared.form)() {
            KeyForm::Fields(mut fields) => fields.pop().filter(|(only, _)| fields.is_empty() && only == name)?.1,
            form => (declared.name == name).then_some(form)?,
        };
        match form {
            _ if *form == alone => Some(&[]),
            KeyForm::Option(some) if **some == alone => Some(&[SOME]),
            _ => None,
        }
    }
}

impl Known<'_> {
    /// Narrows the rows of single index keys by a range of keys.
    fn cover(self, mut part: Part, mut meets: CheckSet, mut fields: usize) -> Cover {
        let outer = || ranges_in(self.outer, None).map(|(_, ranges)| (CheckSet::default(), ranges));
        if let Some((keys, (check, ranges))) = part.keys.as_mut().zip(ranges_in(self.checks, None).or_else(outer)) {
            *keys = ranges.hull();
            if ranges.len() == 1 {
                (meets, fields) = (meets.with(check), fields + 1);
            }
        }
        Cover { parts: vec![part], meets, fields }
    }
}

/// Whether the names in the layout of an index say which keys and records it has. That holds for `lowercase` of a `String`.
fn has_plain_fields(index: &IndexVtable) -> bool {
    !index.is_computed || index.is_dense
}

fn tagged(tag: &[u8], ranges: &Ranges) -> impl Iterator<Item = Bounds> {
    ranges.iter().map(move |bounds| bounds.clone().after_fields(tag))
}

/// Returns the first check on an index, or on the key, with its ranges.
fn ranges_in(checks: &[Check], wanted: Option<Indexed>) -> Option<(CheckSet, &Ranges)> {
    checks.iter().enumerate().find_map(|(position, check)| match check {
        Check::Within(index, ranges) if *index == wanted => Some((CheckSet::only(position), ranges)),
        _ => None,
    })
}
