//! Six releases whose steps remove records, and whose later constraints would change what those removals do.

use std::sync::Arc;

use netabase::prelude::*;
use netabase::{Migrations, Schema};
use serde::{Deserialize, Serialize};

use crate::Checked;
use crate::migrations::database::Database;
use crate::migrations::sqlite::Tables;

pub(super) const LAST_RELEASE: usize = 6;

/// Each closure calls this first.
pub(super) type OnCall = Arc<dyn Fn() + Send + Sync>;

pub(super) trait Release: Schema {
    fn steps(on_call: &OnCall) -> Migrations<Self>;
    async fn load(db: &Database<Self>, tables: &Tables) -> Checked;
    async fn dump(db: &Database<Self>) -> Checked<Tables>;
}

/// Awaits a generic method with the schema of a release.
macro_rules! with_release {
    ($release:expr, $site:ident.$method:ident $arguments:tt) => {
        match $release {
            1 => Box::pin($site.$method::<releases::release_1::App> $arguments).await,
            2 => Box::pin($site.$method::<releases::release_2::App> $arguments).await,
            3 => Box::pin($site.$method::<releases::release_3::App> $arguments).await,
            4 => Box::pin($site.$method::<releases::release_4::App> $arguments).await,
            5 => Box::pin($site.$method::<releases::release_5::App> $arguments).await,
            _ => Box::pin($site.$method::<releases::release_6::App> $arguments).await,
        }
    };
}
pub(super) use with_release;

macro_rules! record {
    ($name:ident as $stored:tt { $($fields:tt)* }) => {
        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(name = $stored)]
        pub(crate) struct $name { #[netabase(key)] id: u64, $($fields)* }
    };
}

record!(Folder as "folder" { name: String });
record!(NoteV1 as "note" { folder: u64, size: u64 });
record!(NoteV2 as "note" { #[netabase(references(Folder, cascade, since = 2))] folder: u64, size: u64 });
record!(TagV1 as "tag" { note: Option<u64> });
record!(TagV2 as "tag" { #[netabase(references(NoteV2, clear, since = 2))] note: Option<u64> });
record!(UserV1 as "user" { email: String, born: String });
record!(UserV2 as "user" { email: String, born: String, #[netabase(since = 2)] year: u64 });
record!(UserV3 as "user" { #[netabase(unique(since = 3))] email: String, born: String, #[netabase(since = 2)] year: u64 });

/// Appends what a release adds. It is a macro, since each release compiles the same text with its own structs.
macro_rules! steps_of {
    (2, $steps:ident, $on_call:ident) => {{
        let [first, second] = [(); 2].map(|()| Arc::clone($on_call));
        $steps
            .for_each("drop the archives", move |tx, folder: Folder| {
                first();
                if folder.name == "Archive" { tx.remove_record::<Folder>(folder.id) } else { Ok(()) }
            })
            .for_each("their notes go to the inbox, except empty ones", move |tx, note: Note| {
                second();
                let is_moved = note.size > 0 && tx.get_record::<Folder>(note.folder)?.is_none();
                tx.put_record(Note { size: note.size + 1, folder: if is_moved { 1 } else { note.folder }, ..note })
            })
    }};
    (3, $steps:ident, $on_call:ident) => {{
        let on_call = Arc::clone($on_call);
        $steps.since::<Note>(2).once("drop the spam", move |tx| {
            on_call();
            tx.remove_record::<Folder>(4)
        })
    }};
    (4, $steps:ident, $on_call:ident) => {{
        let [first, second, third] = [(); 3].map(|()| Arc::clone($on_call));
        $steps
            .for_each("clean up the users", move |tx, user: User| {
                first();
                let year = user.born.parse().map_err(Error::abort)?;
                tx.put_record(User { email: user.email.to_lowercase(), year, ..user })
            })
            .for_each("drop the large notes", move |tx, note: Note| {
                second();
                if note.size > 7 { tx.remove_record::<Note>(note.id) } else { Ok(()) }
            })
            .for_each("clear their tags, except the first one", move |tx, tag: Tag| {
                third();
                let is_kept = tag.id == 1 || tx.get_record::<Note>(tag.note.unwrap_or(0))?.is_some();
                tx.put_record(Tag { note: if is_kept { tag.note } else { None }, ..tag })
            })
    }};
    (5, $steps:ident, $on_call:ident) => {
        $steps.since::<User>(3).since::<Tag>(2)
    };
    (6, $steps:ident, $on_call:ident) => {{
        let on_call = Arc::clone($on_call);
        $steps.seed("welcome", move |tx| {
            on_call();
            tx.insert_record(Folder { id: 9, name: "Welcome".into() })?;
            tx.remove_record::<Folder>(2)
        })
    }};
}

macro_rules! release {
    ($module:ident: $note:ident, $tag:ident, $user:ident, steps of [$($release:tt),*]) => {
        pub(super) mod $module {
            use super::{$note as Note, $tag as Tag, $user as User, *};

            #[derive(NetabaseSchema)]
            pub(crate) enum App { Folder(Folder), Note(Note), Tag(Tag), User(User) }

            impl Release for App {
                fn steps(_on_call: &OnCall) -> Migrations<App> {
                    let steps = Migrations::<App>::new();
                    $(let steps = steps_of!($release, steps, _on_call);)*
                    steps
                }

                async fn load(db: &Database<App>, tables: &Tables) -> Checked {
                    db.load::<Folder>(&tables["folder"]).await?;
                    db.load::<Note>(&tables["note"]).await?;
                    db.load::<Tag>(&tables["tag"]).await?;
                    db.load::<User>(&tables["user"]).await
                }

                async fn dump(db: &Database<App>) -> Checked<Tables> {
                    Ok(Tables::from([
                        ("folder".to_owned(), db.dump(Folder::all()).await?),
                        ("note".to_owned(), db.dump(Note::all()).await?),
                        ("tag".to_owned(), db.dump(Tag::all()).await?),
                        ("user".to_owned(), db.dump(User::all()).await?),
                    ]))
                }
            }
        }
    };
}

release!(release_1: NoteV1, TagV1, UserV1, steps of []);
release!(release_2: NoteV1, TagV1, UserV1, steps of [2]);
release!(release_3: NoteV2, TagV1, UserV1, steps of [2, 3]);
release!(release_4: NoteV2, TagV1, UserV2, steps of [2, 3, 4]);
release!(release_5: NoteV2, TagV2, UserV3, steps of [2, 3, 4, 5]);
release!(release_6: NoteV2, TagV2, UserV3, steps of [2, 3, 4, 5, 6]);
