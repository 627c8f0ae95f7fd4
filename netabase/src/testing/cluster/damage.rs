//! Damage to the files of a node. Unlike a power cut, it changes what was synced.

use std::ops::Range;

use super::Cluster;
use crate::schema::Schema;
use crate::testing::{Random, Unsynced, fault, note};

const SECTOR_BYTES: usize = 512;

/// What happens to a file in [`Cluster::damage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Damage {
    /// One bit changes.
    ChangedBit,
    /// From 1 to 128 sectors of 512 bytes read as zeros.
    ZeroedSectors,
    /// The end of the file is lost.
    Shortened,
    /// The file is lost.
    Missing,
    /// The file is as it was before the last start of the node, or missing if it did not exist then.
    Older,
}

impl Damage {
    /// All kinds of damage.
    pub const ALL: &[Damage] =
        &[Damage::ChangedBit, Damage::ZeroedSectors, Damage::Shortened, Damage::Missing, Damage::Older];
}

impl<S: Schema> Cluster<S> {
    /// Returns the names of a node's files, such as `log.journal` and `store.redb`.
    #[must_use]
    pub fn files(&self, host: usize) -> Vec<&'static str> {
        self.hosts[host].disks.names()
    }

    /// Damages one of a node's [`files`](Self::files), at a random place.
    ///
    /// # Panics
    /// If the node is running, or has no such file.
    pub fn damage(&mut self, host: usize, file: &str, damage: Damage, random: &mut Random) {
        assert!(!self.is_running(host), "node {host} is running: crash or stop it before you damage a file");
        let Some(mut bytes) = self.hosts[host].disks.contents(file) else {
            panic!("node {host} has no file `{file}`: name one of {:?}", self.files(host));
        };

        let sector = used_sector(&bytes, random);
        let at = sector.start + random.index(sector.len().max(1));
        let contents = match damage {
            Damage::ChangedBit => {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= 1 << random.below(8);
                }
                Some(bytes)
            }
            Damage::ZeroedSectors => {
                let end = bytes.len().min(sector.start + (SECTOR_BYTES << random.below(8)));
                bytes[sector.start..end].fill(0);
                Some(bytes)
            }
            Damage::Shortened => {
                bytes.truncate(if random.happens(500) { sector.start } else { at });
                Some(bytes)
            }
            Damage::Missing => None,
            Damage::Older => self.hosts[host].older_disks.contents(file),
        };

        note(format_args!("node {host}: {damage:?} in `{file}`, near byte {at}"));
        self.hosts[host].disks.set_contents(file, contents);
        self.hosts[host].is_damaged = true;
        self.has_faults = true;
    }

    /// Cuts the power of a random node, and damages a random one of its files. [`repair`](Self::repair) starts it again.
    ///
    /// The node may lose its vote. So this does nothing unless the cluster has three or more voters, all of them vote, and no
    /// random fault was caused since the last repair. Returns whether it has damaged a file. It calls [`fault`], so a simulation
    /// can leave it out.
    pub async fn inject_random_damage(&mut self, random: &mut Random) -> bool {
        let mut random = Random::new(random.next_number());
        let host = random.index(self.len());
        let damage = Damage::ALL[random.index(Damage::ALL.len())];
        if !fault(format_args!("{damage:?} on node {host}")) || !self.can_spare_a_vote() || !self.is_running(host) {
            return false;
        }

        self.crash_leaving(host, Unsynced::Torn { seed: random.next_number() }).await;
        let files = self.files(host);
        self.damage(host, files[random.index(files.len())], damage, &mut random);
        true
    }
}

/// Returns a random sector, without the zeros at its end. Most of a file is unused, so each sector counts with that length.
fn used_sector(file: &[u8], random: &mut Random) -> Range<usize> {
    let mut chosen = 0..0;
    let mut used_bytes = 0;
    for (number, sector) in file.chunks(SECTOR_BYTES).enumerate().filter(|(_, sector)| **sector != [0; SECTOR_BYTES]) {
        let Some(last) = sector.iter().rposition(|byte| *byte != 0) else { continue };
        used_bytes += last + 1;
        if random.index(used_bytes) <= last {
            chosen = number * SECTOR_BYTES..number * SECTOR_BYTES + last + 1;
        }
    }
    chosen
}
