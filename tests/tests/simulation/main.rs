//! Random calls and faults from a seed, and exhaustive models, in this process.

mod backups;
mod checks;
mod contention;
mod copy_edits;
mod corrected_functions;
mod corrections;
mod damage;
mod devices;
mod editors;
mod empty_types;
mod expiring;
mod fuzz_corpus;
mod groups;
mod locks;
mod machines;
mod moved_fields;
mod old_copies;
mod operators;
mod other_protocol;
mod own_conversions;
mod progress;
mod pruning;
mod purges;
mod rehearsals;
mod removals;
mod repairs;
mod resting;
mod retired_fields;
mod rewrites;
mod scopes;
mod shared_keys;
mod step_releases;
mod step_rights;
mod swarm;
mod sync_model;
mod time_limits;
mod tracker;
mod trials;
mod turns;
mod undo;
mod unseen_values;
mod upgrade_queries;
mod upgrade_writes;
mod users;

/// Held by each test that keeps all cores busy. Several of them at once would make healthy nodes time out.
static CORES: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
