//! Random conditions on tickets, what they mean, and the ways to write them as a query.

use std::ops::Bound;

use serde::{Deserialize, Serialize};

use crate::{NetabaseSchema, Query, Record, any_of, between, matching};

pub(super) const TICKETS: u64 = 1_200;
pub(super) const TEAMS: u64 = 40;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[allow(clippy::duplicated_attributes, reason = "several indexes have the same field")]
#[netabase(
    crate = "crate",
    index(name = "by_team_time", fields(team, time)),
    index(name = "by_state_due", fields(state, due)),
    index(name = "by_state_hours_team", fields(state, hours, team)),
    index(name = "by_due_state", fields(due, state))
)]
pub(super) struct Ticket {
    #[netabase(key)]
    pub(super) id: u64,
    #[netabase(references(Team))]
    pub(super) team: u64,
    #[netabase(index)]
    pub(super) state: u64,
    #[netabase(index)]
    pub(super) time: u64,
    #[netabase(index)]
    pub(super) due: Option<u64>,
    #[netabase(index)]
    pub(super) tags: Vec<u64>,
    #[netabase(filter)]
    pub(super) hours: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate")]
pub(super) struct Team {
    #[netabase(key)]
    pub(super) id: u64,
}

/// Each third ticket has one, with the same key.
#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate")]
pub(super) struct Reply {
    #[netabase(key)]
    pub(super) id: u64,
    #[netabase(references(Ticket))]
    pub(super) ticket: u64,
}

#[derive(NetabaseSchema)]
#[netabase(crate = "crate")]
pub(super) enum Desk {
    Team(Team),
    Ticket(Ticket),
    Reply(Reply),
}

pub(super) struct Dice(blake3::OutputReader);

impl Dice {
    pub(super) fn new(seed: u64) -> Dice {
        Dice(blake3::Hasher::new().update(&seed.to_be_bytes()).finalize_xof())
    }

    pub(super) fn below(&mut self, end: u64) -> u64 {
        let mut bytes = [0; 8];
        self.0.fill(&mut bytes);
        u64::from_be_bytes(bytes) % end
    }

    pub(super) fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize]
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Field {
    Id,
    Team,
    State,
    Time,
    Due,
    Tags,
    Hours,
}

macro_rules! select {
    ($field:expr, $selection:expr) => {
        match $field {
            Field::Id => Ticket::range($selection),
            Field::Team => Ticket::by_team($selection),
            Field::State => Ticket::by_state($selection),
            Field::Time => Ticket::by_time($selection),
            Field::Due => Ticket::by_due($selection),
            Field::Tags => Ticket::by_tags($selection),
            Field::Hours => Ticket::by_hours($selection),
        }
    };
}

impl Field {
    pub(super) const ALL: [Field; 7] =
        [Field::Id, Field::Team, Field::State, Field::Time, Field::Due, Field::Tags, Field::Hours];

    /// All values are below this.
    pub(super) fn end(self) -> u64 {
        match self {
            Field::Id => TICKETS,
            Field::Team | Field::Hours => TEAMS,
            Field::State => 3,
            Field::Time | Field::Due => 600,
            Field::Tags => 12,
        }
    }

    pub(super) fn values(self, ticket: &Ticket) -> &[u64] {
        std::slice::from_ref(match self {
            Field::Id => &ticket.id,
            Field::Team => &ticket.team,
            Field::State => &ticket.state,
            Field::Time => &ticket.time,
            Field::Hours => &ticket.hours,
            Field::Due => return ticket.due.as_slice(),
            Field::Tags => return &ticket.tags,
        })
    }

    pub(super) fn all(self) -> Query<Ticket> {
        select!(self, ..)
    }
}

/// Ranges include both ends.
#[derive(Clone, Debug)]
pub(super) enum Formula {
    Range(Field, u64, u64),
    AnyOf(Field, [u64; 3]),
    NotDue,
    Teams(u64, u64),
    Replies(u64, u64),
    And(Box<[Formula; 2]>),
    Or(Box<[Formula; 2]>),
    Not(Box<Formula>),
}

impl Formula {
    pub(super) fn random(dice: &mut Dice, depth: u32) -> Formula {
        let field = dice.pick(&Field::ALL);
        let first = dice.below(field.end());
        let two = |dice: &mut Dice| Box::new([Formula::random(dice, depth - 1), Formula::random(dice, depth - 1)]);
        match dice.below(if depth == 0 { 10 } else { 28 }) {
            0..3 => Formula::Range(field, first, first),
            3..6 => Formula::Range(field, first, first + field.end() / dice.pick(&[2, 8, 30])),
            6 => Formula::AnyOf(field, [first, dice.below(field.end()), dice.below(field.end())]),
            7 => Formula::Teams(first % TEAMS, first % TEAMS + dice.below(6)),
            8 => Formula::Replies(first, first + dice.pick(&[20, 900])),
            9 => Formula::NotDue,
            10..21 => Formula::And(two(dice)),
            21..26 => Formula::Or(two(dice)),
            _ => Formula::Not(Formula::random(dice, depth - 1).into()),
        }
    }

    pub(super) fn holds(&self, ticket: &Ticket) -> bool {
        match self {
            Formula::Range(field, first, last) => {
                field.values(ticket).iter().any(|value| (first..=last).contains(&value))
            }
            Formula::AnyOf(field, values) => field.values(ticket).iter().any(|value| values.contains(value)),
            Formula::NotDue => ticket.due.is_none(),
            Formula::Teams(first, last) => (*first..=*last).contains(&ticket.team),
            Formula::Replies(first, last) => ticket.id.is_multiple_of(3) && (*first..=*last).contains(&ticket.id),
            Formula::And(both) => both.iter().all(|side| side.holds(ticket)),
            Formula::Or(both) => both.iter().any(|side| side.holds(ticket)),
            Formula::Not(inner) => !inner.holds(ticket),
        }
    }

    pub(super) fn spelled(&self, dice: &mut Dice) -> Query<Ticket> {
        let not = |query| Ticket::all().and_not(query);
        let query = match self {
            &Formula::Range(field, first, last) => match dice.below(5) {
                0 if field != Field::Tags => select!(field, first..).and(select!(field, ..=last)),
                1 if field != Field::Tags => select!(field, ..=last).and_not(select!(field, ..first)),
                2 if first > 0 => select!(field, between(Bound::Excluded(first - 1), Bound::Included(last))),
                3 => select!(field, first..last + 1),
                _ => select!(field, first..=last),
            },
            Formula::AnyOf(field, values) if dice.below(2) == 0 => select!(field, any_of(*values)),
            Formula::AnyOf(field, values) => {
                values.iter().map(|&it| select!(field, it..=it)).reduce(Query::or).expect("three values")
            }
            Formula::NotDue if dice.below(2) == 0 => Ticket::by_due(None),
            Formula::NotDue => not(Ticket::by_due(..)),
            &Formula::Teams(first, last) => Ticket::by_team(matching(Team::range(first..=last))),
            &Formula::Replies(first, last) => Ticket::referred_by(Reply::by_ticket, Reply::range(first..=last)),
            Formula::And(both) | Formula::Or(both) => {
                let first = dice.below(2) as usize;
                let [one, other] = [first, 1 - first].map(|side| both[side].spelled(dice));
                match (self, dice.below(4)) {
                    (Formula::And(_), 0) => not(not(one).or(not(other))),
                    (Formula::And(_), _) => one.and(other),
                    (_, 0) => not(not(one).and_not(other)),
                    _ => one.or(other),
                }
            }
            Formula::Not(inner) => not(inner.spelled(dice)),
        };
        if dice.below(5) == 0 { Ticket::all().and(query) } else { query }
    }
}
