//! A directory that can lose power: creating, removing or renaming a file is durable only after a sync.

use std::collections::BTreeMap;

use super::{ForgetfulDisk, Random, Unsynced};

pub type Names = BTreeMap<&'static str, ForgetfulDisk>;

/// A directory of named files, with all its states since the last sync.
#[derive(Debug)]
pub struct Folder {
    pub names: Names,
    synced: Names,
    between: Vec<Names>,
}

impl Folder {
    pub fn new(names: Names) -> Self {
        Folder { synced: names.clone(), names, between: Vec::new() }
    }

    pub fn change(&mut self, change: impl FnOnce(&mut Names)) {
        self.between.push(self.names.clone());
        change(&mut self.names);
    }

    pub fn sync(&mut self) {
        self.synced = self.names.clone();
        self.between.clear();
    }

    pub fn power_cut(&mut self, unsynced: Unsynced) {
        match unsynced {
            Unsynced::Lost => self.names = self.synced.clone(),
            Unsynced::Kept => {}
            Unsynced::Torn { seed } => {
                let chosen = Random::new(seed).index(self.between.len() + 1);
                if let Some(names) = self.between.get(chosen) {
                    self.names = names.clone();
                }
            }
        }
        for disk in self.names.values_mut() {
            *disk = disk.power_cut(unsynced);
        }
        self.sync();
    }
}
