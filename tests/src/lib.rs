//! The test harness: node processes that can be killed, hosts with a simulated network, and the records that tests
//! store.

pub mod boards;
#[cfg(feature = "second-tier")]
pub mod chain;
#[cfg(feature = "second-tier")]
mod encrypted_disks;
mod error;
mod eventual;
mod host;
mod late_bug;
pub mod library;
pub mod machine;
#[cfg(all(feature = "second-tier", target_os = "linux"))]
pub mod net;
mod node;
mod note;
mod port;
mod processes;
pub mod random_schema;
pub mod tracker;
mod versions;
mod waiting;
pub mod words;

#[cfg(feature = "second-tier")]
pub use encrypted_disks::draw_encryption;
pub use error::{TestError, failed};
pub use eventual::{Draft, Memo, Records};
pub use host::{Host, apply_environment};
pub use late_bug::LateBug;
use netabase::testing::Cluster;
pub use netabase::testing::Random;
use netabase::{Netabase, Schema};
pub use node::run_node;
pub use note::{Note, NoteV2, StoredNote};
pub use port::free_port;
pub use processes::{Processes, Program, VERSION, cpu_time_of_this_thread};
pub use versions::{deploy, open_app};
pub use waiting::{DEADLINE, next_change, wait_until, write_until_accepted};

/// The kind of handle that a test uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandleKind {
    /// The handle of a node.
    Node,
    /// The handle of a client, which holds no data.
    Client,
}

impl HandleKind {
    /// Returns a handle of this kind to the cluster.
    ///
    /// # Errors
    /// If a client cannot connect.
    pub async fn of<S: Schema>(self, cluster: &Cluster<S>) -> netabase::Result<Netabase<S>> {
        match self {
            HandleKind::Node => Ok(cluster.node(0)),
            HandleKind::Client => cluster.client().await,
        }
    }
}

/// Runs each of these tests, `async fn(HandleKind)`, with the handle of a node and with the handle of a client.
#[macro_export]
macro_rules! test_with_node_and_client {
    ($($test:ident),+ $(,)?) => {
        $crate::test_with_node_and_client!(@ node, Node, $($test),+);
        $crate::test_with_node_and_client!(@ client, Client, $($test),+);
    };
    (@ $module:ident, $handle_kind:ident, $($test:ident),+) => {
        mod $module {
            $(
                #[tokio::test(flavor = "multi_thread")]
                async fn $test() -> netabase::Result<()> {
                    super::$test($crate::HandleKind::$handle_kind).await
                }
            )+
        }
    };
}

/// Runs each of these tests, `async fn()`, in a simulation. After `node and client:`, they are those of
/// [`test_with_node_and_client`].
#[macro_export]
macro_rules! test_in_simulation {
    (node and client: $($test:ident),+ $(,)?) => {
        $crate::test_in_simulation!(@ node, ($crate::HandleKind::Node), $($test),+);
        $crate::test_in_simulation!(@ client, ($crate::HandleKind::Client), $($test),+);
    };
    ($($test:ident),+ $(,)?) => {
        $crate::test_in_simulation!(@ simulated, (), $($test),+);
    };
    (@ $module:ident, $arguments:tt, $($test:ident),+) => {
        mod $module {
            $(
                #[test]
                fn $test() {
                    netabase::testing::Simulation::seeds(1).run(async |_| super::$test $arguments.await);
                }
            )+
        }
    };
}
