//! Tests of the inner crates that need a node or a `Store`.

mod hostile_device;
mod keys;
mod slow_links;
