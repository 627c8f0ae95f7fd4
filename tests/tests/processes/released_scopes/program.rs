//! A member or a device that types in three scopes, while its counterpart does the same.
//!
//! `.ci/released-node` also builds this file in the checkout of 5a97e1d2, so it may only use what that release has.

use std::path::Path;
use std::time::Duration;

use netabase::{Counter, Invite, Netabase, NetabaseSchema, Record as _, Result, Role, ScopeState, Text};
use serde::{Deserialize, Serialize};

const TEAMS: u64 = 3;
const KEYSTROKES: usize = 20;
/// Large enough for patches.
const FIRST_BYTES: usize = 2_000;

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub(crate) struct Page {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    body: Text,
    #[netabase(merge)]
    keystrokes: Counter,
}

pub(crate) async fn start_member(directory: &Path) -> Result<(Netabase<Page>, Invite)> {
    let db = Netabase::<Page>::start().data_dir(directory).listen("/ip4/127.0.0.1/tcp/0").await?;
    let invite = db.shared_invite(Role::Client, Duration::from_secs(3_600)).await?;
    Ok((db, invite))
}

pub(crate) async fn start_device(directory: &Path, invite: Invite) -> Result<Netabase<Page>> {
    edit_as_client(invite.clone()).await?;

    let db = Netabase::<Page>::connect(invite).data_dir(directory).scoped().await?;
    for team in 0..TEAMS {
        db.subscribe(team).await?;
    }
    Ok(db)
}

/// Unlike a device, a client exchanges whole values with its member.
async fn edit_as_client(invite: Invite) -> Result<()> {
    let db = Netabase::<Page>::connect(invite).await?;
    db.put_record(Page { team: TEAMS, id: 0, body: "put".into(), keystrokes: Counter::default() }).await?;
    db.update_record::<Page>((TEAMS, 0), |page| page.body.push_str(" updated")).await?;

    let mut read = db.get_record::<Page>((TEAMS, 0)).await?.expect("it was just stored");
    read.body.push_str(" saved");
    db.put_record(read.clone()).await?;
    db.put_record(Page { id: 1, ..read }).await?;
    assert!(db.query(Page::all()).await?.iter().any(|page| page.id == 0 && page.body == "put updated saved"));
    db.shutdown().await
}

/// Types each keystroke after the previous one of the counterpart has arrived. Returns when this side has all of them.
pub(crate) async fn type_in_turn(db: &Netabase<Page>) -> Result<()> {
    for team in 0..TEAMS {
        db.put_record(Page { team, id: 0, body: "-".repeat(FIRST_BYTES).into(), keystrokes: Counter::default() })
            .await?;
    }

    for typed in 1..=KEYSTROKES {
        for team in 0..TEAMS {
            let type_key = |page: &mut Page| {
                page.body.push_str("x");
                page.keystrokes.add(1);
            };
            db.update_record::<Page>((team, 0), type_key).await?;
        }
        for team in 0..TEAMS {
            let has_both = |page: Page| {
                let keystrokes = page.keystrokes.value() as usize;
                keystrokes >= 2 * typed && page.body.len() == 2 * FIRST_BYTES + keystrokes
            };
            until(async || Ok(db.get_record((team, 0)).await?.is_some_and(has_both))).await?;
        }
    }

    // Only this release makes these calls, and both must show their result.
    if cfg!(test) {
        remove_undo_and_copy(db).await?;
    }
    for (id, body) in [(3, "undone"), (1, "undone"), (2, "new")] {
        until(async || Ok(db.get_record::<Page>((0, id)).await?.is_some_and(|page| page.body == body))).await?;
    }

    // A member has no scopes of its own.
    let is_synced =
        async || db.scopes::<u64>().await.unwrap_or_default().iter().all(|it| it.state == ScopeState::Synced);
    until(async || Ok(is_synced().await)).await
}

async fn remove_undo_and_copy(db: &Netabase<Page>) -> Result<()> {
    let page = |id, body: &str| Page { team: 0, id, body: body.into(), keystrokes: Counter::default() };
    db.put_records([page(1, "undone"), page(2, "removed")]).await?;
    let read = db.get_record::<Page>((0, 1)).await?.expect("it was just stored");
    for id in [1, 2] {
        db.remove_record::<Page>((0, id)).await?;
    }
    db.put_records([read.clone(), page(2, "new")]).await?;
    db.put_record(Page { id: 3, ..read }).await.map(drop)
}

async fn until(condition: impl AsyncFn() -> Result<bool>) -> Result<()> {
    let began = std::time::Instant::now();
    while !condition().await? {
        assert!(began.elapsed() < Duration::from_secs(60), "the counterpart has not caught up");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// The arguments are a directory, and for a device an invite. Runs until its input is closed.
#[cfg(not(test))]
#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let db = match arguments.get(1) {
        Some(invite) => start_device(arguments[0].as_ref(), invite.parse()?).await?,
        None => start_member(arguments[0].as_ref()).await.inspect(|(_, invite)| println!("{invite}"))?.0,
    };
    type_in_turn(&db).await?;
    std::io::stdin().lines().for_each(drop);
    db.shutdown().await
}
