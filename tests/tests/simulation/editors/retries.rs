//! The retry of a refused write, after others have changed its record.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use netabase::testing::{Cluster, Device};
use netabase::{ClientRules, ScopeAccess};

use super::{KEY, Kind, Note, note, pause, simulate, start};

/// Regression: a retry stored all plain fields as its device had shown them, and so undid a rename.
#[test]
fn a_retry_changes_only_the_edited_fields() {
    let move_it: fn(&mut Note) = |note| note.folder = "mine".into();
    let type_in: fn(&mut Note) = |note| note.body.push_str(" Go.");
    simulate(async |_| {
        for (edit, folder, body) in [(move_it, "mine", "Agenda."), (type_in, "theirs", "Agenda. Go.")] {
            let is_open = Arc::new(AtomicBool::new(false));
            let may_write = Arc::clone(&is_open);
            let rules = ClientRules::<Note, ()>::new(|_| Some(()))
                .allow_scopes(|_: &(), _: &u64, _: &_| Ok(ScopeAccess::Write))
                .allow_writes(move |_: &(), _, _: Option<&Note>| may_write.load(Ordering::Relaxed));
            let cluster = Cluster::<Note>::start(1).client_rules(rules).await?;
            let node = cluster.node(0);
            node.put_record(note("Agenda.")).await?;
            let ada = start(&cluster, Kind::Device, &Device::default()).await?;

            // The device combines this rename with its own write, before that is refused.
            ada.pause_sync()?;
            ada.update_record::<Note>(KEY, edit).await?;
            pause().await;
            node.update_record::<Note>(KEY, |note| note.title = "Rome".into()).await?;
            ada.resume_sync()?;
            pause().await;
            node.update_record::<Note>(KEY, |note| note.title = "Oslo".into()).await?;
            node.update_record::<Note>(KEY, |note| note.folder = "theirs".into()).await?;
            pause().await;

            let expected = Some(Note { title: "Oslo".into(), folder: folder.into(), ..note(body) });
            let refused = ada.refused_writes::<Note>().await?.remove(0);
            assert_eq!(refused.record, expected);
            is_open.store(true, Ordering::Relaxed);
            ada.retry_refused_write(refused.id).await?;
            pause().await;
            assert_eq!(node.get_record::<Note>(KEY).await?, expected);
        }
        Ok(())
    });
}
