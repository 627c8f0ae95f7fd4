//! Nodes as processes, which are killed, suspended, attacked, upgraded, and put on hosts with bad links.

mod buckets;
mod chain;
mod cuts;
mod discovery;
mod disks;
mod failover;
mod fire;
mod hostile;
mod hosts;
mod large;
mod nat;
mod net;
mod networks;
mod releases;
mod scheduled_backups;
mod upgrading;
