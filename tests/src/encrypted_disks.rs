//! Lets simulations also run on encrypted disks.

use netabase::testing::{Random, encrypt_disks};

/// Encrypts the disks for a quarter of the seeds, or for all if `NETABASE_ENCRYPTED` is set. Takes no number from `random`.
pub fn draw_encryption(random: &Random) {
    let mut random = Random::new(!random.clone().next_number());
    if random.happens(250) || std::env::var_os("NETABASE_ENCRYPTED").is_some() {
        encrypt_disks();
    }
}
