//! The line protocol between a test and its node processes.
//!
//! | to the node | from the node |
//! | --- | --- |
//! | – | `started`, or `failed <reason>` before the process ends |
//! | `write <first id> <callers>` | `ack <id>` for each acknowledged write, until `pause` |
//! | `pause` | `paused` |
//! | `hash` | `hash <round>:<hex>` |
//! | `flushed` | `flushed ok`, once the store has flushed the applied rounds |
//! | `leader` | `leader <peer id or ->` |
//! | `check <file of ids>` | `missing <number of missing records>` |
//! | `put <id>` | `put ok` or `put <error>` |
//! | `fill <first id> <number of notes> <bytes of text>` | `fill ok` or `fill <error>` |
//! | `records` | `records <status of each record type>` |
//! | `counted <bytes>` | `counted <number of notes with a text of this length; in version 1 of all notes>` |
//! | `current` | `current ok` after the node has caught up, or `current <error>` |
//! | `applied` | `applied <last applied round>` |
//! | `dht` | `dht <address of the node in the DHT, or ->` |
//! | `refused` | `refused <number of refusals by reason>` |
//! | `invite`, `invite-client`, `members`, `remove <peer id>`, `changes`, `stop` | see `node.rs` |
//!
//! A node of a private network supports `put`, `counted`, `connected` (the number of nodes that it is connected to), `dht` (its
//! address in the DHT), `publisher` (the id under which it publishes), and `fetch <publisher> <id>`, which returns how many
//! microseconds it took to fetch a message from the DHT, or `- <error>`.

/// Splits a line into its first word and the rest.
#[must_use]
pub fn split(line: &str) -> (&str, &str) {
    line.split_once(' ').unwrap_or((line, ""))
}
