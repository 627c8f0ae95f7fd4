//! Orders tables and rows so that each record is stored after those to which it refers.
//!
//! Tables that refer to each other form a group. Only the references within one group are in memory. Rows in a cycle are first
//! stored as drafts, which lack their optional references, and then again in full.

use std::collections::BTreeSet;

use super::constraint::Constraint;
use super::mapping::Mapping;
use super::staging::{RowId, Staging};
use crate::failure::Result;

struct Link {
    from: RowId,
    to: RowId,
    /// The position of its constraint.
    rule: u16,
    is_optional: bool,
}

/// Returns the groups in their order, each with the positions of its tables.
pub(super) fn groups(mappings: &[Mapping]) -> Vec<Vec<usize>> {
    let reachable = |start: usize| {
        let mut reached = BTreeSet::from([start]);
        let mut open = vec![start];
        while let Some(table) = open.pop() {
            let targets = mappings[table].constraints.iter().filter_map(Constraint::target);
            open.extend(targets.filter(|target| reached.insert(*target)));
        }
        reached
    };
    let reached: Vec<_> = (0..mappings.len()).map(reachable).collect();

    // The tables of one group reach the same tables, and more than any group to which they refer.
    let mut tables: Vec<_> = (0..mappings.len()).collect();
    tables.sort_by_key(|&table| (reached[table].len(), &reached[table]));
    tables.chunk_by(|&one, &other| reached[one] == reached[other]).map(<[usize]>::to_vec).collect()
}

/// Stages a step for each row that refers to another one of its group. Refuses the rows that no order can store.
pub(super) fn plan(group: &[usize], mappings: &[Mapping], staging: &Staging) -> Result {
    let mut insert = staging.prepare("INSERT INTO steps (id, first_table, is_draft) VALUES (?, ?, ?)")?;
    let mut add_step = |id: RowId, is_draft: bool| insert.execute((id, group[0] as i64, is_draft));

    let mut links = links_within(group, mappings, staging)?;
    for id in sort(&origins(&links), &mut links) {
        add_step(id, false)?;
    }

    let in_cycles = origins(&links);
    let drafts = origins(links.iter().filter(|link| link.is_optional));
    links.retain(|link| !link.is_optional);
    for id in sort(&in_cycles, &mut links) {
        add_step(id, drafts.binary_search(&id).is_ok())?;
    }
    for id in drafts {
        add_step(id, false)?;
    }

    for Link { from, rule, .. } in links {
        let index = &mappings[from.table()].constraints[usize::from(rule)].index;
        let cause = "leads into a cycle of required references, so no row can be stored first";
        staging.refuse(from, &format!("`{index}` {cause}: make one field of the cycle an `Option`"))?;
    }
    Ok(())
}

fn links_within(group: &[usize], mappings: &[Mapping], staging: &Staging) -> Result<Vec<Link>> {
    // A record may refer to itself, and need not wait for one that is already stored.
    let sql = "
        SELECT links.id, records.id FROM links CROSS JOIN records ON records.source = target AND records.key = links.key
        WHERE links.source = ? AND rule = ? AND links.id <> records.id AND records.id NOT IN replacing";
    let mut query = staging.prepare(sql)?;

    let mut links = Vec::new();
    for &table in group {
        for (rule, constraint) in (0..).zip(&mappings[table].constraints).filter(|(_, it)| it.leads_into(group)) {
            for row in query.rows((table as i64, rule))? {
                let (from, to) = row?;
                links.push(Link { from, to, rule, is_optional: constraint.is_optional() });
            }
        }
    }
    Ok(links)
}

/// Returns the rows that have these links, sorted.
fn origins<'l>(links: impl IntoIterator<Item = &'l Link>) -> Vec<RowId> {
    let mut rows: Vec<_> = links.into_iter().map(|link| link.from).collect();
    rows.sort_unstable();
    rows.dedup();
    rows
}

/// Orders the rows with Kahn's algorithm. All other rows count as stored. Leaves the links that lead into a cycle, and omits their rows.
fn sort(rows: &[RowId], links: &mut Vec<Link>) -> Vec<RowId> {
    let position = |id: RowId| rows.partition_point(|row| *row < id);
    links.retain(|link| rows.binary_search(&link.to).is_ok());
    links.sort_unstable_by_key(|link| link.to);

    let mut missing_targets = vec![0_u32; rows.len()];
    for link in links.iter() {
        missing_targets[position(link.from)] += 1;
    }

    let mut sorted = Vec::new();
    let mut ready: Vec<_> = rows.iter().copied().filter(|id| missing_targets[position(*id)] == 0).collect();
    while !ready.is_empty() {
        // Consecutive rows of one table share a transaction.
        ready.sort_unstable();
        for id in std::mem::take(&mut ready) {
            sorted.push(id);
            let first = links.partition_point(|link| link.to < id);
            for link in links[first..].iter().take_while(|link| link.to == id) {
                let missing = &mut missing_targets[position(link.from)];
                *missing -= 1;
                if *missing == 0 {
                    ready.push(link.from);
                }
            }
        }
    }

    links.retain(|link| missing_targets[position(link.to)] > 0);
    sorted
}
