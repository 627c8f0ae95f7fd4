//! Draws keys, records and queries. Each field has few values, so that records collide and queries find something.

use netabase::GroupOrder;
use netabase::testing::Random;
use serde_json::json;

use super::pick;
use crate::call::{BARRED, Bounds, Edit, Key, Row, Select, Selection, Table, ThenBy};
use crate::reference::{FAR_FUTURE_SECONDS, Model, NewField, RowId};

const LABELS: &[&str] = &["bug", "bugfix", "docs", "ui"];
const WORDS: &[&str] = &["Crash", "crashes", "café", "CAFE", "start"];
const NAMES: &[&str] = &["app", "App", "web", "WEB", "cli", "docs", "ops", "site"];

pub(crate) struct Values<'v> {
    pub(super) random: &'v mut Random,
    pub(super) model: &'v Model,
    pub(super) user: Option<u64>,
    pub(super) new_field: NewField,
    pub(super) may_name_next_number: bool,
    pub(super) focus: Option<&'v RowId>,
}

impl Values<'_> {
    /// Returns mostly the key of a stored record.
    pub(crate) fn key(&mut self, table: Table) -> Key {
        self.key_with(table, 800)
    }

    pub(crate) fn key_with(&mut self, table: Table, stored_per_thousand: u64) -> Key {
        if let Some((_, key)) = self.focus.filter(|focus| focus.0 == table && self.random.happens(850)) {
            return key.clone();
        }
        let stored: Vec<_> = self.model.rows(table).collect();
        if !stored.is_empty() && self.random.happens(stored_per_thousand) {
            return table.key_of(pick(self.random, &stored));
        }

        let highest = self.model.highest_number(table);
        match table {
            Table::Member => vec![self.up_to(2), self.up_to(2)],
            Table::Note => vec![self.up_to(2), self.up_to(4)],
            Table::Claim => vec![self.up_to(4)],
            Table::Task => vec![self.up_to(8)],
            // 0 is the placeholder, which has tests of its own.
            _ if highest > 0 && self.random.happens(200) => vec![self.up_to(highest)],
            _ if self.may_name_next_number => vec![highest + self.up_to(2)],
            _ => vec![highest + 1_000],
        }
    }

    fn up_to(&mut self, last: u64) -> u64 {
        1 + self.random.below(last)
    }

    fn target(&mut self, table: Table) -> u64 {
        self.key_with(table, 960)[0]
    }

    fn optional_target(&mut self, table: Table) -> Option<u64> {
        self.random.happens(300).then(|| self.target(table))
    }

    fn some_of(&mut self, texts: &[&'static str]) -> Vec<&'static str> {
        (0..self.random.below(3)).map(|_| pick(self.random, texts)).collect()
    }

    pub(super) fn row(&mut self, table: Table) -> Row {
        let mut row = match table {
            Table::Member => json!({"may_write": self.random.happens(850)}),
            Table::Project => json!({"owner": self.owner(), "name": pick(self.random, NAMES)}),
            Table::Issue => json!({
                "owner": self.owner(),
                "project": self.target(Table::Project),
                "parent": self.optional_target(Table::Issue),
                "duplicate_of": self.optional_target(Table::Issue),
                "moved_from": self.optional_target(Table::Project),
                "related": (0..2).filter_map(|_| self.optional_target(Table::Issue)).collect::<Vec<_>>(),
                "labels": self.some_of(LABELS),
                "title": self.some_of(WORDS).join(", "),
                "priority": self.random.below(4),
            }),
            Table::Claim => {
                let expires = pick(self.random, &[None, Some(FAR_FUTURE_SECONDS)]);
                json!({
                    "owner": self.owner(),
                    "issue": self.target(Table::Issue),
                    "paid_by": self.optional_target(Table::Project),
                    "desk": self.random.below(4),
                    "expires": expires.map(|seconds| json!({"secs_since_epoch": seconds, "nanos_since_epoch": 0})),
                })
            }
            Table::Task => json!({"owner": self.owner(), "priority": self.random.below(2)}),
            Table::Note => json!({
                "owner": self.owner(),
                "priority": self.random.below(2),
                "likes": self.random.below(4),
                "readers": (1..=2).filter(|_| self.random.happens(300)).collect::<Vec<u64>>(),
            }),
        };
        for (field, value) in table.key_fields().iter().zip(self.key_with(table, 200)) {
            row[field] = json!(value);
        }
        if self.may_bar(table) && self.random.happens(600) {
            row[BARRED] = json!(self.up_to(5));
        }
        row
    }

    fn may_bar(&self, table: Table) -> bool {
        self.new_field == NewField::Usable && Table::CHANGED.contains(&table)
    }

    fn owner(&mut self) -> u64 {
        match self.user {
            Some(user) if self.random.happens(500) => user,
            _ => pick(self.random, &[0, 0, 0, 0, 0, 0, 1, 2]),
        }
    }

    pub(super) fn edit(&mut self, table: Table) -> Edit {
        let fields: &[&str] = match table {
            Table::Member => &["may_write"],
            _ if self.may_bar(table) && self.random.happens(250) => &[BARRED],
            // This can take the rights away from the other call of the step.
            _ if self.focus.is_some() && self.random.happens(300) => {
                return Edit::Set("owner".to_owned(), json!(self.up_to(2)));
            }
            Table::Note if self.random.happens(400) => return Edit::Like,
            Table::Issue | Table::Task | Table::Note if self.random.happens(500) => return Edit::Raise,
            Table::Project => &["owner", "name"],
            Table::Issue => &["owner", "project", "parent", "duplicate_of", "moved_from", "related", "labels", "title"],
            Table::Claim => &["owner", "issue", "desk", "expires"],
            Table::Task | Table::Note => &["owner", "priority"],
        };
        let field = pick(self.random, fields);
        Edit::Set(field.to_owned(), self.row(table)[field].take())
    }

    pub(crate) fn select(&mut self, table: Table) -> Select {
        let order_by = (table != Table::Member && self.random.happens(250)).then(|| self.sortable(table));
        let later_orders = order_by.map_or(0, |_| pick(self.random, &[0, 0, 1, 2]));
        Select {
            by: self.selection(table),
            and: self.condition(table),
            and_not: self.condition(table),
            or: self.random.happens(120).then(|| self.selection(table)),
            order_by,
            then_by: (0..later_orders)
                .map(|_| ThenBy { index: self.sortable(table), descends: self.random.happens(500) })
                .collect(),
            group_order: None,
            reverse: self.random.happens(300),
            offset: if self.random.happens(150) { self.random.index(4) } else { 0 },
            limit: self.random.happens(300).then(|| self.random.index(6)),
        }
    }

    pub(super) fn select_groups(&mut self, table: Table) -> Select {
        let group_order = self.random.happens(400).then_some(GroupOrder::Count);
        let select = Select { or: None, order_by: None, then_by: Vec::new(), group_order, ..self.select(table) };
        let select =
            if select.by.bounds.crosses_reference() { Select { by: Selection::default(), ..select } } else { select };
        if select.by.index == Some("title") { Select { by: Selection::default(), ..select } } else { select }
    }

    pub(super) fn select_grouped_totals(&mut self, table: Table) -> Select {
        let orders = [GroupOrder::Count, GroupOrder::Sum, GroupOrder::Min, GroupOrder::Max];
        let group_order = self.random.happens(500).then(|| pick(self.random, &orders));
        Select { order_by: None, then_by: Vec::new(), group_order, ..self.select_totals(table) }
    }

    /// HTTP has no limit of 0.
    pub(super) fn select_totals(&mut self, table: Table) -> Select {
        let select = self.select(table);
        Select { limit: select.limit.map(|limit| limit.max(1)), ..select }
    }

    /// Returns an index or a filter with at most one number per record.
    pub(super) fn summed(&mut self, table: Table) -> &'static str {
        Some(self.sortable(table)).filter(|index| *index != "related").unwrap_or("rank")
    }

    /// Returns an index or a filter of numbers.
    pub(super) fn sortable(&mut self, table: Table) -> &'static str {
        let indexes: &[&str] = match table {
            Table::Member => unreachable!("a member has only its key"),
            Table::Project => &["owner"],
            Table::Issue => &["owner", "project", "parent", "related", "rank"],
            Table::Claim => &["owner", "desk"],
            Table::Task | Table::Note => &["owner", "priority"],
        };
        pick(self.random, indexes)
    }

    /// Returns a list of values, or a condition across a reference.
    fn several(&mut self, table: Table) -> Selection {
        let referrers: &[_] = match table {
            Table::Project => &[(Table::Issue, "project"), (Table::Claim, "paid_by")],
            Table::Issue => &[(Table::Issue, "parent"), (Table::Issue, "related"), (Table::Claim, "issue")],
            _ => &[],
        };
        if !referrers.is_empty() && self.random.happens(400) {
            let (referrer, field) = pick(self.random, referrers);
            let owner = self.random.happens(500).then(|| self.owner());
            return Selection { index: None, bounds: Bounds::ReferredBy(referrer, field, owner) };
        }

        let small = [(); 3].map(|()| self.random.below(4));
        let Some(&(index, target)) = table
            .references()
            .get(self.random.index(6))
            .filter(|it| ["project", "parent", "related", "issue"].contains(&it.0))
        else {
            let index = match table {
                Table::Issue => "rank",
                Table::Claim => "desk",
                Table::Task | Table::Note => "priority",
                _ => "owner",
            };
            return Selection { index: Some(index), bounds: Bounds::AnyOf(small) };
        };

        let bounds = match self.random.below(4) {
            0 | 1 => Bounds::AnyOf([(); 3].map(|()| self.target(target))),
            2 if target == Table::Issue => Bounds::InProjectOf(self.owner()),
            _ => Bounds::OwnedBy(self.owner()),
        };
        Selection { index: Some(index), bounds }
    }

    fn selection(&mut self, table: Table) -> Selection {
        if table != Table::Member && self.random.happens(200) {
            return self.several(table);
        }
        let indexes: &[&str] = match table {
            Table::Member => &[],
            Table::Project => &["owner", "name"],
            Table::Issue => &["owner", "project", "parent", "related", "rank", "board", "labels", "title"],
            Table::Claim => &["owner", "issue", "desk"],
            Table::Task | Table::Note => &["owner", "priority", "priority"],
        };
        if indexes.is_empty() || self.random.happens(300) {
            let bounds = match self.key(table)[..] {
                _ if self.random.happens(500) => Bounds::Any,
                [first, second] => Bounds::Leading(first, second, second + 2),
                ref key => Bounds::Between(key[0], 2 * key[0] + 1),
            };
            return Selection { index: None, bounds };
        }

        let index = pick(self.random, indexes);
        let small = self.random.below(3);
        let bounds = match index {
            "name" => Bounds::Any,
            "project" => Bounds::Is(self.target(Table::Project)),
            "parent" | "related" if self.random.happens(500) => pick(self.random, &[Bounds::Any, Bounds::Missing]),
            "parent" | "related" | "issue" => Bounds::Is(self.target(Table::Issue)),
            "board" => Bounds::Leading(self.target(Table::Project), small, small + 2),
            "labels" => pick(self.random, &[Bounds::Text("bug"), Bounds::StartsWith("bug"), Bounds::StartsWith("")]),
            "title" => Bounds::Words(pick(self.random, &["crash", "CAFÉ", "c"])),
            _ if self.random.happens(200) => Bounds::Above(small, pick(self.random, &[None, Some(1), Some(2)])),
            _ => pick(self.random, &[Bounds::Any, Bounds::Is(small), Bounds::Between(small, small + 2)]),
        };
        Selection { index: Some(index), bounds }
    }

    /// Returns mostly comparisons for equality, which every way can express.
    fn condition(&mut self, table: Table) -> Option<Selection> {
        if table == Table::Member || !self.random.happens(250) {
            return None;
        }
        if self.random.happens(300) {
            return Some(self.several(table));
        }
        let (index, bounds) = match (table, self.random.below(4)) {
            (Table::Issue, 0) => ("labels", Bounds::Text(pick(self.random, LABELS))),
            (Table::Issue, 1) => ("title", Bounds::Words(pick(self.random, &["cra", "cafe cr"]))),
            (Table::Issue, 2) => ("rank", Bounds::Is(self.random.below(3))),
            (Table::Task | Table::Note, 0 | 1) => ("priority", Bounds::Is(self.random.below(2))),
            _ => ("owner", Bounds::Is(self.owner())),
        };
        Some(Selection { index: Some(index), bounds })
    }
}
