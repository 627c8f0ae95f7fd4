//! Creates a database with one release, and opens it with later ones.

use std::path::Path;

use netabase::StoreKind;
use netabase::store::Store;
use netabase::testing::{Cluster, limit_batches, note};

use super::database::{Database, wait_for_erasure};
use super::releases::{LAST_RELEASE, Release, release_1, release_2, release_3, release_4, release_5, release_6};
use super::sqlite;
use super::steps::Probe;
use crate::Checked;

const BATCH_RECORDS: usize = 3;

/// Awaits a generic function with the schema of a release.
macro_rules! with_release {
    ($release:expr, $function:ident $arguments:tt) => {
        match $release {
            1 => Box::pin($function::<release_1::App> $arguments).await,
            2 => Box::pin($function::<release_2::App> $arguments).await,
            3 => Box::pin($function::<release_3::App> $arguments).await,
            4 => Box::pin($function::<release_4::App> $arguments).await,
            5 => Box::pin($function::<release_5::App> $arguments).await,
            _ => Box::pin($function::<release_6::App> $arguments).await,
        }
    };
}

/// Returns the path through all releases, and one for each pair. That one goes on to the last release, or opens it again.
pub(super) fn all() -> Vec<Vec<usize>> {
    let mut paths = vec![Vec::from_iter(1..=LAST_RELEASE)];
    for from in 1..LAST_RELEASE {
        paths.extend((from + 1..=LAST_RELEASE).map(|to| vec![from, to, LAST_RELEASE]));
    }
    paths
}

pub(super) async fn follow_in_store(path: &[usize]) -> Checked {
    note(format!("releases {path:?}"));
    limit_batches(BATCH_RECORDS);
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("store");

    for &release in path {
        with_release!(release, open_store(&file, release, release == path[0]))?;
    }
    Ok(())
}

async fn open_store<S: Release>(file: &Path, release: usize, is_new: bool) -> Checked {
    note(format!("release {release} opens"));
    let store = Store::open_with_migrations(file, StoreKind::Redb, S::steps(&Probe::default()))?;
    store.verify()?;

    let db = Database::Store(Box::new(store));
    if is_new {
        S::load(&db, &sqlite::tables(release, "")?).await?;
    }
    compare(&db, release).await
}

pub(super) async fn follow_on_node(path: &[usize]) -> Checked {
    note(format!("releases {path:?}"));
    limit_batches(BATCH_RECORDS);
    let mut cluster = Cluster::start(1).await?;

    // A cluster keeps the type of its first schema. With an empty directory, its only node founds a new one.
    cluster.stop(0).await?;
    cluster.lose_directory(0);
    for &release in path {
        cluster.stop(0).await?;
        with_release!(release, start_node(&mut cluster, release, release == path[0]))?;
    }

    // Each earlier release has stopped before its conversion.
    let db = cluster.node_with::<release_6::App>(0);
    wait_for_erasure(&db).await;
    compare(&Database::Node(db), LAST_RELEASE).await?;
    cluster.verified()?;
    Ok(cluster.shutdown().await?)
}

async fn start_node<S: Release>(cluster: &mut Cluster<release_1::App>, release: usize, is_new: bool) -> Checked {
    note(format!("release {release} starts"));
    cluster.change_migrations(S::steps(&Probe::default()))?;
    cluster.restart(0).await?;
    let node = cluster.node_with::<S>(0);
    node.wait_for_migrations().await?;

    let db = Database::Node(node);
    if is_new {
        S::load(&db, &sqlite::tables(release, "")?).await?;
    }
    compare(&db, release).await
}

async fn compare<S: Release>(db: &Database<S>, release: usize) -> Checked {
    assert_eq!(S::dump(db).await?, sqlite::tables(release, "")?, "release {release} differs from SQLite");
    Ok(())
}
