//! The rules that say what clients may read and write.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use super::Start;
use crate::collections::HashMap;
use crate::error::Result;
use crate::eventual::ScopeAccess;
use crate::rights::{LoginRule, RuleRecords, Rules, ScopeLimits, ScopeRule, User, WriteRule};
use crate::schema::{
    Agreed, IntoKey, Key, Query, QueryInternal as _, RecordId, RecordOf, Schema, ScopeVtable, bytes_of_plain_key,
    decode_all,
};

/// The rules that say what clients may read and write, for [`Start::client_rules`]. Whatever no rule allows is denied.
///
/// `U` is your type for a user. A client sends a token when it connects, such as the JSON Web Token of your login, and the
/// function that you pass to [`new`](Self::new) verifies it.
///
/// ```
/// use netabase::{ClientRules, prelude::*};
/// # use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// struct Note {
///     #[netabase(key)]
///     id: u64,
///     author: String,
///     is_public: bool,
/// }
///
/// struct User {
///     name: String,
/// }
///
/// fn log_in(token: &str) -> Option<User> {
///     // Here, verify the signature and the expiry date of the token.
///     token.strip_prefix("user ").map(|name| User { name: name.into() })
/// }
///
/// # #[tokio::main]
/// # async fn main() -> netabase::Result<()> {
/// let rules = ClientRules::new(log_in)
///     .allow_reads(|user: &User, note: &Note| note.is_public || note.author == user.name)
///     // `before` is `None` for a new note, and `after` for one that is removed.
///     .allow_writes(|user: &User, before: Option<&Note>, after: Option<&Note>| {
///         before.into_iter().chain(after).all(|note| note.author == user.name)
///     });
///
/// # let cluster = netabase::testing::Cluster::<Note>::start(1).client_rules(rules).await?;
/// # let db = cluster.client_with_token("user ada").await?;
/// // On the nodes: `Netabase::<Note>::start().client_rules(rules).await?`
/// // On the client: `Netabase::<Note>::connect(invite).token("user ada").await?`
/// db.put_record(Note { id: 1, author: "ada".into(), is_public: false }).await?;
/// let refused = db.put_record(Note { id: 2, author: "bob".into(), is_public: true }).await;
/// assert!(matches!(refused, Err(Error::NotAuthorized { .. })));
/// # db.shutdown().await?;
/// # cluster.shutdown().await
/// # }
/// ```
///
/// # What a rule sees
///
/// - A query returns only the records that the client may read, and a count counts only those. A watch shows a change if the
///   client may read the record before or after it.
/// - A write is applied only if the record is still the one that the rule has seen. For a record with
///   `consistency = "eventual"`, the rule sees the copy of the member, and `after` has the merged fields as they would be stored.
///   Other members can accept concurrent writes.
/// - If a change of the token or of the rights shows or hides records of a watch, it reports
///   [`Error::Lagged`](crate::Error::Lagged). A live query returns its new result.
/// - A removal with `cascade` needs the right to read and to remove each record that goes with it.
/// - A removal of several records is allowed only if the rule would allow them one by one, in some order. So "the last admin stays"
///   also holds for `remove_records` and for cascades.
/// - The member calls the rules for every record that a query, a count or a watch selects, until it has found enough readable
///   ones. So rules should only compare values, and clients should select few records of others, for example by an index.
pub struct ClientRules<S, U> {
    rules: Rules,
    types: PhantomData<fn() -> (S, U)>,
}

impl<S: Schema, U: Send + Sync + 'static> ClientRules<S, U> {
    /// Creates rules that allow nothing. `log_in` returns the user whom a token identifies, or `None` if it is not valid.
    /// The token is empty if a client has none.
    ///
    /// A client sends its token twice per second, so a token stops working soon after it has expired.
    pub fn new(log_in: impl Fn(&str) -> Option<U> + Send + Sync + 'static) -> Self {
        let log_in = move |token: &str| log_in(token).map(|user| Arc::new(user) as User);
        Self::with_login(LoginRule::Plain(Box::new(log_in)))
    }

    /// Like [`new`](Self::new), with a login that can read the records on which the nodes agree, such as the teams of a user.
    /// The guide [Teams and roles](crate::docs::teams) has an example.
    ///
    /// A member calls `log_in` for each token that it gets, and before it uses a user whose records have changed or expired. So a
    /// user who is removed from a team gets no record of it that is written after that removal.
    ///
    /// - Read few records, by a key or an index. The login runs twice per second for each client, for each HTTP
    ///   request, and when a record that it has read changes. Such a change also makes the user's writes in progress
    ///   run again, so keep values such as `last_seen` in another record type.
    /// - If the new user differs from the earlier one, watches and live queries follow as after a new token.
    /// - A write to an agreed record is applied only if everything that the login has read is unchanged. Otherwise it is checked
    ///   again. A transaction is judged by the user from before its own writes, and a large removal by the user of its last check.
    ///   So join a team in one call, and write to it in the next.
    /// - Writes to a user's own memberships run one at a time, since each one changes the rights of the next. Store many with one
    ///   `put_records`.
    /// - The queries of a login may read 10,000 rows. They count towards the limits of each transaction of that user.
    /// - Records with `consistency = "eventual"` are served and accepted only while the member reaches a majority, since they can
    ///   reach it before the removal from a team does. Each read or write costs a round trip between the nodes.
    ///   Without a majority, devices work on their copies and sync later.
    /// - `Ok(None)` refuses the token. An error or a panic does not: the member logs it, and clients retry. Their calls fail with
    ///   [`Error::Network`](crate::Error::Network) after their timeout, and HTTP answers 503. Devices keep their records and writes,
    ///   after an error as after a refusal. To clear a device, return a user without the team.
    /// - While migration steps may still fill a type that the login reads, its users wait for those steps. See
    ///   [`serve_during_migrations`](Self::serve_during_migrations).
    pub fn new_with(log_in: impl Fn(&str, &AgreedRecords<S>) -> Result<Option<U>> + Send + Sync + 'static) -> Self
    where
        U: PartialEq,
    {
        let log_in = move |token: &str, records: RuleRecords| {
            log_in(token, &AgreedRecords::new(records)).map(|user| user.map(|user| Arc::new(user) as User))
        };
        let are_equal = |one: &User, other: &User| user_of::<U>(one) == user_of::<U>(other);
        Self::with_login(LoginRule::Reading { log_in: Box::new(log_in), are_equal })
    }

    fn with_login(log_in: LoginRule) -> Self {
        let rules = Rules {
            log_in,
            name: Box::new(|user| bytes_of_plain_key(&**user)),
            reads: HashMap::default(),
            eventual_read_by_content: BTreeMap::new(),
            writes: HashMap::default(),
            scopes: None,
            scope_limits: ScopeLimits::default(),
            served_during_migrations: BTreeSet::new(),
        };
        ClientRules { rules, types: PhantomData }
    }

    /// Sets the name that stays the same for all tokens of a user, such as `|user| user.id`. Request ids, idempotency keys and the
    /// shares of a node's limits belong to that name.
    ///
    /// A `String`, an integer or a `Uuid` as `U` is its own name. Without a name, a request id is refused if another client has used it
    /// with another token. That includes a retry over HTTP after the token was renewed. All tokens of one client count as one user then.
    ///
    /// A node finds a stored result only under the same name. So while only some nodes have this call, a retry at another one is executed again.
    #[must_use]
    pub fn name_users<K: Key>(mut self, name: impl Fn(&U) -> K + Send + Sync + 'static) -> Self {
        self.rules.name = Box::new(move |user| Some(name(user_of(user)?).to_bytes()));
        self
    }

    /// Allows users to read the records of this type for which `rule` returns `true`. Replaces an earlier rule for them.
    ///
    /// A node does not start with this rule for a type with `consistency = "eventual"`. Such a type needs
    /// [`allow_reads_by_key`](Self::allow_reads_by_key) or [`allow_scopes`](Self::allow_scopes).
    #[must_use]
    pub fn allow_reads<R: RecordOf<S>>(mut self, rule: impl Fn(&U, &R) -> bool + Send + Sync + 'static) -> Self {
        let rule = move |user: &User, value: &[u8]| match (user_of(user), R::__decode(value)) {
            (Some(user), Ok(record)) => rule(user, &record),
            _ => false,
        };
        let record = RecordId::of_member::<S, R>();
        self.rules.reads.insert(record, Box::new(rule));
        if R::__VTABLE.eventual {
            self.rules.eventual_read_by_content.insert(record, R::__VTABLE.name);
        }
        self
    }

    /// Like [`allow_reads`](Self::allow_reads), with a rule that gets only the key.
    ///
    /// Two users can create one eventually consistent record at nodes that have not met, and their writes then merge. So only the key
    /// can say who reads it. Put the owner into the key, or let the [login](Self::new_with) read what the user may see.
    ///
    /// ```
    /// use netabase::{ClientRules, prelude::*};
    /// # use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    /// #[netabase(consistency = "eventual")]
    /// struct Page {
    ///     #[netabase(key)]
    ///     owner: u64,
    ///     #[netabase(key)]
    ///     name: String,
    /// }
    ///
    /// # fn log_in(token: &str) -> Option<u64> { token.parse().ok() }
    /// let rules = ClientRules::<Page, u64>::new(log_in).allow_reads_by_key::<Page>(|user, key| key.owner == *user);
    /// ```
    #[must_use]
    pub fn allow_reads_by_key<R: RecordOf<S>>(
        self,
        rule: impl Fn(&U, &R::Key) -> bool + Send + Sync + 'static,
    ) -> Self {
        let mut rules = self.allow_reads(move |user: &U, record: &R| rule(user, &record.key()));
        rules.rules.eventual_read_by_content.remove(&RecordId::of_member::<S, R>());
        rules
    }

    /// Allows users to make the writes to records of this type for which `rule` returns `true`. It gets the record before
    /// and after the write. Replaces an earlier rule for them.
    ///
    /// The removal of a missing record finds nothing, whatever the rule is. Only with `consistency = "eventual"` does the rule get
    /// `None` twice for it. It then decides whether the removal also takes a record that has not reached this member yet.
    ///
    /// A client that connects with an invite for a [`Role::Reader`](crate::Role::Reader) writes nothing in any case.
    #[must_use]
    pub fn allow_writes<R: RecordOf<S>>(
        mut self,
        rule: impl Fn(&U, Option<&R>, Option<&R>) -> bool + Send + Sync + 'static,
    ) -> Self {
        let rule = move |user: &User, before: Option<&[u8]>, after: Option<&[u8]>| {
            let decode = |value: Option<&[u8]>| value.map(R::__decode).transpose();
            match (user_of(user), decode(before), decode(after)) {
                (Some(user), Ok(before), Ok(after)) => rule(user, before.as_ref(), after.as_ref()),
                _ => false,
            }
        };
        self.rules.writes.insert(RecordId::of_member::<S, R>(), WriteRule::Plain(Box::new(rule)));
        self
    }

    /// Like [`allow_writes`](Self::allow_writes), with a rule that can read the records on which the nodes agree, also those that
    /// the user may not read. If it fails or panics, the write is refused. Replaces an earlier rule of either method.
    ///
    /// - A write to an agreed record is applied only if everything that the rule has read is unchanged. Otherwise the rule runs
    ///   again. It sees the earlier writes of the same transaction, and its reads count towards the limits of a transaction.
    /// - For a record with `consistency = "eventual"`, the rule reads what the member has when it stores the write. A device
    ///   uploads such records only while its member reaches a majority.
    ///
    /// ```
    /// use netabase::{ClientRules, prelude::*};
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Editor { #[netabase(key)] user: u64 }
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Article { #[netabase(key)] id: u64 }
    /// # #[derive(NetabaseSchema)]
    /// # enum App { Editor(Editor), Article(Article) }
    /// # fn log_in(token: &str) -> Option<u64> { token.parse().ok() }
    ///
    /// let rules = ClientRules::<App, u64>::new(log_in).allow_writes_with::<Article>(|user, _before, _after, records| {
    ///     Ok(records.get_record::<Editor>(*user)?.is_some())
    /// });
    /// ```
    #[must_use]
    pub fn allow_writes_with<R: RecordOf<S>>(
        mut self,
        rule: impl Fn(&U, Option<&R>, Option<&R>, &AgreedRecords<S>) -> Result<bool> + Send + Sync + 'static,
    ) -> Self {
        let rule = move |user: &User, before: Option<&[u8]>, after: Option<&[u8]>, records| {
            let decode = |value: Option<&[u8]>| value.map(R::__decode).transpose();
            let Some(user) = user_of(user) else { return Ok(false) };
            rule(user, decode(before)?.as_ref(), decode(after)?.as_ref(), &AgreedRecords::new(records))
        };
        self.rules.writes.insert(RecordId::of_member::<S, R>(), WriteRule::Reading(Box::new(rule)));
        self
    }

    /// Sets what users may do in each scope, on devices and on other clients. `K` is the type of the field with `scope`. The
    /// rule can read the records on which the nodes agree, such as the members of a workspace. See the guide
    /// [Scopes](crate::docs::scopes).
    ///
    /// It alone decides who reads the record types with a scope, so a node does not start with
    /// another rule for reads of one of them. A write also needs [`allow_writes`](Self::allow_writes).
    ///
    /// A member calls it for each request, and every second for each scope of a connected device or a watch. If it fails or
    /// panics, the access is refused, but devices keep the scope.
    #[must_use]
    pub fn allow_scopes<K: Key>(
        mut self,
        rule: impl Fn(&U, &K, &AgreedRecords<S>) -> Result<ScopeAccess> + Send + Sync + 'static,
    ) -> Self {
        let rule = move |user: &User, scope: &[u8], records: RuleRecords| match (user_of(user), decode_all(scope)) {
            (Some(user), Ok(scope)) => rule(user, &scope, &AgreedRecords::new(records)),
            _ => Ok(ScopeAccess::None),
        };
        let scoped = S::__RECORDS.iter().filter(|vtable| vtable.scope.is_some());
        let records = scoped.map(|vtable| (RecordId::named(vtable.name), vtable)).collect();
        self.rules.scopes = Some(ScopeRule { scope: ScopeVtable::of::<K>(), records, rule: Box::new(rule) });
        self
    }

    /// States that no rule depends on what [migration steps](crate::Migrations) write to this type. It and its history then stay
    /// available to users while steps are pending, and old clients can still create its records afterwards.
    ///
    /// Otherwise a type that the steps may fill fails with [`Error::MigrationPending`](crate::Error::MigrationPending). A rule would see
    /// the default of a field that is not filled yet, so a new `is_private` would reveal private records.
    #[must_use]
    pub fn serve_during_migrations<R: RecordOf<S> + Agreed>(mut self) -> Self {
        self.rules.served_during_migrations.insert(RecordId::of_member::<S, R>());
        self
    }

    /// Sets the limits for the devices of each user.
    #[must_use]
    pub fn scope_limits(mut self, limits: ScopeLimits) -> Self {
        self.rules.scope_limits = limits;
        self
    }
}

/// The records on which the nodes agree, as one member has them. The functions of [`ClientRules::new_with`],
/// [`ClientRules::allow_scopes`] and [`ClientRules::allow_writes_with`] read them.
#[derive(Debug)]
pub struct AgreedRecords<S> {
    records: RuleRecords,
    schema: PhantomData<fn() -> S>,
}

impl<S: Schema> AgreedRecords<S> {
    fn new(records: RuleRecords) -> Self {
        AgreedRecords { records, schema: PhantomData }
    }

    /// Returns the record with this key.
    ///
    /// # Errors
    /// As [`Netabase::get_record`](crate::Netabase::get_record).
    pub fn get_record<R: RecordOf<S> + Agreed>(&self, key: impl IntoKey<R::Key>) -> Result<Option<R>> {
        let value = self.records.get(RecordId::of_member::<S, R>(), &R::__VTABLE, &key.into_key().to_bytes())?;
        value.as_deref().map(R::__decode).transpose()
    }

    /// Returns the records that a query selects.
    ///
    /// # Errors
    /// As [`Netabase::query`](crate::Netabase::query).
    pub fn query<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Result<Vec<R>> {
        self.records.query(&query.plan::<S>(), &R::__VTABLE)?.iter().map(|value| R::__decode(value)).collect()
    }
}

impl<S, U> ClientRules<S, U> {
    pub(crate) fn into_rules(self) -> Arc<Rules> {
        Arc::new(self.rules)
    }
}

fn user_of<U: 'static>(user: &User) -> Option<&U> {
    let user: &dyn Any = &**user;
    user.downcast_ref()
}

impl<S, U> fmt::Debug for ClientRules<S, U> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.rules.fmt(f)
    }
}

impl<S: Schema> Start<S> {
    /// Sets what clients may read and write. In a cluster that has never had rules, every client with an invite may access all
    /// records. Nodes themselves are not limited.
    ///
    /// The cluster stores that it has rules, and so do its backups. From then on, a node that starts without them serves only admins,
    /// and sends other clients to the nodes with rules. If none of these runs, their calls fail with
    /// [`Cause::RulesMissing`](crate::Cause::RulesMissing).
    ///
    /// Rules are code, so nodes cannot compare them. A client uses any node that has some: give all of them the same.
    pub fn client_rules<U>(mut self, rules: ClientRules<S, U>) -> Self {
        self.options.cluster.client_rules = Some(rules.into_rules());
        self
    }

    /// Lets every client with an invite access all records through this node, although the cluster has had
    /// [`client_rules`](Self::client_rules). To remove the rules on purpose, start each node with this option from now on.
    ///
    /// **A client uses any node, so the first such node ends the privacy of all records.**
    pub fn without_client_rules(mut self) -> Self {
        self.options.cluster.without_client_rules = true;
        self
    }
}
