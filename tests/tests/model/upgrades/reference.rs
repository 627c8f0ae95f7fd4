//! The model: an ordered map, full scans, and the constraints of one release.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use netabase::Error;
use netabase_tests::chain::{By, Call, Reply, Table, User};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Refusal {
    Duplicate,
    Orphan,
    Referenced,
    Pending,
}

impl Refusal {
    pub(super) fn of(error: &Error) -> Option<Refusal> {
        match error {
            Error::UniqueViolation { .. } => Some(Refusal::Duplicate),
            Error::MissingReference { .. } => Some(Refusal::Orphan),
            Error::StillReferenced { .. } => Some(Refusal::Referenced),
            Error::UpgradePending { .. } => Some(Refusal::Pending),
            _ => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Model {
    /// The release whose constraints hold.
    pub(super) active: u8,
    users: BTreeMap<u64, User>,
    keys: BTreeSet<(Table, u64)>,
}

impl Model {
    pub(super) fn new() -> Model {
        Model { active: 1, users: BTreeMap::new(), keys: BTreeSet::new() }
    }

    /// Makes the call of a program with this release. A refused call changes nothing, and may name any of its reasons.
    pub(super) fn call(&mut self, release: u8, call: &Call) -> Result<Reply, Vec<Refusal>> {
        match call {
            Call::Put(user) => self.put_all(release, std::slice::from_ref(user))?,
            Call::PutAll(users) => self.put_all(release, users)?,
            Call::SetSeen { id, seen } => {
                return Ok(Reply::Count(self.users.get_mut(id).map(|user| user.seen = *seen).is_some().into()));
            }
            Call::Remove(id) => drop(self.users.remove(id)),
            Call::RemoveAll(by) | Call::RemoveInTransaction(by) => {
                let selected = self.select(release, by);
                selected.iter().for_each(|user| drop(self.users.remove(&user.id)));
                return Ok(Reply::Count(selected.len() as u64));
            }
            Call::Query(by) | Call::QueryInTransaction(by) | Call::Pages(by) => {
                return Ok(Reply::Users(self.select(release, by)));
            }
            Call::Count(by) => return Ok(Reply::Count(self.select(release, by).len() as u64)),
            Call::PutKey(Table::Badge, _) if self.active < 2 => return Err(vec![Refusal::Pending]),
            Call::PutKey(table, id) => drop(self.keys.insert((*table, *id))),
            Call::CountKeys(table) => {
                return Ok(Reply::Count(self.keys.iter().filter(|(of, _)| of == table).count() as u64));
            }
            Call::RemoveTeam(team) => self.remove_team(*team)?,
        }
        Ok(Reply::Done)
    }

    pub(super) fn select(&self, release: u8, by: &By) -> Vec<User> {
        let within = |range: &Range<u64>, key| range.contains(&key).then_some(key);
        let place = |user: &User| match by {
            By::Id(range) => within(range, user.id),
            By::Login(range) => within(range, user.login),
            By::Phone(range) => within(range, user.phone),
            By::Seen(range) => within(range, user.seen),
            By::Score(range) => within(range, user.score),
            By::Room(range) => within(range, user.room),
            By::Email(email) => is_same_email(release, email, &user.email).then_some(0),
            By::GuestOf(team) => (user.guest_of == Some(*team)).then_some(0),
            By::Team(team) => (user.team == *team).then_some(0),
        };
        let mut selected = Vec::from_iter(self.users.values().filter(|user| place(user).is_some()).cloned());
        selected.sort_by_key(place);
        if release < 2 {
            selected.iter_mut().for_each(|user| user.score = 0);
        }
        selected
    }

    /// Returns whether a client of this release keeps working. Only the `From` of release 4 ends the earlier ones.
    pub(super) fn serves(release: u8, active: u8) -> bool {
        release >= 4 || active < 4
    }

    pub(super) fn has_user(&self, id: u64) -> bool {
        self.users.contains_key(&id)
    }

    /// Returns a user who violates the constraints of the next release.
    pub(super) fn obstacle(&self) -> Option<&User> {
        self.users.values().find(|user| !self.violations(self.active + 1, user).is_empty())
    }

    /// Returns the model with the constraints of this release, unless a record violates them.
    pub(super) fn switched_to(&self, release: u8) -> Option<Model> {
        (release == self.active || self.obstacle().is_none()).then(|| Model { active: release, ..self.clone() })
    }

    /// The retired `pager` must keep its values until the switch to release 3, and has no meaning after it.
    pub(super) fn are_equal(&self, left: &[User], right: &[User]) -> bool {
        let meaning = |user: &User| User { pager: if self.active < 3 { user.pager } else { 0 }, ..user.clone() };
        left.iter().map(meaning).eq(right.iter().map(meaning))
    }

    fn violations(&self, release: u8, user: &User) -> Vec<Refusal> {
        let clashes = |other: &User| {
            other.login == user.login
                || is_same_email(release, &other.email, &user.email)
                || (release >= 3 && other.phone == user.phone)
        };
        let is_missing = |team| !self.keys.contains(&(Table::Team, team));

        let mut found = Vec::new();
        if self.users.values().any(|other| other.id != user.id && clashes(other)) {
            found.push(Refusal::Duplicate);
        }
        if user.guest_of.is_some_and(is_missing) || (release >= 2 && is_missing(user.team)) {
            found.push(Refusal::Orphan);
        }
        if release < 2 && user.score != 0 {
            found.push(Refusal::Pending);
        }
        found
    }

    fn put_all(&mut self, release: u8, users: &[User]) -> Result<(), Vec<Refusal>> {
        let mut after = self.clone();
        let mut refusals = Vec::new();
        for user in users {
            // The first release lacks the score, so its writes keep it.
            let unseen = after.users.get(&user.id).filter(|_| release < 2);
            let user = User { score: unseen.map_or(user.score, |stored| stored.score), ..user.clone() };
            refusals.extend(after.violations(self.active, &user));
            after.users.insert(user.id, user);
        }
        if !refusals.is_empty() {
            return Err(refusals);
        }
        *self = after;
        Ok(())
    }

    fn remove_team(&mut self, team: u64) -> Result<(), Vec<Refusal>> {
        let is_guest = |user: &User| user.guest_of == Some(team);
        if self.active >= 5 {
            self.users.retain(|_, user| user.team != team);
            self.users.values_mut().filter(|user| is_guest(user)).for_each(|user| user.guest_of = None);
        } else if self.active >= 2 && self.users.values().any(|user| user.team == team && !is_guest(user)) {
            return Err(vec![Refusal::Referenced]);
        } else {
            self.users.retain(|_, user| !is_guest(user));
        }
        self.keys.remove(&(Table::Team, team));
        Ok(())
    }
}

fn is_same_email(release: u8, left: &str, right: &str) -> bool {
    if release >= 3 { left.eq_ignore_ascii_case(right) } else { left == right }
}
