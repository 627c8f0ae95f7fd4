//! Makes each call with the types of a release.

use std::ops::Range;

use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _};
use netabase::{Agreed, Netabase, Query, Record, RecordOf, Result, Schema, Status};

use super::schemas::{Badge, Fax, MistakenRelease3, MistakenUser3, Team, User1, User2, User3, User4, User5};
use super::{
    App, By, Call, LiveUsers, Release1, Release2, Release2Client, Release3, Release4, Release5, Reply, Table, User,
};

/// The struct for users in one release.
trait Typed: Record + Agreed {
    fn from_plain(user: User) -> Self;
    fn to_plain(&self) -> User;
    fn select(by: &By) -> Query<Self>;
}

/// Implements `Typed`. The arguments are what differs between the releases.
macro_rules! typed {
    ($user:ident, $login:ident, [$($field:ident),*], phone + $shift:literal, seen * $unit:literal as $seen:ident, $($by:ident: $query:ident),*) => {
        impl Typed for $user {
            fn from_plain(User { id, login, email, phone, seen, team, guest_of, room, $($field,)* .. }: User) -> Self {
                $user { id, $login: login, email, phone: phone + $shift, seen: $seen::from(seen * $unit), team, guest_of, room, $($field),* }
            }

            fn to_plain(&self) -> User {
                let $user { id, $login: login, email, phone, seen, team, guest_of, room, $($field),* } = self.clone();
                let shared = User { id, login, email, team, guest_of, room, ..User::default() };
                let seen = u64::try_from(seen).expect("it was made from one");
                User { phone: phone - $shift, seen: seen / $unit, $($field,)* ..shared }
            }

            fn select(by: &By) -> Query<Self> {
                match by.clone() {
                    By::Id(range) => Self::range(range),
                    By::Email(email) => Self::by_email(email.as_str()),
                    By::Phone(Range { start, end }) => Self::by_phone(start + $shift..end + $shift),
                    By::Seen(Range { start, end }) => Self::by_seen($seen::from(start * $unit)..$seen::from(end * $unit)),
                    By::GuestOf(team) => Self::by_guest_of(team),
                    $(By::$by(keys) => Self::$query(keys),)*
                    #[allow(unreachable_patterns, reason = "the last release has all indexes")]
                    by => unreachable!("this release lacks the index of {by:?}"),
                }
            }
        }
    };
}

typed!(User1, login, [pager], phone + 0, seen * 1 as u64, Login: by_login);
typed!(User2, handle, [pager, score], phone + 0, seen * 10 as u64, Login: by_handle, Team: by_team, Score: by_score);
typed!(User3, handle, [pager, score], phone + 0, seen * 10 as u64, Login: by_handle, Team: by_team, Score: by_score);
typed!(MistakenUser3, handle, [pager, score], phone + 0, seen * 10 as u64, Login: by_handle, Team: by_team, Score: by_score);
typed!(User4, handle, [score], phone + 1, seen * 1_000 as u64, Login: by_handle, Team: by_team, Score: by_score);
typed!(User5, handle, [score], phone + 1, seen * 1_000 as u128, Login: by_handle, Team: by_team, Score: by_score, Room: by_room);

macro_rules! app {
    ($release:literal, $schema:ident, $user:ident, $($table:ident),+) => {
        impl App for Netabase<$schema> {
            fn release(&self) -> u8 {
                $release
            }

            fn tables(&self) -> &'static [Table] {
                &[$(Table::$table),+]
            }

            fn call(&self, call: Call) -> BoxFuture<'_, Result<Reply>> {
                Box::pin(async move {
                    match call {
                        $(
                            Call::PutKey(Table::$table, id) => self.put_record($table { id }).await.map(done),
                            Call::CountKeys(Table::$table) => self.linearizable().count($table::all()).await.map(Reply::Count),
                        )+
                        Call::RemoveTeam(id) => self.remove_record::<Team>(id).await.map(done),
                        call => on_users::<_, $user>(self, call).await,
                    }
                })
            }

            fn live(&self, by: &By) -> BoxFuture<'_, Result<LiveUsers>> {
                let live = Netabase::live(self, $user::select(by));
                Box::pin(async { Ok(live.await?.map_ok(plain).boxed()) })
            }

            fn current_status(&self) -> BoxFuture<'_, Result<Status>> {
                Box::pin(async {
                    self.caught_up().await?;
                    self.status().await
                })
            }

            fn stop(&self) -> BoxFuture<'_, Result<()>> {
                Box::pin(self.clone().shutdown())
            }
        }
    };
}

app!(1, Release1, User1, Team, Fax);
app!(2, Release2, User2, Team, Fax, Badge);
app!(2, Release2Client, User2, Team, Fax);
app!(3, Release3, User3, Team, Fax, Badge);
app!(3, MistakenRelease3, MistakenUser3, Team, Fax, Badge);
app!(4, Release4, User4, Team, Badge);
app!(5, Release5, User5, Team, Badge);

fn done<T>(_: T) -> Reply {
    Reply::Done
}

fn plain<R: Typed>(users: Vec<R>) -> Vec<User> {
    users.iter().map(R::to_plain).collect()
}

async fn on_users<S: Schema, R: Typed + RecordOf<S>>(db: &Netabase<S>, call: Call) -> Result<Reply>
where
    u64: netabase::IntoKey<R::Key>,
{
    Ok(match &call {
        Call::Put(user) => done(db.put_record(R::from_plain(user.clone())).await?),
        Call::PutAll(users) => {
            let put_all = db.transaction(|tx| async move {
                users.iter().try_for_each(|user| tx.put_record(R::from_plain(user.clone())))
            });
            done(put_all.await?)
        }
        &Call::SetSeen { id, seen } => {
            let change = move |user: &mut R| *user = R::from_plain(User { seen, ..user.to_plain() });
            Reply::Count(db.update_record::<R>(id, change).await?.is_some().into())
        }
        Call::Remove(id) => done(db.remove_record::<R>(*id).await?),
        Call::RemoveAll(by) => Reply::Count(db.remove_records(R::select(by)).await?),
        Call::RemoveInTransaction(by) => {
            Reply::Count(db.transaction(|tx| async move { tx.remove_records(R::select(by)).await }).await?.1)
        }
        Call::Query(by) => Reply::Users(plain(db.linearizable().query(R::select(by)).await?)),
        Call::QueryInTransaction(by) => {
            // A transaction without writes reads the view of its node.
            db.caught_up().await?;
            Reply::Users(plain(db.transaction(|tx| tx.query(R::select(by))).await?.1))
        }
        Call::Count(by) => Reply::Count(db.linearizable().count(R::select(by)).await?),
        Call::Pages(by) => {
            let mut users = Vec::new();
            let mut token = None;
            loop {
                let page = db.linearizable().page(R::select(by).reverse().limit(3), token).await?;
                users.extend(plain(page.records));
                token = page.next;
                if token.is_none() {
                    users.reverse();
                    break Reply::Users(users);
                }
            }
        }
        call => unreachable!("this release lacks the record type of {call:?}"),
    })
}
