//! The protocol levels of simulated programs.

use netabase::testing::{Random, set_protocol_level};

/// The protocol level of this release.
pub const LEVEL: u8 = 6;

/// Sets and returns the level of the programs that start next. Half of the seeds get an earlier one, down to `oldest`.
pub fn draw_level(random: &Random, oldest: u8) -> u8 {
    // With a generator of its own, a seed draws the same calls and faults at each level.
    let mut random = Random::new(random.clone().next_number());
    let level = if random.happens(500) { LEVEL } else { oldest + random.below((LEVEL - oldest).into()) as u8 };
    set_protocol_level(level);
    level
}
