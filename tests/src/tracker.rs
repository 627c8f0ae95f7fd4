//! A schema with every kind of index and reference.

#![allow(missing_docs, reason = "the names of the fields suffice")]

use std::cell::Cell;

use netabase::NetabaseSchema;
use serde::{Deserialize, Serialize};

use crate::Random;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub struct Project {
    #[netabase(key, generated)]
    pub id: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(unique(name = "by_email", fields(tenant, lowercase(email))))]
pub struct User {
    #[netabase(key)]
    pub id: u64,
    pub tenant: u8,
    pub email: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_board", fields(project, labels, priority)))]
#[netabase(index(name = "by_rank", with = rank, key_type = (u64, u64)))]
pub struct Issue {
    #[netabase(key, generated)]
    pub id: u64,
    #[netabase(references(Project, cascade))]
    pub project: u64,
    #[netabase(references(Self, cascade))]
    pub parent: Option<u64>,
    #[netabase(references(User))]
    pub assignee: Option<u64>,
    #[netabase(index)]
    pub labels: Vec<String>,
    #[netabase(index(words))]
    pub title: String,
    #[netabase(filter)]
    pub priority: u8,
}

#[derive(NetabaseSchema)]
pub enum Tracker {
    Project(Project),
    User(User),
    Issue(Issue),
}

/// The definition of the index `by_rank`, which a test chooses at run time. Issues below a priority have no key, and the others
/// have `count` keys: a field, and the id plus 0, 1 and so on, modulo 5.
#[derive(Clone, Copy, Debug)]
pub struct Rank {
    pub priority_min: u8,
    pub is_by_project: bool,
    pub count: u64,
}

thread_local! {
    /// The definition in the program on this thread.
    pub static RANK: Cell<Rank> = const { Cell::new(Rank { priority_min: 1, is_by_project: true, count: 2 }) };
}

fn rank(issue: &Issue) -> Vec<(u64, u64)> {
    let Rank { priority_min, is_by_project, count } = RANK.get();
    let first = if is_by_project { issue.project } else { issue.priority.into() };
    (0..count).filter(|_| issue.priority >= priority_min).map(|step| (first, (issue.id + step) % 5)).collect()
}

pub const LABELS: [&str; 5] = ["", "bug", "bugfix", "docs", "ui"];
pub const WORDS: [&str; 8] = ["Crash", "crashes", "café", "CAFE", "start", "Startup", "über", "x86"];

impl Issue {
    /// Returns an issue without a parent and an assignee. A label or a word may occur twice.
    pub fn random(random: &mut Random, id: u64, project: u64) -> Issue {
        let mut some = |all: &[&str]| -> Vec<String> {
            (0..random.below(4)).map(|_| all[random.below(all.len() as u64) as usize].to_owned()).collect()
        };
        let (labels, title) = (some(&LABELS), some(&WORDS).join(", "));
        Issue { id, project, labels, title, priority: random.below(4) as u8, ..Issue::default() }
    }
}
