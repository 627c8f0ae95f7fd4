//! The expected state: ordered maps of records with the rounds of their last writes, and simple versions of the writes
//! and queries.

use std::collections::BTreeMap;

use super::input::Input;
use super::sample::{Note, Person, key, note, person, record_id, value};
use crate::Query;
use crate::command::{Applied, Outcome, Refusal, Write};
use crate::schema::{IndexId, Record, leading, starts_with};
use crate::storage::Change;

/// A write before it is encoded.
#[derive(Clone, Debug)]
pub(super) enum SampleWrite {
    PutPerson(Person),
    InsertPerson(Person),
    RemovePerson(String),
    PutNote(Note),
    RemoveNote(u8, String),
    /// Bytes that are not a person.
    PutNonsense(Vec<u8>),
}

impl SampleWrite {
    pub(super) fn from_input(input: &mut Input<'_>) -> SampleWrite {
        match input.byte() % 8 {
            0 | 1 => SampleWrite::PutPerson(person_of(input)),
            2 | 3 => SampleWrite::InsertPerson(person_of(input)),
            4 => SampleWrite::RemovePerson(input.text()),
            5 => SampleWrite::PutNote(note(input.byte() % 3, &input.text(), input.block())),
            6 => SampleWrite::RemoveNote(input.byte() % 3, input.text()),
            // No schema has the version 0, whatever follows.
            _ => SampleWrite::PutNonsense([&[0], input.block()].concat()),
        }
    }

    pub(super) fn write(&self) -> Write {
        match self {
            SampleWrite::PutPerson(person) => Write::Put { record: record_id::<Person>(), value: value(person) },
            SampleWrite::InsertPerson(person) => Write::Insert { record: record_id::<Person>(), value: value(person) },
            SampleWrite::RemovePerson(name) => {
                Write::Remove { record: record_id::<Person>(), key: key(&person(name, None, None, 0)) }
            }
            SampleWrite::PutNote(note) => Write::Put { record: record_id::<Note>(), value: value(note) },
            SampleWrite::RemoveNote(topic, title) => {
                Write::Remove { record: record_id::<Note>(), key: key(&note(*topic, title, b"")) }
            }
            SampleWrite::PutNonsense(bytes) => {
                Write::Put { record: record_id::<Person>(), value: bytes.clone().into() }
            }
        }
    }
}

pub(super) fn person_of(input: &mut Input<'_>) -> Person {
    Person {
        name: input.text(),
        email: input.optional(Input::text),
        city: input.optional(Input::text),
        age: i16::from_be_bytes(input.array()) % 3,
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Oracle {
    pub(super) persons: BTreeMap<String, (u64, Person)>,
    pub(super) notes: BTreeMap<(u8, String), (u64, Note)>,
}

impl Oracle {
    /// Does a write. Returns its outcome, and the change that watchers get.
    pub(super) fn apply(&mut self, wanted: &SampleWrite, round: u64) -> (Outcome, Option<Change>) {
        let record = record_id::<Person>();
        match wanted {
            // The value begins with the version 0, which never existed.
            SampleWrite::PutNonsense(_) => (Err(Refusal::Outdated { record, version: 0, active: 1 }), None),
            SampleWrite::InsertPerson(person) if self.persons.contains_key(&person.name) => {
                (Err(Refusal::AlreadyExists { record }), None)
            }
            SampleWrite::PutPerson(person) | SampleWrite::InsertPerson(person) => {
                let mut others = self.persons.values().filter(|(_, other)| other.name != person.name);
                if person.email.is_some() && others.any(|(_, other)| other.email == person.email) {
                    let index = IndexId::named("email");
                    return (Err(Refusal::UniqueViolation { record, index }), None);
                }
                let before = self.persons.insert(person.name.clone(), (round, person.clone()));
                done(round, Some(person), before)
            }
            SampleWrite::RemovePerson(name) => done(round, None, self.persons.remove(name)),
            SampleWrite::PutNote(note) => {
                let before = self.notes.insert((note.topic, note.title.clone()), (round, note.clone()));
                done(round, Some(note), before)
            }
            SampleWrite::RemoveNote(topic, title) => done(round, None, self.notes.remove(&(*topic, title.clone()))),
        }
    }

    /// Does all of the writes or none.
    pub(super) fn apply_all(&mut self, wanted: &[SampleWrite], round: u64) -> (Outcome, Vec<Change>) {
        let (mut next, mut changes) = (self.clone(), Vec::new());
        let (mut outcome, is_only_write) = (Ok(Applied::new(round, false)), wanted.len() == 1);
        for wanted in wanted {
            let (applied, change) = next.apply(wanted, round);
            match applied {
                Ok(applied) => outcome = Ok(Applied { existed: applied.existed && is_only_write, ..applied }),
                Err(_) => return (applied, Vec::new()),
            }
            changes.extend(change);
        }
        *self = next;
        (outcome, changes)
    }

    /// Returns the persons that a query selects, in its order, with the rounds of their last writes.
    pub(super) fn select(&self, ask: &PersonQuery) -> Vec<(u64, Person)> {
        let mut found: Vec<_> = self.persons.values().filter(|(_, person)| ask.selects(person)).cloned().collect();
        found.sort_by_key(|(_, person)| ask.sort_key(person));
        if let Some(after) = &ask.after {
            let sort_key = ask.sort_key(after);
            found.retain(|(_, person)| {
                ask.is_in_index(after)
                    && if ask.reverse { ask.sort_key(person) < sort_key } else { ask.sort_key(person) > sort_key }
            });
        }
        if ask.reverse {
            found.reverse();
        }
        found.truncate(ask.limit.unwrap_or(usize::MAX));
        found
    }
}

fn done<R>(round: u64, after: Option<&R>, before: Option<(u64, R)>) -> (Outcome, Option<Change>)
where
    R: crate::RecordOf<super::sample::Sample>,
{
    let applied = Applied::new(round, before.is_some());
    let Some(of) = after.or(before.as_ref().map(|(_, record)| record)) else { return (Ok(applied), None) };
    let change = Change {
        record: record_id::<R>(),
        key: key(of),
        before: before.as_ref().map(|(round, record)| (*round, value(record))),
        after: after.map(value),
    };
    (Ok(applied), Some(change))
}

/// A query for persons, before it is encoded.
#[derive(Clone, Debug)]
pub(super) struct PersonQuery {
    kind: QueryKind,
    reverse: bool,
    limit: Option<usize>,
    after: Option<Person>,
}

#[derive(Clone, Debug)]
enum QueryKind {
    All,
    Names(String, String),
    StartsWith(String),
    City(String),
    Cities(String, String),
    CitiesAsStart(String),
    CityAge(Option<String>),
    CityAges(Option<String>, i16, i16),
    Email(String),
    EveryAge,
}

impl PersonQuery {
    pub(super) fn from_input(input: &mut Input<'_>) -> PersonQuery {
        let kind = match input.byte() % 10 {
            0 => QueryKind::All,
            1 => QueryKind::Names(input.text(), input.text()),
            2 => QueryKind::StartsWith(input.text()),
            3 => QueryKind::City(input.text()),
            4 => QueryKind::Cities(input.text(), input.text()),
            5 => QueryKind::CitiesAsStart(input.text()),
            6 => QueryKind::CityAge(input.optional(Input::text)),
            7 => QueryKind::CityAges(
                input.optional(Input::text),
                i16::from(input.byte()) - 2,
                i16::from(input.byte()) - 2,
            ),
            8 => QueryKind::Email(input.text()),
            _ => QueryKind::EveryAge,
        };
        let flags = input.byte();
        PersonQuery {
            kind,
            reverse: flags & 1 == 1,
            limit: (flags & 2 == 2).then(|| usize::from(flags >> 4)),
            after: (flags & 4 == 4).then(|| person_of(input)),
        }
    }

    /// Returns the same query without a limit and without a start after some record.
    pub(super) fn without_limit(self) -> PersonQuery {
        PersonQuery { limit: None, after: None, ..self }
    }

    pub(super) fn limit(&self) -> Option<usize> {
        self.limit
    }

    pub(super) fn query(&self) -> Query<Person> {
        let mut query = match &self.kind {
            QueryKind::All => Person::all(),
            QueryKind::Names(from, to) => Person::range(&**from..&**to),
            QueryKind::StartsWith(start) => Person::range(starts_with(start.clone())),
            QueryKind::City(city) => Person::by_city(&**city),
            QueryKind::Cities(from, to) => Person::by_city(&**from..=&**to),
            QueryKind::CitiesAsStart(start) => Person::by_city(starts_with(start.clone())),
            QueryKind::CityAge(city) => Person::by_city_age(leading(city.clone())),
            QueryKind::CityAges(city, from, to) => Person::by_city_age((city.clone(), *from)..(city.clone(), *to)),
            QueryKind::Email(email) => Person::by_email(&**email),
            QueryKind::EveryAge => Person::by_city_age(..),
        };
        if self.reverse {
            query = query.reverse();
        }
        if let Some(limit) = self.limit {
            query = query.limit(limit);
        }
        if let Some(after) = &self.after {
            query = query.after_record(after);
        }
        query
    }

    fn selects(&self, person: &Person) -> bool {
        let (name, city, age) = (&person.name, &person.city, person.age);
        match &self.kind {
            QueryKind::All | QueryKind::EveryAge => true,
            QueryKind::Names(from, to) => from <= name && name < to,
            QueryKind::StartsWith(start) => name.starts_with(start),
            QueryKind::City(wanted) => city.as_ref() == Some(wanted),
            QueryKind::Cities(from, to) => city.as_ref().is_some_and(|city| from <= city && city <= to),
            QueryKind::CitiesAsStart(start) => city.as_ref().is_some_and(|city| city.starts_with(start)),
            QueryKind::CityAge(wanted) => city == wanted,
            QueryKind::CityAges(wanted, from, to) => city == wanted && *from <= age && age < *to,
            QueryKind::Email(wanted) => person.email.as_ref() == Some(wanted),
        }
    }

    /// Returns the position of a person in the order of this query.
    fn sort_key(&self, person: &Person) -> (Option<String>, i16, String) {
        let name = person.name.clone();
        match &self.kind {
            QueryKind::All | QueryKind::Names(..) | QueryKind::StartsWith(_) => (None, 0, name),
            QueryKind::City(_) | QueryKind::Cities(..) | QueryKind::CitiesAsStart(_) => (person.city.clone(), 0, name),
            QueryKind::Email(_) => (person.email.clone(), 0, name),
            QueryKind::CityAge(_) | QueryKind::CityAges(..) | QueryKind::EveryAge => {
                (person.city.clone(), person.age, name)
            }
        }
    }

    fn is_in_index(&self, person: &Person) -> bool {
        match &self.kind {
            QueryKind::City(_) | QueryKind::Cities(..) | QueryKind::CitiesAsStart(_) => person.city.is_some(),
            QueryKind::Email(_) => person.email.is_some(),
            _ => true,
        }
    }
}
