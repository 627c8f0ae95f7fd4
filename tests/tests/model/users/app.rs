//! Two releases of an app in which each record has one owner.

pub(super) struct User {
    name: String,
}

/// A token is the name of its user, a space, and anything else.
fn log_in(token: &str) -> Option<User> {
    token.split_once(' ').map(|(name, _)| User { name: name.to_owned() })
}

macro_rules! release {
    ($release:ident { $($added:tt)* }) => {
        pub(super) mod $release {
            use netabase::{ClientRules, NetabaseSchema, ScopeAccess};
            use serde::{Deserialize, Serialize};

            use super::{User, log_in};

            #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
            pub(crate) struct Order {
                #[netabase(key, generated)]
                pub(crate) id: u64,
                pub(crate) owner: String,
                pub(crate) text: String,
                $($added)*
            }

            #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
            pub(crate) struct Ticket {
                #[netabase(key)]
                id: u64,
                owner: String,
                #[netabase(unique)]
                text: String,
                $($added)*
            }

            #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
            #[netabase(consistency = "eventual")]
            pub(crate) struct Note {
                #[netabase(key, scope)]
                owner: String,
                #[netabase(key)]
                id: u64,
                text: String,
                $($added)*
            }

            #[derive(NetabaseSchema)]
            pub(crate) enum App {
                Order(Order),
                Ticket(Ticket),
                Note(Note),
            }

            pub(crate) fn rules() -> ClientRules<App, User> {
                let access = |is_own| if is_own { ScopeAccess::Write } else { ScopeAccess::None };
                ClientRules::new(log_in)
                    .name_users(|user| user.name.clone())
                    .allow_reads::<Order>(|user, order| order.owner == user.name)
                    .allow_writes::<Order>(|user, old, new| old.into_iter().chain(new).all(|it| it.owner == user.name))
                    .allow_reads::<Ticket>(|user, ticket| ticket.owner == user.name)
                    .allow_writes::<Ticket>(|user, old, new| old.into_iter().chain(new).all(|it| it.owner == user.name))
                    .allow_scopes(move |user, owner: &String, _| Ok(access(*owner == user.name)))
                    .allow_writes::<Note>(|_, _, _| true)
            }
        }
    };
}

release!(first {});
release!(second {
    #[netabase(since = 2, index)]
    label: Option<String>,
});
