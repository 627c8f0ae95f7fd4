//! Starts a single node whose program has changed record types without records (`machine::empty_types`).
//!
//! ```text
//! the log's tail and two empty rounds become chosen ─▶ the store applies all but the last ─▶ the log drops those
//!                                                   ─▶ the store drops the types in the last one
//! ```
//!
//! Invariants:
//! - A type that the tail writes counts as one with records.
//! - The store is never ahead of the log (D10). After a crash before the last step, each program finds the old schema.
//! - No other node can replay the last round, since none has the round before it. A node that joins gets a snapshot.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::assemble::{NodeParts, founding_roster};
use super::consistency;
use super::metadata::NodeMetadata;
use crate::cluster::Epoch;
use crate::command::{Action, Batch, BatchBuilder, Command, Entry, EntryIds, MembershipChange, PrepareStep, Write};
use crate::consensus::{Log, SalvagedLog};
use crate::directory::{JOURNAL, LOG};
use crate::entropy;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::level::Level;
use crate::machine::{Branch, EmptyTypes, Machine, Roster, RoundSource, Versions, bind_schema, stored_descriptor};
use crate::schema::RecordId;
use crate::storage::{Engine, Store, StoreError};

/// The rounds that only the log has. The only voter acknowledges a write once it has accepted it, so those rounds count, too.
struct Tail {
    entries: Vec<Entry>,
    commands: Vec<Command>,
}

impl NodeParts {
    /// Opens the replicated state. `is_settled` is `false` in a new directory, and while a snapshot is being installed.
    pub(super) async fn open_machine(&mut self, metadata: &mut NodeMetadata, is_settled: bool) -> Result<Machine> {
        let engine = self.volume.open_store(self.store)?;
        let store = self.open_store(&engine)?;
        consistency::check_member(&*self.volume, &store, &self.catalog)?;
        if is_settled {
            self.rehearsals = self.rehearse_alone(metadata, &store).await?;
        }

        let refusal = match Machine::open(store, self.catalog.clone(), founding_roster(metadata)) {
            Err(refusal @ Error::SchemaMismatch { .. }) if is_settled => refusal,
            opened => return opened,
        };

        // In a cluster, deleting a directory starts nothing over, and may lose a vote or the last copy of a write.
        let store = self.open_store(&engine)?;
        let Some(tail) = self.tail_of_single_node(metadata, &store)? else { return Err(refusal) };
        let opened = match self.find_empty_types(&store, &tail) {
            Ok(Some(types)) => self.open_without(types, store, tail, metadata).await,
            Ok(None) => Err(refusal),
            Err(error) => Err(error),
        };
        opened.map_err(|error| error.or_start_over("its `data_dir` (by default `netabase-data`)"))
    }

    fn open_store(&self, engine: &Arc<dyn Engine>) -> Result<Store> {
        let mut store = Store::open(Arc::clone(engine))?;
        store.set_history_rule(self.tuning.history);
        store.set_memory(self.volume.memory(), self.volume.scratch_folder());
        Ok(store)
    }

    /// Returns the rows that a single node has once it leads, and changes no file. `None` for a node of a cluster, and if the start
    /// will fail for another reason.
    pub(super) fn branch_of_single_node(&self, metadata: &NodeMetadata, store: &Store) -> Result<Option<Branch>> {
        let Some(tail) = self.tail_of_single_node(metadata, store)? else { return Ok(None) };
        let founders = founding_roster(metadata);
        let mut branch = Branch::of(store.view())?;

        let mut types = None;
        if bind_schema(&mut branch.store, &self.catalog, RoundSource::Node, founders.founding_versions()).is_err() {
            let Ok(Some(empty)) = self.find_empty_types(store, &tail) else { return Ok(None) };
            types = Some(empty);
        }
        let caught_up = branch.map(|store| EmptyTypes::catch_up(store, &self.catalog, founders, &tail.entries));
        let Ok(mut branch) = caught_up else { return Ok(None) };

        if let Some(types) = types {
            types.drop_from(&mut branch.store, &self.catalog)?;
        }
        Ok(Some(branch))
    }

    /// Changes no file. Returns `None` if the cluster may have another node, or the log does not continue the store.
    fn tail_of_single_node(&self, metadata: &NodeMetadata, store: &Store) -> Result<Option<Tail>> {
        let roster = Roster::load(&store.view())?.unwrap_or_else(|| founding_roster(metadata));
        let votes = metadata.incarnations(&self.identity).votes(&roster, metadata.peer, metadata.resets);
        if !votes || !has_one_node(&roster) || metadata.quarantine.is_some() {
            return Ok(None);
        }

        let file = |name| self.volume.read_file(name).map_err(StoreError::into_error);
        let log = SalvagedLog::read(&file(LOG)?, &file(JOURNAL)?, metadata.log_owner(), self.volume.encryption())?;
        Ok(Tail::read(&log, Epoch(roster.epoch), store).filter(|tail| !tail.may_add_node(&roster)))
    }

    fn find_empty_types(&self, store: &Store, tail: &Tail) -> Result<Option<EmptyTypes>> {
        // A store in memory needs its whole log.
        if !self.is_durable(self.store) || Versions::load(&store.view())?.level() > Level::NEWEST {
            return Ok(None);
        }

        let Some(mut kept) = tail.written_types() else { return Ok(None) };
        if self.volume.has_eventual_store()
            && let Some(eventual) = stored_descriptor(&Store::open(self.volume.open_eventual_store()?)?)?
        {
            // Clients may have records of these types, even of a retired one.
            kept.extend(eventual.records().iter().map(|record| RecordId::named(&record.name)));
        }
        EmptyTypes::find(store, &self.catalog, RoundSource::Node, |record| kept.contains(&record))
    }

    async fn open_without(
        &self,
        types: EmptyTypes,
        store: Store,
        tail: Tail,
        metadata: &mut NodeMetadata,
    ) -> Result<Machine> {
        // The format of this file rises before that of the log.
        metadata.write(&*self.volume)?;
        let log = Log::open(self.volume.open_log().map_err(StoreError::into_error)?, metadata.log_owner())?;
        let store = self.move_to_store(&log, tail, store, metadata).await;
        log.close().await;
        let mut store = store?;

        // A node that joins must not lack a later version with which the cluster was founded.
        for record in types.ids() {
            if let Some(version) = metadata.genesis.records.get_mut(&record) {
                *version = 1;
            }
        }
        metadata.write(&*self.volume)?;

        types.drop_from(&mut store, &self.catalog)?;
        Machine::open(store, self.catalog.clone(), founding_roster(metadata))
    }

    /// Leaves the log with a single empty round, which follows the last one of the store.
    async fn move_to_store(&self, log: &Log, tail: Tail, store: Store, metadata: &NodeMetadata) -> Result<Store> {
        let unwritten = |_| Error::Storage {
            reason: "the consensus log cannot be written: check the disk, then start this node again".into(),
            source: None,
        };
        let mut entries = tail.entries;
        entries.extend([empty_entry(), empty_entry()]);

        let chosen = log.durable(|log| log.chosen());
        for (round, entry) in (store.applied() + 1..).zip(&entries).filter(|(round, _)| *round > chosen) {
            log.chosen(round, entry.clone()).map_err(unwritten)?;
        }
        log.barrier().await.map_err(unwritten)?;

        entries.pop();
        let store = EmptyTypes::catch_up(store, &self.catalog, founding_roster(metadata), &entries)?;
        log.install(log.epoch(), store.applied()).await.map_err(unwritten)?;
        Ok(store)
    }
}

impl Tail {
    fn read(log: &SalvagedLog, epoch: Epoch, store: &Store) -> Option<Tail> {
        let mirror = log.mirror().filter(|mirror| mirror.epoch() == epoch && mirror.chosen() >= store.applied())?;
        let mut tail = Tail { entries: Vec::new(), commands: Vec::new() };
        for round in store.applied() + 1..=mirror.end() {
            let entry = log.entry(epoch, round)?.entry;
            if !entry.body.is_empty() {
                tail.commands.extend(Batch::decode(&entry.body).ok()?.commands);
            }
            tail.entries.push(entry);
        }
        Some(tail)
    }

    fn may_add_node(&self, roster: &Roster) -> bool {
        let mut node_invites = Vec::new();
        self.commands.iter().any(|command| match command {
            Command::Execute { action: Action::MembershipChange(change), .. } => match &**change {
                MembershipChange::Invite { hash, role, .. } if role.is_node() => {
                    node_invites.push(*hash);
                    false
                }
                MembershipChange::Admit { hash, member } => {
                    node_invites.contains(hash) || roster.invited(hash, member).is_ok_and(|role| role.is_node())
                }
                other => matches!(other, MembershipChange::AdmitFounder { .. }),
            },
            other => matches!(other, Command::Seal(_)),
        })
    }

    /// Returns `None` if a command may depend on the definition of any type, as a switch does.
    fn written_types(&self) -> Option<BTreeSet<RecordId>> {
        let mut written = BTreeSet::new();
        for command in &self.commands {
            let Command::Execute { action, .. } = command else { continue };
            match action {
                Action::Write(_) | Action::Transact(_) => written.extend(action.writes().iter().map(Write::record)),
                Action::Convert(conversion) => _ = written.insert(conversion.record),
                Action::Prepare(command) if matches!(command.step, PrepareStep::End | PrepareStep::Drop) => {}
                Action::MembershipChange(_)
                | Action::Expire { .. }
                | Action::TakeNumber(_)
                | Action::Numbers(_)
                | Action::Requests(_)
                | Action::Erasure(_)
                | Action::RequireRules => {}
                _ => return None,
            }
        }
        Some(written)
    }
}

/// A removed member still votes until the next seal.
pub(super) fn has_one_node(roster: &Roster) -> bool {
    roster.voters.len() == 1 && roster.members().all(|(id, member)| !member.role.is_node() || roster.is_voter(id))
}

fn empty_entry() -> Entry {
    let body = BatchBuilder::new().finish();
    Entry { id: EntryIds::new(entropy::bytes()).next(&body), body }
}
