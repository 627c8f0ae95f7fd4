//! Opens the data of this example up to Netabase 0.1.5. A new app can delete this file and its two record types.
//!
//! The first merged field needs a new record type. Only the server copies the tasks: if two devices created the same
//! record, it would have its title twice.

use netabase::{Netabase, NetabaseSchema, Record, Result};
use serde::{Deserialize, Serialize};
use tasks::{OldTask, Todo};

use crate::App;
use crate::trash::today;

/// An old task that has its copy. So a removed copy does not return.
#[derive(Clone, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Carried {
    #[netabase(key)]
    owner: String,
    #[netabase(key)]
    id: String,
    todo_id: String,
    task: OldTask,
    is_removed: bool,
}

/// After a crash, this can run again without doubling anything.
pub(crate) async fn carry_all(db: &Netabase<App>) -> Result<()> {
    for task in db.query(OldTask::all()).await? {
        let (owner, id) = (task.owner.clone(), task.id.clone());
        if db.get_record::<Carried>((owner.clone(), id.clone())).await?.is_none() {
            db.import_records([todo_of(&task)]).await?;
            db.put_record(Carried { owner, todo_id: id.clone(), id, task, is_removed: false }).await?;
        }
    }
    Ok(())
}

fn todo_of(task: &OldTask) -> Todo {
    Todo {
        owner: task.owner.clone(),
        id: task.id.clone(),
        position: task.position.clone(),
        title: task.title.as_str().into(),
        done: task.done,
        is_trashed: false,
        touched_on: today(),
    }
}
