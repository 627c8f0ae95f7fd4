//! Random calls and faults from a seed, and exhaustive models, in this process.

mod bank;
mod expiring;
mod faults;
mod fuzz_corpus;
mod locks;
mod machines;
mod operators;
mod swarm;
mod sync_model;
