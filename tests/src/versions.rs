//! Declares the versions of a record type, and runs them in a test cluster.

use netabase::testing::{Cluster, Device};
use netabase::{Netabase, Result, Schema};

/// Declares types with the usual derives.
#[macro_export]
macro_rules! plain {
    ($($item:item)*) => { $(#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)] $item)* };
}

/// Declares a record type with these `netabase` attributes, the key `id: u64`, and further fields.
#[macro_export]
macro_rules! record {
    ($name:ident($($attributes:tt)*) { $($fields:tt)* }) => {
        #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize, netabase::NetabaseSchema)]
        #[netabase($($attributes)*)]
        struct $name { #[netabase(key)] id: u64, $($fields)* }
    };
}

/// Declares a version of the eventual record type `user`, whose key `id: u64` is also its scope.
#[macro_export]
macro_rules! scoped {
    ($name:ident($($attributes:tt)*) { $($fields:tt)* }) => {
        #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize, netabase::NetabaseSchema)]
        #[netabase(name = "user", consistency = "eventual", $($attributes)*)]
        struct $name { #[netabase(key, scope)] id: u64, $($fields)* }
    };
}

/// Implements `From` with a function: `impl_from!(Old => New, |old| New { id: old.id })`.
#[macro_export]
macro_rules! impl_from {
    ($source:ty => $target:ty, $convert:expr) => {
        impl From<$source> for $target {
            fn from(source: $source) -> $target {
                let convert: fn($source) -> $target = $convert;
                convert(source)
            }
        }
    };
}

/// Restarts a node with the schema `S`, and waits for a leader.
///
/// # Errors
/// If the node does not start, or no leader is elected.
pub async fn deploy<S: Schema>(cluster: &mut Cluster<impl Schema>, node: usize) -> Result<Netabase<S>> {
    cluster.change_schema::<S>()?;
    cluster.stop(node).await?;
    cluster.restart(node).await?;
    cluster.leader().await?;
    Ok(cluster.node_with(node))
}

/// Starts an app with the schema `S` on a device, and waits until it has synced the scope 1.
///
/// # Errors
/// If the app does not start, or cannot sync.
pub async fn open_app<S: Schema>(cluster: &Cluster<impl Schema>, device: &Device) -> Result<Netabase<S>> {
    let app = cluster.start_device_with::<S>(device, "ada").await?;
    app.subscribe(1_u64).await?;
    app.synced().await?;
    Ok(app)
}
