//! The code that the nodes and the clients of a cluster have in common: its identity, invites, the messages for joining, those
//! between clients and members, and the submitter, through which a handle writes.
//!
//! ```text
//! handle ─▶ Submitter ─┬─ on a member ─▶ consensus
//!                      └─ on a client ─▶ client server of a member ─▶ its Relay ─▶ consensus
//! ```
//!
//! Invariants:
//! - A command keeps its number when it is sent again, so it is applied once.
//! - Nothing here decides on the order of writes: the module `consensus` does that, and runs only on members.
//!
//! A program that only forms private networks has only the events, the roles and the source of its network.

mod event;
mod network_source;
mod role;
mod stall;
mod window;

#[cfg(feature = "paxos")]
mod backup_status;
#[cfg(feature = "client")]
mod batch_delay;
#[cfg(feature = "client")]
pub(crate) mod client_message;
#[cfg(feature = "client")]
pub(crate) mod genesis;
#[cfg(feature = "client")]
pub(crate) mod id;
#[cfg(feature = "client")]
mod invite;
#[cfg(feature = "client")]
mod join;
#[cfg(feature = "client")]
mod lock_watch;
#[cfg(feature = "client")]
pub(crate) mod message;
#[cfg(feature = "client")]
mod next_numbers;
#[cfg(feature = "client")]
mod outdated;
#[cfg(feature = "client")]
mod patience;
#[cfg(feature = "client")]
pub(crate) mod relay;
#[cfg(feature = "client")]
mod removal_message;
#[cfg(feature = "client")]
mod request_plan;
#[cfg(feature = "client")]
pub(crate) mod rpc;
#[cfg(feature = "client")]
pub(crate) mod submit;
#[cfg(feature = "paxos")]
pub(crate) mod tool_message;
#[cfg(feature = "client")]
mod turns;

#[cfg(feature = "paxos")]
pub use self::backup_status::{BackupStatus, ContinuousBackup};
pub(crate) use self::network_source::NetworkSource;
#[cfg(feature = "paxos")]
pub(crate) use self::turns::Writer;
#[cfg(feature = "client")]
pub(crate) use self::turns::{TURN_TIME, TURN_TIME_MAX};
pub(crate) use self::window::Window;
pub use self::{
    event::Event,
    role::Role,
    stall::{Stall, StallCause},
};

#[cfg(feature = "client")]
pub use self::invite::Invite;
#[cfg(feature = "client")]
pub(crate) use self::{
    batch_delay::BatchDelay,
    genesis::{Admission, Founder, Genesis},
    id::{Epoch, Incarnation, Round, Voters},
    invite::MembersFile,
    join::{RETRY_DELAY, join_request, request_admission, with_network},
    message::{HeartbeatMessage, Inquiry, InquiryAnswer, Recall},
    network_source::TemporaryNetworks,
    patience::REQUEST_TIMEOUT,
    relay::CommandKey,
    removal_message::{MarkedRemoval, Roots},
    submit::{ErrorFactory, OUTSTANDING_MAX, OutgoingCommand, Submitter},
};
#[cfg(any(all(test, feature = "client"), feature = "testing"))]
pub(crate) use self::{
    message::{Envelope, Greeting},
    network_source::JoinInMemory,
};
