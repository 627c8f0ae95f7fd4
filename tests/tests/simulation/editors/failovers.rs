//! A client without a copy types while its member fails.

use std::time::Duration;

use netabase::testing::{Cluster, Simulation};
use netabase::{Result, TextEditor};
use tokio::time::sleep;

use super::{Note, body, note, open, pause};

async fn type_slowly(editor: &mut TextEditor, keys: &str) -> Result<()> {
    for key in keys.chars() {
        editor.replace(editor.selection(), &key.to_string())?;
        sleep(Duration::from_millis(200)).await;
        editor.try_changed()?;
    }
    Ok(())
}

/// Regression: the keys that only the crashed member had doubled or moved when it returned.
#[test]
fn keys_stay_single_and_in_place_after_a_crash_of_their_member() {
    Simulation::seeds(4).time_limit(Duration::from_secs(3_600)).run(async |mut random| {
        let mut cluster = Cluster::<Note>::start(3).await?;
        cluster.node(0).put_record(note(".")).await?;
        pause().await;
        cluster.delay_messages(Duration::from_millis(20)..Duration::from_millis(40));
        let mut editor = open(&cluster.client().await?).await?;

        // In at least one of these turns, the host is the member of the client.
        for host in 0..3 {
            let others = [(host + 1) % 3, (host + 2) % 3];
            type_slowly(&mut editor, "buy ").await?;
            for other in others {
                cluster.cut(host, other);
            }
            type_slowly(&mut editor, "mi").await?;

            // The member may have stored this key without answering.
            editor.replace(editor.selection(), "l")?;
            sleep(Duration::from_millis(30 + random.below(30))).await;
            cluster.crash(host).await;
            cluster.heal();

            type_slowly(&mut editor, "k, ").await?;
            sleep(Duration::from_secs(60)).await;
            editor.saved().await?;
            let typed = format!("{}.", "buy milk, ".repeat(host + 1));
            assert_eq!(body(&cluster.node(others[0])).await?.as_deref(), Some(&*typed));

            cluster.restart(host).await?;
            pause().await;
            while editor.try_changed()?.is_some() {}
            assert_eq!(editor.text(), typed);
            for host in 0..3 {
                assert_eq!(body(&cluster.node(host)).await?.as_deref(), Some(&*typed));
            }
        }
        Result::<()>::Ok(())
    });
}
