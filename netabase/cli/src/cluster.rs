//! The commands about the cluster as a whole.

use std::io::{self, IsTerminal};
use std::path::Path;

use indicatif::{HumanBytes, HumanCount, HumanDuration};
use netabase::encryption::BackupEncryption;
use netabase::tools::{self, Finding, MemberOverview, Overview};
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
            let tables = [cluster, types].into_iter().chain(round_trips(&overview)).chain(backups(&overview.members));
            paragraphs(tables, &overview.findings)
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

    /// Accepts the end of the id of a node, too.
    pub(crate) async fn find_member(&self, id: &str) -> Result<PeerId> {
        let nodes = self.inspector.overview().await?.members.into_iter().map(|member| member.peer_id);
        let found: Vec<_> = nodes.filter(|node| id.len() >= SHORT_ID_CHARS && node.to_string().ends_with(id)).collect();
        match found[..] {
            [node] => Ok(node),
            _ => id.parse().map_err(|_| {
                Failure::Usage(format!("`{id}` does not identify a member: `netabase members` lists the nodes"))
            }),
        }
    }

    pub(crate) async fn move_leader(&self, id: &str) -> Result {
        let leader = self.find_member(id).await?;
        self.inspector.move_leader(leader).await?;
        self.options.print(&json!({"leader": leader}), || format!("{leader} is the leader."))
    }

    pub(crate) async fn remove_member(&self, id: &str) -> Result {
        let member = self.find_member(id).await?;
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

    pub(crate) async fn backup(&self, file: &Path, encryption: Option<BackupEncryption>) -> Result {
        if is_standard_stream(file) && io::stdout().is_terminal() {
            return Err(Failure::Usage("a backup is binary: pipe it into another program, or name a file".into()));
        }
        // The backup of a directory has its own check.
        if self.options.dir.is_none() {
            self.catch_up().await?;
        }
        let progress =
            progress(if self.options.dir.is_some() { "backing up" } else { "backing up: {bytes}, {bytes_per_sec}" });
        let inspector = match encryption {
            Some(encryption) => self.inspector.clone().backup_encryption(encryption),
            None => self.inspector.clone(),
        };
        if is_standard_stream(file) {
            let (backup, _) = inspector.backup_to(io::stdout(), |bytes| progress.set_position(bytes)).await?;
            drop(progress);
            let text = format!("Wrote round {}: {}.", backup.round, HumanBytes(backup.bytes));
            note(&if self.options.json { json!(backup).to_string() } else { text });
            return Ok(());
        }
        let backup = inspector.backup(file, |bytes| progress.set_position(bytes)).await?;
        drop(progress);
        self.options.print(&backup, || {
            format!("Wrote round {} to {}: {}.", backup.round, file.display(), HumanBytes(backup.bytes))
        })
    }
}

pub(crate) async fn doctor(options: &Options) -> Result {
    let invite = options.invite.as_deref().map(|invite| cluster_invite(invite, options)).transpose()?;
    let progress = progress("examining");
    let examination = match (options.dir.as_deref(), options.encryption_key()?) {
        (Some(dir), Some(key)) => tools::examine_encrypted(invite.as_ref(), dir, key, options.timeout).await?,
        (dir, _) => tools::examine(invite.as_ref(), dir, options.timeout).await?,
    };
    drop(progress);

    let findings = &examination.findings;
    let summary = findings.is_empty().then(|| "No fault found.".to_owned());
    let first = summary.into_iter().chain(connections(&examination.members)).chain(backups(&examination.members));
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

/// Returns a table with a row and a column for each node. `None` if no round trip is measured.
fn round_trips(Overview { members, .. }: &Overview) -> Option<String> {
    let ids: Vec<_> = members.iter().map(|member| short_id(member.peer_id)).collect();
    let head: Vec<_> = ["ROUND TRIP"].into_iter().chain(ids.iter().map(String::as_str)).collect();
    let rows = members.iter().map(|from| {
        let times = members.iter().map(|to| from.round_trips.get(&to.peer_id));
        let cells = times.map(|time| time.map_or("-".into(), |time| format!("{:.1} ms", time.as_secs_f64() * 1e3)));
        [short_id(from.peer_id)].into_iter().chain(cells).collect()
    });
    members.iter().any(|member| !member.round_trips.is_empty()).then(|| table(&head, rows))
}

/// Returns a table of the last scheduled backups. `None` if no node has a schedule.
fn backups(members: &[MemberOverview]) -> Option<String> {
    let mut rows = Vec::new();
    for member in members {
        let Some(backups) = &member.backups else { continue };
        let mut age = backups.age.map_or("none".into(), |age| format!("{} ago", HumanDuration(age)));
        match backups.continuous.map(|continuous| continuous.lag) {
            Some(lag) if lag.is_zero() => age += "\n(and all later writes)",
            Some(lag) => age += &format!("\n(and all later writes but the last {})", HumanDuration(lag)),
            None => {}
        }
        let mut file = backups.last.as_ref().map(|file| file.display().to_string()).unwrap_or_default();
        if backups.is_on_data_disk {
            file += "\n(on the disk of the node)";
        }
        rows.push(vec![short_id(member.peer_id), age, file]);
    }
    (!rows.is_empty()).then(|| table(&["NODE", "LAST BACKUP", "FILE"], rows))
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
