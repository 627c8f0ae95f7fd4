//! The index that has the first fields of an order with `then_by`. It reads no rows.

use std::ops::Bound;

use crate::schema::{
    After, Bounds, Check, IndexId, IndexVtable, Indexed, KeyForm, Lookup, SortField, sort_key, successor,
};
use crate::storage::select::candidates::StoredIndexes;
use crate::storage::select::cover::{Cover, first_key};

pub(super) struct Leading {
    pub(super) index: Indexed,
    /// The values that the conditions give to the earlier fields of a compound index.
    prefix: Vec<u8>,
    /// The records of a tie are equal in these.
    fields: Vec<Field>,
    /// Whether the rows of a tie are sorted by the next field of the order, in some direction.
    pub(super) sorts_ties: bool,
}

struct Field {
    index: Indexed,
    form: KeyForm,
    /// Whether it is an `Option` in a compound index, which has a byte for `None` or `Some`.
    is_tagged: bool,
}

impl Leading {
    /// `covers` are those of the conditions. Returns `None` if the first field is a list.
    pub(super) fn find(indexes: StoredIndexes<'_>, covers: &[Cover], order: &[SortField]) -> Option<Leading> {
        // Outside of a joined key, the empty key of `Some(())` would sort like `None`.
        for index in order.iter().filter_map(|field| field.index) {
            if form_of(index, indexes)?.length_in(&[]).is_some() {
                return None;
            }
        }

        let first = order.first()?.index.filter(|index| index.has_one_key)?;
        let has_all_rows = first.is_dense && first.lookup.complete_index(indexes.vtable, indexes.floor).is_some();
        let alone = Leading {
            index: first,
            prefix: Vec::new(),
            fields: vec![Field { index: first, form: form_of(first, indexes)?, is_tagged: false }],
            sorts_ties: order.get(1)?.index.is_none(),
        };

        let compounds = indexes.vtable.indexes.iter().filter_map(|it| Leading::compound(indexes, it, covers, order));
        match compounds.max_by_key(Leading::rank) {
            Some(compound) if !has_all_rows || compound.rank() > alone.rank() => Some(compound),
            _ => Some(alone),
        }
    }

    fn compound(
        indexes: StoredIndexes<'_>,
        index: &IndexVtable,
        covers: &[Cover],
        order: &[SortField],
    ) -> Option<Self> {
        let KeyForm::Fields(stored) = (index.form)() else { return None };
        let tag_in = |stored, field: &SortField| indexes.tag_in(stored, field.index.filter(|it| it.has_one_key)?);
        let first = order.first()?;
        let (before, rest) = stored.split_at(stored.iter().position(|stored| tag_in(stored, first).is_some())?);

        let index = Indexed::new(Lookup::new(indexes.vtable, IndexId::named(index.name)), indexes.vtable);
        if !index.is_dense || index.lookup.complete_index(indexes.vtable, indexes.floor).is_none() {
            return None;
        }
        let prefix = if before.is_empty() { Vec::new() } else { fixed_prefix(index.lookup.id(), before, covers)? };

        let mut fields = Vec::new();
        for (stored, field) in rest.iter().zip(order).take_while(|(_, field)| !field.is_opposite) {
            let Some((tag, index)) = tag_in(stored, field).zip(field.index) else { break };
            fields.push(Field { index, form: form_of(index, indexes)?, is_tagged: !tag.is_empty() });
        }

        let next = order.get(fields.len()).unwrap_or(&SortField::KEY);
        let sorts_ties = rest.get(fields.len()).map_or(next.index.is_none(), |stored| tag_in(stored, next).is_some());
        Some(Leading { index, prefix, fields, sorts_ties })
    }

    /// The best index skips the fewest rows, and then leaves the least to sort.
    fn rank(&self) -> (usize, usize, bool) {
        (self.prefix.len(), self.fields.len(), self.sorts_ties)
    }

    /// Returns how many fields of the order it has.
    pub(super) fn len(&self) -> usize {
        self.fields.len()
    }

    /// Returns the beginning of a joined key that all records of its tie share.
    pub(super) fn tie_of<'k>(&self, joined: &'k [u8]) -> Option<&'k [u8]> {
        let mut rest = joined;
        for field in &self.fields {
            sort_key::take_field(&mut rest, &field.form)?;
        }
        Some(&joined[..joined.len() - rest.len()])
    }

    /// Returns the checks that select the records of a tie.
    pub(super) fn checks_of(&self, tie: &[u8]) -> Vec<Check> {
        let checks = self.keys_in(tie).map(|(field, key)| match key {
            [] => Check::Outside(field.index, Bounds::everything().into()),
            key => Check::Within(Some(field.index), Bounds::only(key.to_vec()).into()),
        });
        checks.collect()
    }

    /// Returns a position in the index just above the rows of a tie, or just below them. `None` if no row can be beyond it.
    pub(super) fn edge_of(&self, tie: &[u8], is_upper: bool) -> Option<After> {
        let mut shared = self.prefix.clone();
        for (field, key) in self.keys_in(tie) {
            if field.is_tagged {
                shared.push(u8::from(!key.is_empty()));
            }
            shared.extend(key);
        }

        // The records without a key come before all others.
        let index_key = match (shared.is_empty(), is_upper) {
            (true, false) => return None,
            (true, true) => vec![0],
            (false, false) => shared,
            (false, true) => {
                let Bound::Excluded(above) = successor(shared) else { return None };
                above
            }
        };
        Some(After::Row { index_key, key: Vec::new() })
    }

    fn keys_in<'k>(&self, mut tie: &'k [u8]) -> impl Iterator<Item = (&Field, &'k [u8])> {
        self.fields.iter().map_while(move |field| Some((field, sort_key::take_field(&mut tie, &field.form)?)))
    }
}

fn form_of(index: Indexed, indexes: StoredIndexes<'_>) -> Option<KeyForm> {
    index.lookup.declared(indexes.vtable).map(|declared| (declared.form)())
}

/// Returns the values of the first fields of an index, if a cover shows that all selected records have the same ones.
fn fixed_prefix(index: IndexId, fields: &[(String, KeyForm)], covers: &[Cover]) -> Option<Vec<u8>> {
    let form = KeyForm::Tuple(fields.iter().map(|(_, form)| form.clone()).collect());
    covers.iter().find_map(|cover| {
        let hull = match &cover.parts[..] {
            [part] if part.index == Some(index) => part.ranges.hull(),
            _ => return None,
        };
        let first = first_key(&hull);
        let prefix = &first[..form.length_in(first)?];
        hull.all_start_with(prefix).then(|| prefix.to_vec())
    })
}
