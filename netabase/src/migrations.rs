//! Migration steps with the types of the user. `machine::migration` runs them on bytes.

mod tx;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

pub use self::tx::MigrationTx;
use crate::error::{Error, Result};
use crate::machine::{Step, StepBatch, StepClosure, StepRecord, StepRelease};
use crate::schema::{Agreed, Catalog, DeclaredIn, FormerSteps, RecordId, Schema, StepDeclaration};

/// Named steps that move or compute data when a database meets a new release of your program.
///
/// Each step runs once in the life of a database. Steps run in their order, after the new schema is in use and before anything
/// retired is erased. A new database counts the steps before the first [`seed`](Self::seed) as done.
///
/// ```
/// use netabase::prelude::*;
/// use netabase::{Migrations, store::Store};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
/// struct Note {
///     #[netabase(key)]
///     id: u64,
///     #[netabase(retired = 2, moved_by = "stars get their own type")]
///     #[serde(skip)]
///     is_starred: bool,
/// }
///
/// #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
/// struct Star {
///     #[netabase(key)]
///     note: u64,
/// }
///
/// #[derive(NetabaseSchema)]
/// enum App { Note(Note), Star(Star) }
///
/// # #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
/// # #[netabase(name = "note")]
/// # struct OldNote { #[netabase(key)] id: u64, is_starred: bool }
/// # fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// # let path = directory.path().join("notes.redb");
/// # Store::<OldNote>::open(&path, StoreKind::Redb)?.put_record(OldNote { id: 7, is_starred: true })?;
/// let steps = Migrations::<App>::new().for_each("stars get their own type", |tx, note: Note| {
///     if note.is_starred {
///         tx.put_record(Star { note: note.id })?;
///     }
///     Ok(())
/// });
/// let store = Store::open_with_migrations(&path, StoreKind::Redb, steps)?;
/// assert!(store.get_record::<Star>(7)?.is_some());
/// # Ok(())
/// # }
/// ```
///
/// A node takes them with `Start::migrations`, which describes the calls of your program while they run.
///
/// # Retired fields and types
/// Steps can use a retired type only if it has `moved_by`. In a program with steps, each retired field of an agreed type needs
/// `moved_by` or `discarded`. Otherwise the start fails with [`Error::Configuration`], and changes no record.
///
/// | | `moved_by = "step"` | `discarded` |
/// | --- | --- | --- |
/// | a start without the step | fails | erases the values |
/// | an old client after the switch | ends | continues |
/// | a value for the field after the switch | is refused with [`Error::Codec`] | is dropped |
///
/// After the switch, a struct must have the default in a moved field, and JSON must leave it out. Reads fill the field until its
/// record is converted. `update_record` may keep that value, but reset it before you pass the record to `put_record`. If the default
/// differs each time, the struct is not checked.
///
/// A put that the switch overtakes is refused whatever its value, since the default may be meant. An update or a transaction runs again.
///
/// # Constraints and indexes
/// Stored records may violate a new reference (a foreign key) or a new unique index until the last step ends. So a step can fill
/// such a field, or remove duplicates. Declare a new unique field with `since = 2, unique(since = 2)`. If a record still violates a new
/// constraint afterwards, the last step fails.
///
/// A step sees each record in its newest version, also after skipped releases. So `retyped` converts a value before any step can
/// correct it. A retired index has no `by_…` function: let the step visit the records of its type instead.
///
/// # Skipped releases
/// Keep each step, and the retired fields and types that it uses, while a database or a backup from before it may still appear.
/// Such a database runs all pending steps at once. Until the last one ends, retired fields and types keep what was stored, and what
/// earlier steps have written to them.
///
/// If a release changes a reference, a unique index or a `ttl`, or has a hand-written `From`, mark its place among the steps with [`since`](Self::since).
/// Older steps then run without its constraints.
///
/// # Under rules for clients
/// While steps are pending, a node withholds from users each type that a step visits or has written, that the release adds, or that has
/// more than one version.
/// So no rule sees the default of a field that a step fills. Nodes, admins and other types are not affected.
///
/// | A user's | Until the steps end | Afterwards |
/// | --- | --- | --- |
/// | read, new watch or new live query | `Error::MigrationPending`; 503 over HTTP | a start in earlier history gets `Error::Compacted` |
/// | write | that error, or `Error::UpgradePending` | |
/// | open watch or live query on a client | waits | the watch reports `Error::Lagged`, and the live query reads again |
/// | call whose rule for scopes or writes reads such a type | is denied. A device keeps its records and its unsent writes | the device continues |
///
/// Afterwards, a client with an earlier version of a type that the release or its steps have changed still updates its records.
/// But a new record would get the defaults, so that write fails with `Error::Codec`. In JSON, a new record has the default of each field
/// that it omits, as in Rust.
///
/// If no rule depends on what the steps write to a type, lift both limits with `ClientRules::serve_during_migrations::<Note>()`.
/// A field with `retyped` needs no step, and rules always see its converted value.
///
/// # Failures
/// The steps first run in a *rehearsal*, which keeps none of their writes. If a closure returns an error or panics there, the upgrade
/// is refused with [`Error::MigrationFailed`], and the previous program still opens the data. So each closure runs at least twice, and
/// must have no other effects. After a crash, the new program continues where it was.
///
/// A step can still fail after the switch: if its closure depends on something besides the records, or if a write in a cluster came
/// after the rehearsal. Nothing is erased then, but the old schema cannot return. The writes that wait for the steps return that
/// error until you roll out a corrected program, which continues at that record.
pub struct Migrations<S> {
    list: StepList,
    schema: PhantomData<fn() -> S>,
}

impl<S: Schema> Migrations<S> {
    /// Returns a list without steps.
    #[must_use]
    pub fn new() -> Self {
        Migrations { list: StepList::default(), schema: PhantomData }
    }

    /// Appends a step that calls `step` for each record of the type `R`, in the order of their keys. `R` may be retired with `moved_by`.
    ///
    /// The name identifies the step: [`renamed_from`](Self::renamed_from) changes it. It must have 1 to 200 bytes, and differ from the other names.
    /// Otherwise the start fails with [`Error::Configuration`].
    ///
    /// The writes for one record take effect together, and exactly once. The closure itself runs at least twice for a record, so
    /// it should have no other effects. The step does not visit the records that it has added or removed.
    #[must_use]
    pub fn for_each<R: DeclaredIn<S> + Agreed>(
        mut self,
        name: impl Into<String>,
        step: impl Fn(&MigrationTx<'_, S>, R) -> Result<()> + Send + Sync + 'static,
    ) -> Self {
        let closure =
            move |batch: &mut StepBatch, record: StepRecord| step(&MigrationTx::new(batch), tx::decode(record)?);
        self.list.push(name.into(), StepClosure::ForEach(RecordId::named(R::__STORED_NAME), Arc::new(closure)));
        self
    }

    /// Appends a step that calls `step` one time, for work that does not begin at the records of one type. A new database skips it.
    ///
    /// Its writes take effect together. The rules of [`for_each`](Self::for_each) apply to its name and its closure.
    #[must_use]
    pub fn once(
        mut self,
        name: impl Into<String>,
        step: impl Fn(&MigrationTx<'_, S>) -> Result<()> + Send + Sync + 'static,
    ) -> Self {
        let closure = move |batch: &mut StepBatch| step(&MigrationTx::new(batch));
        self.list.push(name.into(), StepClosure::Once(Arc::new(closure)));
        self
    }

    /// Like [`once`](Self::once), but a new database runs it, too. Use it for the records that each database needs.
    ///
    /// A new database also runs all steps after its first seed. So it gets the same records as one that has met each release.
    ///
    /// ```
    /// use netabase::prelude::*;
    /// use netabase::{Migrations, store::Store};
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # struct Folder { #[netabase(key)] id: u64, name: String }
    /// # fn main() -> netabase::Result<()> {
    /// let steps = Migrations::<Folder>::new().seed("the inbox", |tx| tx.put_record(Folder { id: 1, name: "Inbox".into() }));
    /// let store = Store::open_with_migrations("", StoreKind::Memory, steps)?;
    /// assert_eq!(store.count(Folder::all())?, 1);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn seed(
        mut self,
        name: impl Into<String>,
        step: impl Fn(&MigrationTx<'_, S>) -> Result<()> + Send + Sync + 'static,
    ) -> Self {
        let closure = move |batch: &mut StepBatch| step(&MigrationTx::new(batch));
        self.list.push(name.into(), StepClosure::Seed(Arc::new(closure)));
        self
    }

    /// States that the previous step had this name in an earlier release. A database that has finished it does not run it again.
    ///
    /// A program that lacks a finished step and has a new one fails with [`Error::Configuration`], since both may be the same. This call
    /// or [`deleted`](Self::deleted) resolves that.
    ///
    /// ```
    /// # use netabase::{Migrations, prelude::*};
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # struct Product { #[netabase(key)] id: u64, price: u64 }
    /// let steps = Migrations::<Product>::new()
    ///     .deleted("drop the samples")
    ///     .for_each("prices in cents", |tx, old: Product| tx.put_record(Product { price: old.price * 100, ..old }))
    ///     .renamed_from("prices in cnets");
    /// ```
    ///
    /// # Panics
    /// If no step precedes it.
    #[must_use]
    pub fn renamed_from(mut self, name: &str) -> Self {
        let step = self.list.steps.last().expect("`renamed_from` must follow the step that had this name");
        self.list.former.add(name, Some(&step.declaration));
        self
    }

    /// States that you have deleted the step with this name, and that none of the others is that step.
    #[must_use]
    pub fn deleted(mut self, name: &str) -> Self {
        self.list.former.add(name, None);
        self
    }

    /// Marks the release in which the type `R` has got this version. The steps before the mark are older, and those after it are not.
    ///
    /// A database that skips releases runs their steps under the newest schema. With this mark, an older step triggers no `cascade`, no
    /// `clear` and no constraint that came with this version or a later one. They must hold after the last step.
    ///
    /// Without it, an upgrade is refused if a step removes a record, and the result depends on a `cascade` or a `clear` that the same
    /// upgrade adds, changes or retires. The error names the mark.
    ///
    /// ```
    /// use netabase::Migrations;
    /// use netabase::prelude::*;
    /// use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    /// struct Folder { #[netabase(key)] id: u64 }
    ///
    /// #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    /// struct Note {
    ///     #[netabase(key)]                                    id: u64,
    ///     #[netabase(references(Folder, cascade, since = 2))] folder: u64,
    /// }
    ///
    /// #[derive(NetabaseSchema)]
    /// enum App { Folder(Folder), Note(Note) }
    ///
    /// let steps = Migrations::<App>::new()
    ///     .once("drop the archive", |tx| tx.remove_record::<Folder>(3)) // leaves its notes
    ///     .for_each("its notes go to the inbox", |tx, note: Note| match note.folder {
    ///         3 => tx.put_record(Note { folder: 1, ..note }),
    ///         _ => Ok(()),
    ///     })
    ///     .since::<Note>(2)
    ///     .once("drop the spam", |tx| tx.remove_record::<Folder>(4)); // removes its notes, too
    /// ```
    ///
    /// The start fails with [`Error::Configuration`] if `R` has no such version yet, or if its marks do not rise.
    #[must_use]
    pub fn since<R: DeclaredIn<S> + Agreed>(mut self, version: u8) -> Self {
        self.list.mark(RecordId::named(R::__STORED_NAME), version);
        self
    }

    pub(crate) fn into_list(self) -> StepList {
        self.list
    }
}

/// The steps of a program, without its types.
#[derive(Clone, Debug, Default)]
pub(crate) struct StepList {
    pub(crate) steps: Vec<Step>,
    /// The calls of `since`, in their order.
    marks: Vec<(RecordId, u8)>,
    former: FormerSteps,
}

impl StepList {
    fn push(&mut self, name: String, closure: StepClosure) {
        let mut release = StepRelease::default();
        release.runs_in_new_database = self.first_seed().is_some() || matches!(closure, StepClosure::Seed(_));
        for (record, version) in &self.marks {
            release.follow(*record, *version);
        }
        self.steps.push(Step { declaration: StepDeclaration::new(name, closure.source()), closure, release });
    }

    fn mark(&mut self, record: RecordId, version: u8) {
        for step in &mut self.steps {
            step.release.precede(record, version);
        }
        self.marks.push((record, version));
    }

    /// Returns the catalog of a program with these steps.
    pub(crate) fn declare_in(&self, catalog: Catalog) -> Result<Catalog> {
        self.check_marks(&catalog).map_err(|reason| Error::Configuration { option: "migrations", reason })?;
        let steps = self.steps.iter().map(|step| step.declaration.clone()).collect();
        Ok(catalog.with_steps(steps, self.first_seed())?.with_former_steps(self.former.clone()))
    }

    fn first_seed(&self) -> Option<usize> {
        self.steps.iter().position(|step| matches!(step.closure, StepClosure::Seed(_)))
    }

    fn check_marks(&self, catalog: &Catalog) -> Result<(), String> {
        for (position, &(record, version)) in self.marks.iter().enumerate() {
            let name = catalog.rust_name(record);
            let newest = catalog.record(record).map_or(0, |vtable| vtable.version);
            if !(2..=newest).contains(&version) {
                return Err(format!(
                    "`since::<{name}>({version})` names no change of `{name}`, which has the version {newest}: pass the number \
                     from the attribute of that change"
                ));
            }
            if self.marks[..position].iter().any(|(other, earlier)| *other == record && *earlier >= version) {
                return Err(format!(
                    "`since::<{name}>({version})` follows the same or a later version: list the marks in the order of the releases"
                ));
            }
        }
        Ok(())
    }
}

impl<S: Schema> Default for Migrations<S> {
    fn default() -> Self {
        Migrations::new()
    }
}

impl<S> Clone for Migrations<S> {
    fn clone(&self) -> Self {
        Migrations { list: self.list.clone(), schema: PhantomData }
    }
}

impl<S> fmt::Debug for Migrations<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Migrations").field(&self.list.steps).finish()
    }
}
