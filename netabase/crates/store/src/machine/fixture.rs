//! A handwritten schema, for tests of the code below the derive macro.
//!
//! `person`: an id, a unique email, an optional city, an optional unique badge, and a payload. `note`: no indexes.

use bytes::Bytes;

use super::roster::Roster;
use super::versions::Versions;
use crate::command::{BatchBuilder, Command, Entry, EntryIds, SessionId, Write};
use crate::schema::{
    Catalog, Form, IndexDescriptor, IndexId, IndexVtable, KeyForm, RecordDescriptor, RecordId, RecordRows,
    RecordVtable, Shape, VersionDescriptor,
};

pub(super) static RECORDS: [RecordVtable; 2] = [
    RecordVtable {
        indexes: &[
            IndexVtable::new("by_email", true, || KeyForm::Bytes),
            IndexVtable::new("by_city", false, || KeyForm::Bytes),
            IndexVtable::new("by_badge", true, || KeyForm::Bytes),
        ],
        rows: |value| Person::decode(value).map(|person| person.rows()).ok_or_else(|| "not a person".to_owned()),
        describe: || Ok(RecordDescriptor { name: "person".to_owned(), versions: Vec::new() }),
        ..RecordVtable::untyped("person", b'P')
    },
    RecordVtable {
        indexes: &[],
        rows: |value| match value {
            [b'N', key, ..] => Ok(RecordRows { key: vec![*key], index_keys: Vec::new() }),
            _ => Err("not a note".to_owned()),
        },
        describe: || note(Vec::new()),
        ..RecordVtable::untyped("note", b'N')
    },
];

/// An incompatible schema: notes with an index.
pub(super) static OTHER_RECORDS: [RecordVtable; 1] = [RecordVtable {
    indexes: &[IndexVtable::new("by_key", true, || KeyForm::Bytes)],
    describe: || {
        let index = IndexDescriptor { name: "by_key".to_owned(), unique: true, form: KeyForm::Bytes };
        note(vec![index])
    },
    ..RECORDS[1]
}];

fn note(indexes: Vec<IndexDescriptor>) -> Result<RecordDescriptor, String> {
    let shape = Shape { root: Form::Unseen, types: Vec::new() };
    let version = VersionDescriptor::new(b'N', Vec::new(), KeyForm::Bytes, shape, indexes);
    Ok(RecordDescriptor { name: "note".to_owned(), versions: vec![version] })
}

/// The roster of a cluster that was founded with these records.
pub(super) fn founders() -> Roster {
    Roster::founded([], catalog().newest())
}

pub(super) fn versions() -> Versions {
    Versions::founded(&catalog().newest())
}

pub(super) fn catalog() -> Catalog {
    Catalog::new(&RECORDS).expect("two records with distinct names")
}

pub(super) fn person_id() -> RecordId {
    RecordId::named("person")
}

pub(super) fn note_id() -> RecordId {
    RecordId::named("note")
}

pub(super) fn index(name: &str) -> IndexId {
    IndexId::named(name)
}

/// Stored as `P`, id, email, city (0: `None`), badge (0: `None`), payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Person {
    pub(super) id: u8,
    pub(super) email: u8,
    pub(super) city: Option<u8>,
    pub(super) badge: Option<u8>,
    pub(super) payload: Vec<u8>,
}

impl Person {
    pub(super) fn new(id: u8, email: u8) -> Person {
        Person { id, email, city: None, badge: None, payload: Vec::new() }
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut value = vec![b'P', self.id, self.email, self.city.unwrap_or(0), self.badge.unwrap_or(0)];
        value.extend(&self.payload);
        value.into()
    }

    pub(super) fn decode(value: &[u8]) -> Option<Person> {
        let [b'P', id, email, city, badge, payload @ ..] = value else {
            return None;
        };
        let some = |byte: &u8| (*byte != 0).then_some(*byte);
        Some(Person { id: *id, email: *email, city: some(city), badge: some(badge), payload: payload.to_vec() })
    }

    fn rows(&self) -> RecordRows {
        RecordRows { key: vec![self.id], index_keys: self.index_keys().into_iter().map(Vec::from_iter).collect() }
    }

    /// Index keys of different lengths. They are terminated, so that none is a prefix of another, as with real index
    /// keys.
    pub(super) fn index_keys(&self) -> Vec<Option<Vec<u8>>> {
        let terminated = |byte: u8| [vec![byte; 1 + usize::from(byte % 3)], vec![0]].concat();
        vec![Some(terminated(self.email)), self.city.map(terminated), self.badge.map(terminated)]
    }

    pub(super) fn put(&self) -> Write {
        Write::Put { record: person_id(), value: self.encode() }
    }

    pub(super) fn insert(&self) -> Write {
        Write::Insert { record: person_id(), value: self.encode() }
    }

    pub(super) fn remove(id: u8) -> Write {
        Write::Remove { record: person_id(), key: Bytes::copy_from_slice(&[id]) }
    }
}

pub(super) fn put_note(key: u8) -> Write {
    Write::Put { record: note_id(), value: Bytes::copy_from_slice(&[b'N', key]) }
}

pub(super) fn write(session: SessionId, number: u64, floor: u64, write: Write) -> Command {
    Command::Execute { session, number, floor, action: write.into() }
}

/// Returns an entry that leaves the protocol level as it is.
pub(super) fn entry(commands: &[Command]) -> Entry {
    entry_of(BatchBuilder::without_level(), commands)
}

/// Returns an entry as this program writes it.
pub(super) fn newest_entry(commands: &[Command]) -> Entry {
    entry_of(BatchBuilder::new(), commands)
}

fn entry_of(mut builder: BatchBuilder, commands: &[Command]) -> Entry {
    assert!(commands.iter().all(|command| builder.push(&command.encode())), "a test's entry is small");
    let body = builder.finish();
    Entry { id: EntryIds::new([0; 16]).next(&body), body }
}
