//! The stored result of a request stays for a day from the time at which its fixture was written.

use std::time::SystemTime;

use netabase::Result;
use netabase::testing::{in_own_process, skew_clock};
use netabase_tests::wait_until;

use super::{releases, repeat_request, start_nodes, stop, unpack, written_at};

const HOUR_S: i64 = 3_600;

#[test]
fn a_stored_request_counts_once_for_a_day() -> Result<()> {
    // It sets the clock of the process.
    if !in_own_process() {
        return Ok(());
    }

    let dated = Vec::from_iter(releases().into_iter().filter_map(|release| Some((written_at(&release)?, release))));
    assert!(!dated.is_empty());
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be built");
    for (written_at, release) in dated {
        for cluster in ["founded", "founded-killed"].into_iter().filter_map(|name| unpack(&release, name)) {
            runtime.block_on(async {
                set_clock(written_at + 20 * HOUR_S);
                let nodes = start_nodes(cluster.path(), &["a", "b", "c"]).await?;
                for db in &nodes {
                    assert!(repeat_request(db).await.is_repetition(), "{release} has executed a request twice");
                }
                stop(nodes).await?;

                set_clock(written_at + 30 * HOUR_S);
                let nodes = start_nodes(cluster.path(), &["a", "b", "c"]).await?;
                wait_until(|| async { !repeat_request(&nodes[0]).await.is_repetition() }).await;
                stop(nodes).await
            })?;
        }
    }
    Ok(())
}

fn set_clock(seconds: i64) {
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is after 1970");
    skew_clock(seconds - now.as_secs() as i64);
}
