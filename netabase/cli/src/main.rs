//! The command line `netabase`. It parses arguments and prints results; `netabase::tools` does the work.

mod arguments;
mod backups;
mod cell;
mod check_records;
mod cluster;
mod export;
mod export_line;
mod failure;
mod import;
mod invite;
mod keys;
mod output;
mod record_types;
mod records;
mod selection;
mod serve;
mod session;
mod sqlite;
mod undo;
mod upgrade;
mod utc_offset;

use std::io::ErrorKind;
use std::process::ExitCode;

use clap::{CommandFactory, Parser};
use netabase::tools;
use serde_json::json;

use crate::arguments::{Arguments, Command, Inspect, Options, is_standard_stream};
use crate::export::Format;
use crate::failure::{Failure, Result};
use crate::invite::read_invite;
use crate::session::Session;

#[tokio::main]
async fn main() -> ExitCode {
    let Arguments { command, options } = Arguments::parse();
    if options.dir.is_some() && std::env::var_os("RUST_BACKTRACE").is_none() {
        hide_engine_panics();
    }
    match run(command, &options).await {
        Ok(()) => ExitCode::SUCCESS,
        // The reader has all that it needs, as in `netabase export | head`.
        Err(Failure::Output(error)) if error.kind() == ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(failure) => {
            match &failure {
                // The command has printed them.
                Failure::Faults(_) => {}
                _ if options.json => {
                    let mut error =
                        if let Failure::Import { counts, .. } = &failure { counts.clone() } else { json!({}) };
                    (error["error"], error["code"]) = (failure.to_string().into(), failure.exit_code().into());
                    output::note(&error.to_string());
                }
                _ => output::note(&format!("error: {failure}")),
            }
            failure.exit_code().into()
        }
    }
}

/// The engines panic on some damaged files. The library catches that and returns an error, but Rust would print the panic first.
fn hide_engine_panics() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let file = panic.location().map_or("", std::panic::Location::file);
        let is_engine =
            |folder: &str| ["redb-", "sled-", "fjall-", "lsm-tree-"].iter().any(|name| folder.starts_with(name));
        if !file.split(['/', '\\']).any(is_engine) {
            print(panic);
        }
    }));
}

/// Resolves at Ctrl-C, and at the signal of `timeout` and systemd.
async fn interrupted() -> std::io::Result<()> {
    #[cfg(unix)]
    {
        let mut terminated = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        tokio::select! {
            result = tokio::signal::ctrl_c() => result,
            _ = terminated.recv() => Ok(()),
        }
    }
    #[cfg(not(unix))]
    tokio::signal::ctrl_c().await
}

async fn run(command: Command, options: &Options) -> Result {
    match command {
        Command::Inspect(command) => {
            if let Inspect::Schema { file: Some(file) } = &*command {
                let program = sqlite::program(file)?;
                return options.print(&json!({"program": program}), || program);
            }

            let inspector = session::open(options).await?.ok_or_else(no_source)?;
            // An interrupt must not leave a partial backup or the copy of a store behind. Both are removed when they are dropped.
            let has_temporary_files =
                options.dir.is_some() || matches!(&*command, Inspect::Backup { file, .. } if !is_standard_stream(file));
            let session = Session { inspector: &inspector, options };
            let result = tokio::select! {
                result = session.run(*command) => result,
                Ok(()) = interrupted(), if has_temporary_files => Err(Failure::Interrupted),
            };
            inspector.disconnect().await;
            result
        }
        Command::Doctor if options.invite.is_none() && options.dir.is_none() => Err(no_source()),
        Command::Doctor => cluster::doctor(options).await,
        Command::Restore(arguments) => backups::restore(arguments, options).await,
        Command::Backups { place } => backups::list(&place, options).await,
        Command::Encrypt { path } => keys::encrypt(&path, options),
        Command::Decrypt { path } => keys::decrypt(&path, options),
        Command::Keys { .. } if options.encryption_key_file.is_some() => Err(Failure::Usage(
            "`keys` writes plain files: run it without an encryption key, and then `netabase encrypt` on each file"
                .into(),
        )),
        Command::Keys { key_dir, founders } => {
            let usage = || {
                Failure::Usage(
                    "write each founder as NAME=ADDRESS, such as node-0=/dns4/node-0.example/tcp/4001".into(),
                )
            };
            let founders: Option<Vec<_>> = founders.iter().map(|founder| founder.split_once('=')).collect();
            let founders = tools::create_founders(key_dir, &founders.ok_or_else(usage)?)?;
            options.print(&json!({"founders": founders}), || founders.join(","))
        }
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Arguments::command(), "netabase", &mut script);
            output::write(&script)
        }
    }
}

impl Session<'_> {
    async fn run(&self, command: Inspect) -> Result {
        match command {
            Inspect::Status => self.status().await,
            Inspect::Schema { .. } => self.record_types().await,
            Inspect::Members => self.members().await,
            Inspect::Get(name) => self.get(name).await,
            Inspect::Query { selection, order, live: false } => self.query(&selection, &order).await,
            Inspect::Query { selection, order, live: true } => self.live(&selection, &order).await,
            Inspect::Count { selection, by } => self.count(&selection, by).await,
            Inspect::Explain { selection, order } => self.explain(&selection, &order).await,
            Inspect::Watch { selection, current, after } => self.watch(&selection, current, after).await,
            Inspect::History { record_type, key, limit } => self.history(&record_type, key, limit).await,
            Inspect::Put { record_type, record } => self.put(&record_type, record).await,
            Inspect::Patch { name, patch } => self.patch(name, patch).await,
            Inspect::Move { name, patch } => self.move_record(name, patch).await,
            Inspect::Trash { record_type, restore: None } => self.trash(&record_type).await,
            Inspect::Trash { record_type, restore: Some(key) } => self.restore_from_trash(&record_type, &key).await,
            Inspect::Create { record_type, record } => self.create(&record_type, record).await,
            Inspect::Rm(name) => self.remove_record(name).await,
            Inspect::RmAll { selection, yes } => self.remove_records(&selection, yes).await,
            Inspect::Undo(undo) => self.undo(undo).await,
            Inspect::Export { types, csv: false, .. } => self.export(types, Format::Json).await,
            Inspect::Export { types, no_apostrophes, .. } => {
                self.export(types, Format::Csv { has_marks: !no_apostrophes }).await
            }
            Inspect::Import(import) => self.import(&import).await,
            Inspect::CheckRecords { types } => self.check_records(types).await,
            Inspect::CheckUpgrade => self.check_upgrade().await,
            Inspect::FinishUpgrade => {
                self.inspector.finish_upgrade().await?;
                self.options.print(&json!({"finished": true}), || "The new schema is in use.".into())
            }
            Inspect::ForgetHistory => {
                self.inspector.forget_history().await?;
                self.options.print(&json!({"forgotten": true}), || "Every node has forgotten the history.".into())
            }
            Inspect::Verify => self.verify().await,
            Inspect::Backup { file, recipients, plain } => {
                self.backup(&file, keys::backup_encryption(&recipients, plain)?).await
            }
            Inspect::Invite { role, shared } => {
                let invite = self.inspector.invite(role, shared).await?;
                let expires = humantime::format_rfc3339_seconds(invite.expires_at()).to_string();
                self.options.print(&json!({"invite": invite, "role": role, "expires": expires}), || invite.to_string())
            }
            Inspect::Revoke { revoked } => {
                self.inspector.revoke(&read_invite(&revoked)?).await?;
                self.options.print(&json!({"revoked": true}), || "Revoked.".into())
            }
            Inspect::Remove { member } => self.remove_member(&member).await,
            Inspect::MoveLeader { voter } => self.move_leader(&voter).await,
            Inspect::Serve(serve) => self.serve(serve).await,
        }
    }
}

fn no_source() -> Failure {
    Failure::Usage("name a stopped node with `--dir DIRECTORY`, or a cluster with `--invite` or NETABASE_INVITE; your program creates the invite with `db.shared_invite(Role::Admin, duration)`".into())
}
