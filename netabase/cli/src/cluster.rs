//! The commands about the cluster as a whole.

use std::io::{self, IsTerminal};
use std::path::Path;

use indicatif::{HumanBytes, HumanCount};
use netabase::tools::{self, Finding, MemberOverview};
use netabase::{JsonIndex, PeerId, Route};
use serde_json::json;

use crate::arguments::{Options, is_standard_stream};
use crate::failure::{Failure, Result};
use crate::invite::cluster_invite;
use crate::output::{note, print_json, print_text, progress, table};
use crate::session::Session;

/// The doctor and the console show this many characters of an id.
const SHORT_ID_CHARS: usize = 6;

impl Session<'_> {
    pub(crate) async fn status(&self) -> Result {
        let (overview, types) = (self.inspector.overview().await?, self.inspector.records().types()?);
        let mut status = json!(overview);
        status["types"] = json!(types);
        self.options.print(&status, || {
            let mut facts = vec![vec!["round".into(), overview.round.to_string()]];
            if self.options.dir.is_none() {
                let answering = overview.members.iter().filter(|member| member.state.is_some()).count();
                facts.push(vec!["leader".into(), overview.leader.map_or("none".into(), |leader| leader.to_string())]);
                facts.push(vec!["nodes".into(), format!("{answering} of {} answer", overview.members.len())]);
            }
            let types = types.iter().map(|known| {
                let consistency = if known.eventual { "eventual" } else { "linearizable" };
                let indexes: Vec<_> = known.indexes.iter().map(index_text).collect();
                vec![
                    known.name.clone(),
                    match known.pending_version {
                        Some(pending) if pending == known.version => format!("{pending} is pending"),
                        Some(pending) => format!("{}, {pending} is pending", known.version),
                        None => known.version.to_string(),
                    },
                    consistency.into(),
                    known.key.join(", "),
                    indexes.join(", "),
                ]
            });
            let cluster = table(&["cluster", overview.cluster.as_deref().unwrap_or("none")], facts);
            let types = table(&["TYPE", "VERSION", "CONSISTENCY", "KEY", "INDEXES"], types);
            paragraphs([cluster, types], &overview.findings)
        })
    }

    pub(crate) async fn members(&self) -> Result {
        let overview = self.inspector.overview().await?;
        if self.options.json {
            return print_json(&overview.members);
        }
        let rows = overview.members.iter().map(|member| {
            let role = if overview.leader == Some(member.peer_id) { "leader".into() } else { member.role.to_string() };
            let addresses: Vec<_> = member.addresses.iter().map(ToString::to_string).collect();
            let mut row = vec![member.peer_id.to_string(), role, addresses.join("\n")];
            match &member.state {
                Some(state) => {
                    let sizes = [state.store_bytes, state.log_bytes].into_iter().chain(state.free_bytes);
                    row.push(state.lag.to_string());
                    row.extend(sizes.map(|bytes| HumanBytes(bytes).to_string()));
                }
                None if self.options.dir.is_none() => row.push("no answer".into()),
                None => {}
            }
            row
        });
        print_text(&table(&["ID", "ROLE", "ADDRESSES", "LAG", "STORE", "LOG", "FREE"], rows))
    }

    pub(crate) async fn remove_member(&self, id: &str) -> Result {
        let nodes = self.inspector.overview().await?.members.into_iter().map(|member| member.peer_id);
        let found: Vec<_> = nodes.filter(|node| id.len() >= SHORT_ID_CHARS && node.to_string().ends_with(id)).collect();
        let member = match found[..] {
            [node] => node,
            _ => id.parse().map_err(|_| {
                Failure::Usage(format!("`{id}` does not identify a member: `netabase members` lists the nodes"))
            })?,
        };
        self.inspector.remove_member(member).await?;
        self.options.print(&json!({"removed": member}), || format!("Removed {member}. You can switch it off."))
    }

    pub(crate) async fn verify(&self) -> Result {
        self.catch_up().await?;
        let progress = progress("verifying: {human_pos}");
        let result = self.inspector.verify(|records| progress.set_position(records)).await?;
        drop(progress);
        self.options.print(&result, || {
            let summary = result.content_hash.as_ref().map(|hash| {
                format!(
                    "intact stores  {}\nrecords        {}\ncontent hash   {hash}",
                    result.nodes,
                    HumanCount(result.records)
                )
            });
            paragraphs(summary, &result.findings)
        })?;
        fail_if_any(&result.findings)
    }

    pub(crate) async fn backup(&self, file: &Path) -> Result {
        if is_standard_stream(file) && io::stdout().is_terminal() {
            return Err(Failure::Usage("a backup is binary: pipe it into another program, or name a file".into()));
        }
        self.catch_up().await?;
        let progress =
            progress(if self.options.dir.is_some() { "backing up" } else { "backing up: {bytes}, {bytes_per_sec}" });
        if is_standard_stream(file) {
            let (backup, _) = self.inspector.backup_to(io::stdout(), |bytes| progress.set_position(bytes)).await?;
            drop(progress);
            let text = format!("Wrote round {}: {}.", backup.round, HumanBytes(backup.bytes));
            note(&if self.options.json { json!(backup).to_string() } else { text });
            return Ok(());
        }
        let backup = self.inspector.backup(file, |bytes| progress.set_position(bytes)).await?;
        drop(progress);
        self.options.print(&backup, || {
            format!("Wrote round {} to {}: {}.", backup.round, file.display(), HumanBytes(backup.bytes))
        })
    }
}

pub(crate) async fn doctor(options: &Options) -> Result {
    let invite = options.invite.as_deref().map(|invite| cluster_invite(invite, options)).transpose()?;
    let progress = progress("examining");
    let examination = tools::examine(invite.as_ref(), options.dir.as_deref(), options.timeout).await?;
    drop(progress);

    let findings = &examination.findings;
    let summary = findings.is_empty().then(|| "No fault found.".to_owned());
    let first = summary.into_iter().chain(connections(&examination.members));
    options.print(&json!(examination), || paragraphs(first, findings))?;
    fail_if_any(findings)
}

/// Returns a table of the connections between the nodes. `None` if all are direct.
fn connections(members: &[MemberOverview]) -> Option<String> {
    let pairs = || members.iter().flat_map(|member| member.connections.iter().map(|to| (member.peer_id, to)));
    let rows = pairs().map(|(from, to)| {
        let route = to.route.map_or("none".to_owned(), |route| route.to_string());
        let errors: Vec<_> = to.errors.iter().map(ToString::to_string).collect();
        vec![short_id(from), short_id(to.peer_id), route, errors.join("\n")]
    });
    let is_direct = pairs().all(|(_, to)| to.route == Some(Route::Direct));
    (!is_direct).then(|| table(&["FROM", "TO", "CONNECTION", "FAILED ADDRESSES"], rows))
}

fn short_id(peer: PeerId) -> String {
    let id = peer.to_string();
    format!("…{}", &id[id.len() - SHORT_ID_CHARS..])
}

fn fail_if_any(findings: &[Finding]) -> Result {
    if findings.is_empty() { Ok(()) } else { Err(Failure::Faults(findings.len())) }
}

fn paragraphs(first: impl IntoIterator<Item = String>, findings: &[Finding]) -> String {
    let findings =
        findings.iter().map(|finding| format!("{}\n  {}\n  {}", finding.fault, finding.problem, finding.advice));
    first.into_iter().chain(findings).collect::<Vec<_>>().join("\n\n")
}

fn index_text(index: &JsonIndex) -> String {
    let (unique, fields) = (if index.unique { "unique " } else { "" }, index.fields.join(", "));
    if fields == index.name { format!("{unique}{fields}") } else { format!("{unique}{} ({fields})", index.name) }
}
