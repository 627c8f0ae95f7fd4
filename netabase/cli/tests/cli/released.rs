//! The flags, JSON fields and exit codes of all releases. Scripts use them: add to these lists, but never remove an entry.

#[allow(dead_code, reason = "only the exit codes are tested")]
#[path = "../../src/failure.rs"]
mod failure;

use std::collections::BTreeSet;

use netabase::tools::Fault;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};

use self::failure::Failure;
use super::*;

const FLAGS_OF_ALL_COMMANDS: &str =
    "--invite --dir --json --stale --timeout --help --peer NETABASE_INVITE NETABASE_PEERS";

/// Each command with its own flags and environment variables.
const FLAGS: [(&str, &str); 22] = [
    ("status", ""),
    ("members", ""),
    ("get", ""),
    ("query", "--index --equals --starts-with --from --below --reverse --limit"),
    ("count", "--index --equals --starts-with --from --below"),
    ("explain", "--index --equals --starts-with --from --below --reverse --limit"),
    ("watch", "--index --equals --starts-with --from --below --current --after"),
    ("history", "--limit"),
    ("put", ""),
    ("rm", ""),
    ("export", ""),
    ("import", "--type"),
    ("verify", ""),
    ("backup", ""),
    ("invite", "--shared"),
    ("revoke", ""),
    ("remove", ""),
    ("serve", "--listen --edit --allow-host --token NETABASE_CONSOLE_TOKEN"),
    ("doctor", ""),
    ("restore", ""),
    ("completions", ""),
    ("keys", ""),
];

/// Calls, in the order in which the test runs them, and the fields that they print with `--json`. See [`add_fields`].
const OUTPUT: [(&str, &str); 22] = [
    (
        "status",
        ".cluster:string .leader:string .round:number .findings:array .members[].peer_id:string \
         .members[].role:string .members[].addresses[]:string .members[].state.applied_round:number \
         .members[].state.lag:number .members[].state.store_bytes:number .members[].state.log_bytes:number \
         .members[].state.free_bytes:number .types[].name:string .types[].version:number .types[].eventual:boolean \
         .types[].fields[]:string .types[].key[]:string .types[].indexes[].name:string \
         .types[].indexes[].fields[]:string .types[].indexes[].unique:boolean",
    ),
    (
        "members",
        ".peer_id:string .role:string .addresses[]:string .state:null .state.applied_round:number .state.lag:number \
         .state.store_bytes:number .state.log_bytes:number .state.free_bytes:number",
    ),
    ("get account 0", ".id:number .city:string"),
    ("query account", ".id:number .city:string"),
    ("count account", ":number"),
    (
        "explain account --index city --limit 1",
        ".record:string .index:string .range:string .reverse:boolean .limit:number .rows:number .lookups:number",
    ),
    ("watch account --current", ".key:number .record.id:number .previous:null .cursor:string"),
    (r#"put account {"id":0,"email":"","city":"","balance":0}"#, ".round:number .existed:boolean"),
    ("rm account 0", ".round:number"),
    ("history account 0", ".round:number .key:number .record:null .record.id:number .previous.id:number"),
    ("export account", ".type:string .version:number .record.id:number .end:boolean"),
    ("import $ROOT/export", ".records:number"),
    (
        "doctor",
        ".findings[].fault:string .findings[].member:string .findings[].problem:string .findings[].advice:string",
    ),
    ("remove $STOPPED", ".removed:string"),
    ("verify", ".nodes:number .findings:array .records:number .content_hash:string"),
    ("backup $ROOT/backup", ".round:number .bytes:number"),
    ("restore $ROOT/backup $ROOT/restored", ".dir:string"),
    ("watch account --current --dir $ROOT/restored --stale", ".key:number .version:number .record.id:number"),
    ("invite reader", ".invite:string .role:string .expires:string"),
    ("revoke $READER", ".revoked:boolean"),
    ("serve --listen 127.0.0.1:0", ".url:string"),
    ("keys $ROOT/keys a=/dns4/a.example/tcp/4001", ".founders[]:string"),
];

const EXPORT: &str = r#"{"type":"account","version":1,"record":{"id":5,"email":"5","city":"","balance":0}}
{"end":true}"#;

#[tokio::test]
async fn all_released_flags_exist() -> Result {
    assert!(Cli::default().text("--version").await?.starts_with("netabase "));
    for (command, flags) in FLAGS {
        let help = Cli::default().text(&format!("{command} --help")).await?;
        // Other lines may mention a flag that no longer exists.
        let flag_lines = help.lines().filter(|line| line.trim_start().starts_with('-') || line.contains("[env: "));
        let words: BTreeSet<&str> = flag_lines.flat_map(|line| line.split([' ', ']'])).collect();
        for flag in flags.split_whitespace().chain(FLAGS_OF_ALL_COMMANDS.split(' ')) {
            assert!(words.contains(flag), "`{command}` has no `{flag}`: {help}");
        }
    }
    Ok(())
}

/// Adds the path and the type of a value and of everything in it, such as `.members[].role:string`.
fn add_fields(path: &str, value: &Value, fields: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(elements) => {
            elements.iter().for_each(|element| add_fields(&format!("{path}[]"), element, fields));
            "array"
        }
        Value::Object(members) => {
            members.iter().for_each(|(name, member)| add_fields(&format!("{path}.{name}"), member, fields));
            "object"
        }
    };
    fields.insert(format!("{path}:{kind}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn all_released_json_fields_exist() -> Result {
    let cluster = Cluster::start(1, 2).await?;
    let db = &cluster.nodes[0];
    // A stopped learner gives `doctor` a finding, and `remove` a member.
    let learner = start::<Bank>(&cluster.path(1)).join(db.invite(Role::Learner).await?).await?;
    let (stopped, reader) = (learner.peer_id().to_string(), db.invite(Role::Reader).await?.to_string());
    learner.shutdown().await?;
    std::fs::write(cluster.path("export"), EXPORT)?;
    let root = cluster.root.path().display().to_string();

    for (call, released) in OUTPUT {
        let arguments = call.replace("$ROOT", &root).replace("$STOPPED", &stopped).replace("$READER", &reader);
        let mut command = cluster.cli.command(&format!("{arguments} --json"));
        // The test kills the process, which may leave temporary files.
        let mut process = command.env("TMPDIR", &root).stderr(Stdio::inherit()).spawn()?;
        let mut lines = BufReader::new(process.stdout.take().ok_or("no output")?).lines();
        let mut fields = BTreeSet::new();
        // `watch` and `serve` do not end by themselves.
        while let Some(missing) = released.split(' ').find(|field| !fields.contains(*field)) {
            let Ok(Ok(Some(line))) = tokio::time::timeout(DEADLINE, lines.next_line()).await else {
                panic!("`{call}` prints no `{missing}`, only {fields:?}");
            };
            add_fields("", &serde_json::from_str(&line)?, &mut fields);
        }
    }

    let error: Value = serde_json::from_str(&cluster.cli.run("get account 0 --json", "").await?.errors)?;
    assert!(error["error"].is_string() && error["code"] == 3, "{error}");
    Ok(())
}

#[test]
fn all_released_faults_keep_their_names() {
    for (fault, name) in [
        (Fault::NoQuorum, "no-quorum"),
        (Fault::DamagedFile, "damaged-file"),
        (Fault::QuarantinedNode, "quarantined-node"),
        (Fault::RecordsDiffer, "records-differ"),
        (Fault::FullDisk, "full-disk"),
        (Fault::MissingMember, "missing-member"),
        (Fault::UnreachableAddress, "unreachable-address"),
        (Fault::ExpiredInvite, "expired-invite"),
        (Fault::OtherCluster, "other-cluster"),
        (Fault::RemovedNode, "removed-node"),
        (Fault::OtherSchema, "other-schema"),
        (Fault::OldCopy, "old-copy"),
        (Fault::LostVote, "lost-vote"),
        (Fault::WrongClock, "wrong-clock"),
        (Fault::UnappliedLog, "unapplied-log"),
    ] {
        assert_eq!(json!(fault), name);
    }
}

/// The other modules cause most of these failures for real. No call causes 5 reliably.
#[test]
fn all_released_exit_codes_keep_their_meaning() {
    for (failure, code) in [
        (Failure::Database(Error::ShutDown), 1),
        (Failure::Usage(String::new()), 2),
        (Failure::NotFound { record_type: String::new(), key: Value::Null }, 3),
        (Failure::Database(Error::NoQuorum), 4),
        (Failure::Database(Error::Timeout), 5),
        (Failure::Database(Error::ConnectionLost), 5),
        (Failure::Faults(1), 6),
        (Failure::Interrupted, 130),
    ] {
        assert_eq!(failure.exit_code(), code, "{failure:?}");
    }
}
