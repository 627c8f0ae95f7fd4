//! A network in memory, with faults.

mod fabric;

#[cfg(test)]
pub use netabase_base::testing::{follow_paused_clock, in_own_process};

pub use self::fabric::{Fabric, PassingMessage, Traffic};
