//! Draws the calls that a release has. The values are few, so that duplicates and orphans are frequent.

use netabase_tests::Random;
use netabase_tests::chain::{App, By, Call, Table, User};

pub(super) const USERS: u64 = 14;
pub(super) const TEAMS: u64 = 5;

pub(super) fn call(random: &mut Random, app: &dyn App) -> Call {
    let release = app.release();
    let table = app.tables()[random.index(app.tables().len())];
    let id = random.below(USERS);
    match random.below(24) {
        0..6 => Call::Put(user(random, release, id)),
        6 => Call::PutAll(vec![user(random, release, id), user(random, release, id + 1)]),
        7..9 => Call::SetSeen { id, seen: random.below(USERS) },
        9 => Call::Remove(id),
        10 => Call::RemoveAll(query(random, release)),
        11..14 => Call::Query(query(random, release)),
        14 => Call::QueryInTransaction(query(random, release)),
        15 => Call::Pages(query(random, release)),
        16 => Call::Count(query(random, release)),
        17..19 => Call::RemoveTeam(random.below(TEAMS)),
        19..22 => Call::PutKey(Table::Team, random.below(TEAMS)),
        22 => Call::PutKey(table, id),
        _ => Call::CountKeys(table),
    }
}

pub(super) fn user(random: &mut Random, release: u8, id: u64) -> User {
    let [login, phone, mailbox] = [(); 3].map(|()| if random.happens(150) { random.below(USERS) } else { id });
    User {
        id,
        login,
        phone,
        email: email(random, mailbox),
        seen: random.below(USERS),
        // The other teams have only guests, so each release can remove them.
        team: random.below(TEAMS - 2),
        guest_of: random.happens(600).then(|| random.below(TEAMS)),
        room: random.below(USERS),
        pager: random.below(9),
        score: if release >= 2 && random.happens(300) { random.below(USERS) } else { 0 },
    }
}

pub(super) fn query(random: &mut Random, release: u8) -> By {
    let start = random.below(USERS - 3);
    let range = start..start + 1 + random.below(7);
    let by = match random.below(9) {
        0 => By::Id(range),
        1 => By::Login(range),
        2 => By::Email(email(random, start)),
        3 => By::Phone(range),
        4 => By::Seen(range),
        5 => By::GuestOf(random.below(TEAMS)),
        6 => By::Team(random.below(TEAMS)),
        7 => By::Score(range),
        _ => By::Room(range),
    };
    if by.since() <= release { by } else { query(random, release) }
}

fn email(random: &mut Random, mailbox: u64) -> String {
    format!("{}{mailbox}", ["user", "User"][random.index(2)])
}
