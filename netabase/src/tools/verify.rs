//! Checks the stores, and hashes the records.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::try_join_all;
use serde::Serialize;

use super::finding::short_id;
use super::survey::Survey;
use super::{Fault, Finding, Inspector, doctor};
use crate::cluster::tool_message::{StuckRecords, Verify};
use crate::error::{Error, Result};
use crate::handle::JsonQuery;
use crate::tasks;

/// The result of [`Inspector::verify`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Verification {
    /// The number of nodes whose stores were checked.
    pub nodes: usize,
    /// The damaged or differing stores, and the nodes that could not be checked.
    pub findings: Vec<Finding>,
    /// The number of records in the hash.
    pub records: u64,
    /// A hash of all records as JSON. It is the same in each cluster with these records, whatever writes led to them. `None` if a
    /// store is damaged.
    pub content_hash: Option<String>,
}

impl Inspector {
    /// Lets every node check its records, indexes and checksums; in a directory, checks the checksums. Then hashes all records, page
    /// by page, and calls `progress` with their number so far.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records. A check that a node has begun runs to its end.
    ///
    /// # Errors
    /// As for [`invite`](Self::invite), except that this works in a directory.
    pub async fn verify(&self, progress: impl Fn(u64)) -> Result<Verification> {
        let (nodes, findings) = self.check_stores().await?;
        if findings.iter().any(|finding| finding.fault == Fault::DamagedFile) {
            return Ok(Verification { nodes, findings, records: 0, content_hash: None });
        }
        let (mut hasher, mut records) = (blake3::Hasher::new_derive_key("netabase JSON content hash v1"), 0);
        let all = JsonQuery::all().limit(usize::MAX);
        for record_type in self.records.types()? {
            let mut token = None;
            loop {
                let page = self.records.page(&record_type.name, &all, token.as_ref()).await?;
                records += page.records.len() as u64;
                for mut entry in page.records {
                    entry.record.sort_all_objects();
                    hasher.update(format!("{}\n{}\n", record_type.name, entry.record).as_bytes());
                }
                progress(records);
                let Some(next) = page.next else { break };
                token = Some(next);
            }
        }
        Ok(Verification { nodes, findings, records, content_hash: Some(hasher.finalize().to_string()) })
    }

    /// In a directory, compares the stores of these record types with their checksums. Reads do not, so they can return wrong records
    /// from a damaged file, or skip some. Does nothing in a cluster, whose nodes check their rows by themselves.
    ///
    /// # Cancel safety
    /// Dropping the future stops the check.
    ///
    /// # Errors
    /// [`Error::DataDirectory`] with the damaged file and the remedy, and [`Error::InvalidCall`] for an unknown record type.
    pub async fn check_directory(&self, record_types: &[impl AsRef<str>]) -> Result<()> {
        let Some(node) = self.stopped() else { return Ok(()) };
        let mut stores = BTreeSet::new();
        for name in record_types {
            stores.insert(self.records.describe(name.as_ref())?.eventual);
        }

        let (_caller, is_awaited) = tasks::caller();
        tasks::spawn_blocking(move || {
            stores.into_iter().try_for_each(|is_eventual| node.check_rows(is_eventual, &is_awaited))
        })
        .await?
    }

    /// Fails if queries of these record types leave out eventually consistent records, because the program of the node cannot
    /// convert them. A backup still has them.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records.
    ///
    /// # Errors
    /// [`Error::ConversionStuck`] names the first such record, and [`Error::InvalidCall`] an unknown record type.
    pub async fn check_all_are_shown(&self, record_types: &[impl AsRef<str>]) -> Result<()> {
        let mut eventual = BTreeSet::new();
        for name in record_types.iter().map(AsRef::as_ref) {
            eventual.extend(self.records.describe(name)?.eventual.then_some(name));
        }
        if eventual.is_empty() {
            return Ok(());
        }

        let stuck = match self.stopped() {
            Some(node) => node.stuck()?,
            None => self.client("check_all_are_shown")?.stuck_at_member().await?,
        };
        match stuck.into_iter().find(|stuck| eventual.contains(&*stuck.name)) {
            Some(StuckRecords { name, records, reason }) => {
                Err(Error::ConversionStuck { record: name, records, reason })
            }
            None => Ok(()),
        }
    }

    async fn check_stores(&self) -> Result<(usize, Vec<Finding>)> {
        if let Some(node) = &self.stopped() {
            let node = Arc::clone(node);
            return Ok((1, tasks::spawn_blocking(move || doctor::damage(&node)).await??));
        }
        let client = self.client("verify")?;
        let survey = Survey::of_client(client, self.connect_by).await?;
        let checks = survey.nodes.iter().map(|node| async move {
            let (id, member) = (short_id(node.peer), Some(node.peer));
            if node.health.is_none() {
                let problem = format!("Node {id} does not answer, so its store was not checked.");
                return Ok(Some(Finding::new(Fault::MissingMember, member, problem, "Run `netabase doctor`.")));
            }
            let damage = client.ask_as_admin(node.peer, Verify {}).await?;
            let advice = "Stop that node, so that no program reads wrong records from it.";
            Result::<_>::Ok(
                damage
                    .map(|damage| Finding::new(Fault::DamagedFile, member, format!("On node {id}, {damage}."), advice)),
            )
        });
        // Stores that are each intact can still differ.
        let differences =
            doctor::of_cluster(&survey).into_iter().filter(|finding| finding.fault == Fault::RecordsDiffer);
        Ok((survey.answers().count(), try_join_all(checks).await?.into_iter().flatten().chain(differences).collect()))
    }
}
