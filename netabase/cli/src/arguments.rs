//! The commands and their common options. The comments in this module are the text of `--help`.

mod import;
mod records;
mod serve;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use netabase::{Cursor, Role};

pub(crate) use self::import::{DateOrder, DecimalMark, Import, Spellings};
pub(crate) use self::records::{Order, RecordName, Selection, Undo};
pub(crate) use self::serve::Serve;

const AFTER_HELP: &str = "\
Examples:
  netabase --dir netabase-data query account
  export NETABASE_INVITE=…        from db.shared_invite(Role::Admin, duration)
  netabase query account --index city --equals Paris
  netabase serve

Exit codes:
  0  success                  3  no such record
  1  another error            4  the cluster is unavailable
  2  wrong arguments or data  5  a write may have happened
                              6  doctor or verify found a fault";

/// Look at the records of a Netabase cluster, manage it, and find its faults
#[derive(Parser)]
#[command(name = "netabase", version, after_help = AFTER_HELP)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
    #[command(flatten)]
    pub(crate) options: Options,
}

#[derive(Args)]
#[command(next_help_heading = "Options of all commands")]
pub(crate) struct Options {
    /// A shared invite of the cluster, or a file that contains one. The members are then remembered in FILE.members
    #[arg(long, global = true, env = "NETABASE_INVITE", hide_env_values = true)]
    pub(crate) invite: Option<String>,
    /// Remember the members in this file, for an invite that is not in a writable directory
    #[arg(long, global = true, env = "NETABASE_MEMBERS_FILE", hide_env_values = true, value_name = "FILE")]
    pub(crate) members_file: Option<PathBuf>,
    /// Also try this member, if those in the invite are down: /dns4/HOST/tcp/PORT/p2p/ID. Separate several by commas
    #[arg(
        long = "peer",
        global = true,
        env = "NETABASE_PEERS",
        hide_env_values = true,
        value_name = "ADDRESS",
        value_delimiter = ','
    )]
    pub(crate) peers: Vec<String>,
    /// Read the directory of a stopped node, or the file of a closed `Store`, instead of a cluster
    #[arg(long, global = true)]
    pub(crate) dir: Option<PathBuf>,
    /// The file with the key of an encrypted directory or `Store`
    #[arg(long, global = true, env = "NETABASE_ENCRYPTION_KEY_FILE", hide_env_values = true, value_name = "FILE")]
    pub(crate) encryption_key_file: Option<PathBuf>,
    /// Also accept files with this earlier key
    #[arg(long, global = true, requires = "encryption_key_file", value_name = "FILE")]
    pub(crate) previous_key_file: Option<PathBuf>,
    /// Print JSON, one value per line
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Print UUIDs and network addresses as their usual text instead of their bytes, also in the HTTP API
    #[arg(long, global = true)]
    pub(crate) readable: bool,
    /// Read even if the latest writes may be missing: without a quorum, or after a crash
    #[arg(long, global = true)]
    pub(crate) stale: bool,
    /// How long to wait for the cluster
    #[arg(long, global = true, default_value = "10s", value_parser = duration)]
    pub(crate) timeout: Duration,
}

fn duration(text: &str) -> Result<Duration, humantime::DurationError> {
    // A much longer one could overflow a deadline or a date.
    humantime::parse_duration(text).map(|duration| duration.min(Duration::from_secs(100 * 365 * 86_400)))
}

/// Whether a file name stands for standard input or output.
pub(crate) fn is_standard_stream(path: &Path) -> bool {
    path.as_os_str() == "-"
}

#[derive(Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Inspect(Box<Inspect>),
    /// Say what is wrong with a cluster, a directory or both, and what to do
    Doctor,
    /// Create a new data directory from a backup or a `Store`
    ///
    /// From the folder or the bucket of scheduled backups, it restores the newest complete state. If a part is missing or
    /// damaged, it restores the last state before that, and prints a warning. A bucket takes its settings from
    /// AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.
    ///
    /// With `--encryption-key-file`, the new directory is encrypted.
    Restore(Restoring),
    /// List the times to which scheduled backups can be restored
    Backups {
        /// Their folder, or s3://BUCKET/PREFIX
        place: PathBuf,
    },
    /// Encrypt a stopped directory, a closed `Store` or an identity, with `--encryption-key-file`
    ///
    /// The disk needs room for a copy of the files. After an interruption, run the command again. To change the key of
    /// encrypted files, add `--previous-key-file`.
    Encrypt {
        /// The directory or the file
        path: PathBuf,
    },
    /// Decrypt a stopped directory, a closed `Store` or an identity, with `--encryption-key-file`
    Decrypt {
        /// The directory or the file
        path: PathBuf,
    },
    /// Create a key for each founder of a new cluster, and print the list of founders
    Keys {
        /// The directory for the files NAME.key. Existing keys are used, and never overwritten
        key_dir: PathBuf,
        /// Each node, with the address at which the others reach it: node-0=/dns4/node-0.example/tcp/4001
        #[arg(required = true, value_name = "NAME=ADDRESS")]
        founders: Vec<String>,
    },
    /// Print the completion script for a shell
    Completions {
        /// The shell that runs the script
        shell: clap_complete::Shell,
    },
}

#[derive(Args)]
pub(crate) struct Restoring {
    /// The folder or s3://BUCKET/PREFIX of scheduled backups, a file of a backup, a closed `Store`, or - for standard input
    pub(crate) backup: PathBuf,
    /// A directory that is empty or does not exist
    pub(crate) new_dir: PathBuf,
    /// Restore the last state before this time, such as 2026-03-01T14:30:00Z or "2026-03-01 15:30:00+01:00"
    #[arg(long, value_name = "TIME", value_parser = crate::backups::instant)]
    pub(crate) before: Option<std::time::SystemTime>,
    /// Use only this series, as `netabase backups` lists it
    #[arg(long, value_name = "ID")]
    pub(crate) series: Option<String>,
    /// Continue generated keys and sequences without a gap: if nothing was written after this backup, or if you only export it
    #[arg(long)]
    pub(crate) continue_numbers: bool,
    /// The key of the node that will run there, from `netabase keys` [default: a new key in the directory]
    #[arg(long, value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,
    /// The file of `age-keygen` that decrypts the backup
    #[arg(long, value_name = "FILE")]
    pub(crate) backup_identity_file: Option<PathBuf>,
}

// The commands that open a cluster or a directory.
#[derive(Subcommand)]
pub(crate) enum Inspect {
    /// Show the state of the cluster, and its record types
    Status,
    /// Print the record types of a cluster or a directory, or Rust structs for the tables of a SQLite file
    Schema {
        /// A SQLite file [default: the cluster or the directory]
        file: Option<PathBuf>,
    },
    /// List the nodes with their roles, lag and disks
    Members,
    /// Print one record
    Get(RecordName),
    /// List records by key or by index
    Query {
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        order: Order,
        /// Print the result again whenever it changes
        #[arg(long)]
        live: bool,
    },
    /// Count records
    Count {
        #[command(flatten)]
        selection: Selection,
        /// Count for each value of this many first fields of the index, or of the key
        #[arg(long, value_name = "FIELDS")]
        by: Option<usize>,
    },
    /// Show which rows a query reads
    Explain {
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        order: Order,
    },
    /// Print changes as they happen
    Watch {
        #[command(flatten)]
        selection: Selection,
        /// Begin with the current records
        #[arg(long, conflicts_with = "after")]
        current: bool,
        /// Continue after the change with this cursor, which --json prints
        #[arg(long, value_name = "CURSOR")]
        after: Option<Cursor>,
    },
    /// Show the last writes to a record or to a record type, the newest first
    History {
        /// The record type, as `status` prints it
        #[arg(value_name = "TYPE")]
        record_type: String,
        /// The key of one record [default: all records of the type]
        key: Option<String>,
        /// The maximum number of writes
        #[arg(long, default_value_t = 20)]
        limit: usize,
    },
    /// Store a record
    ///
    /// It takes the JSON that `get` prints, or what `serde_json` writes, and names a field that it cannot store exactly. A float
    /// field takes the nearest float.
    ///
    /// It replaces the whole record, so it resets a field that was added after your script was written. `patch` keeps that.
    Put {
        /// The record type, as `status` prints it
        #[arg(value_name = "TYPE")]
        record_type: String,
        /// The record as JSON [default: standard input]
        record: Option<String>,
    },
    /// Change some fields of a record, and keep the others
    ///
    /// It takes a JSON merge patch (RFC 7396), such as {"city": "Oslo"}: objects merge, `null` resets a field, and any other
    /// value replaces the stored one.
    Patch {
        #[command(flatten)]
        name: RecordName,
        /// The fields as JSON [default: standard input]
        patch: Option<String>,
    },
    /// Give an eventually consistent record the key that a patch sets, such as {"board": 2}
    Move {
        #[command(flatten)]
        name: RecordName,
        /// The fields as JSON [default: standard input]
        patch: Option<String>,
    },
    /// List the removed records with merged fields that can still be restored, or restore one
    Trash {
        /// The record type, as `status` prints it
        #[arg(value_name = "TYPE")]
        record_type: String,
        /// Restore the record with this key
        #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
        restore: Option<String>,
    },
    /// Store a record under a generated key, and print it
    Create {
        /// The record type, as `status` prints it
        #[arg(value_name = "TYPE")]
        record_type: String,
        /// The record as JSON, without its key [default: standard input]
        record: Option<String>,
    },
    /// Remove a record
    Rm(RecordName),
    /// Remove the records that a query selects
    RmAll {
        #[command(flatten)]
        selection: Selection,
        /// Remove them. Without this, the command only counts them
        #[arg(long)]
        yes: bool,
    },
    /// List removals, or undo one with its cascades and cleared references
    ///
    /// The history does not say which call has made a change. So the command undoes every removal of that type in those
    /// rounds, or with `--key` that of one record. A large removal takes many rounds, and begins with its cascade. The
    /// plan names wider rounds if there are more such removals nearby, and `netabase history` shows each single one.
    /// Undo several removals from the newest to the oldest.
    ///
    /// Records that were written since stay as they are. If records are refused, for example because a unique value is
    /// taken, the command restores the others, and exits with 2. Run it again after you have removed the causes, or
    /// after an interruption. The node continues if you only end the command. The rustdoc of `Removals::undo` has the
    /// remedy for each kind of record.
    ///
    /// The command changes nothing if the history may lack a part of the removal. Then use a backup, or add `--partial`
    /// for what is left.
    ///
    /// Each node has its own rounds for eventually consistent records, so add the `--node` that the list prints. For
    /// these records, a restore wins over an earlier write that this node has not received yet.
    Undo(Undo),
    /// Print all records, one line of JSON each
    ///
    /// The command reads page by page, so it is no copy of one moment while others write. Use `backup` for that.
    ///
    /// From a damaged directory, it reads each record type from both ends, up to a page that cannot be decoded and
    /// without the record next to that. It cannot start if the page with the schema is damaged. It also compares the
    /// checksum. With damage, it names the file and exits with 1, and an import reports that the export ends
    /// early. With `--csv`, it prints nothing. `get`, `query` and `count` do not detect a changed value.
    ///
    /// With a damaged or missing `eventual.journal`, it prints the eventually consistent records as they were before
    /// the first lost write, and then fails in the same way. Up to 4 MiB of writes and removals are missing.
    Export {
        /// Only these record types
        types: Vec<String>,
        /// Print one record type as CSV, for a spreadsheet
        ///
        /// The export fails at a record in an older version.
        ///
        /// A spreadsheet calculates a text that begins with =, +, - or @. So the export puts an apostrophe before it,
        /// which the import removes, and says how many it has added. Negative numbers that are text in JSON, such as
        /// decimals, get it too. A single apostrophe is the empty text in an `Option`.
        #[arg(long, conflicts_with = "json")]
        csv: bool,
        /// Leave texts such as +49 and =A1 as they are, for another database. A missing value is an empty cell without quotes
        ///
        /// The empty text is then "".
        #[arg(long, requires = "csv")]
        no_apostrophes: bool,
    },
    /// Store the records of a file: an export, JSON, CSV, TSV or SQLite
    ///
    /// JSON: one record per line, indented records, or an array, with // or # comments between them.
    ///
    /// CSV and TSV: commas, semicolons, tabs or |, and a header in the first 50 lines. Comments, units and totals are skipped
    /// with a notice.
    ///
    /// A table needs a struct with field names and without `flatten`. Columns, their variants and the members of JSON match in
    /// any case and with any spaces, `_` or `-`: `Due Date` is `due_date`. Spaces around a cell count only inside its quotes. A
    /// list, a map or a nested struct is JSON in its cell. A row needs as many cells as the header, or as most of the first 100
    /// rows.
    ///
    /// Exports: the import fails if the export ends early. It refuses a record in another version than the cluster writes, and
    /// a field with `merge` above 4 MiB. Use `backup` for such records.
    ///
    /// Missing values: a missing field gets its `#[serde(default)]`, or `None`. An empty cell is `None` in an `Option`, the
    /// empty text in a `String`, and otherwise a missing field, as `\D` always is. Text is not normalised. For numbers,
    /// booleans and dates, `null`, `NA`, `n/a` and `\N` are also `None`.
    ///
    /// Numbers: also `"12"`, `12.0`, `1.2E+3`, `1,234.5`, `1.234,5`, `1 234`, `12,5`, and the negative `(12)` and `12-`. That
    /// holds for integers, floats, and the decimals of `rust_decimal` and `bigdecimal`. `$12` and integers that may be rounded,
    /// such as `1.2E+11`, are refused.
    ///
    /// Booleans: also yes, no, y, n, t, f, on, off, 1 and 0.
    ///
    /// Dates: also `2026/03/25`, `20260325`, `25.03.2026`, `25/03/2026`, `3/25/2026`, `25 Mar 2026` and `March 25, 2026`. They
    /// work for `SystemTime` and types stored as ISO 8601 text, as in `chrono` and `jiff`. Years need four digits. Serial dates
    /// are refused.
    ///
    /// Times after a date: `10:00`, `10:00:00.5` or `2:30 PM`, then Z, UTC or an offset. A date without a time is at midnight.
    ///
    /// Ambiguous values: the import refuses `03/04/2026`, an instant without a zone, and `1,234` as a float in a file
    /// with commas. The message names the option that decides.
    ///
    /// References: a record may refer to a later record of the same type, and in an export to one of any type. It then
    /// waits in a temporary file until the end of the input, with its key in memory. A long chain of references in
    /// random order is slow. Records that refer to each other in a cycle are refused, except from SQLite. Move them
    /// with `backup`.
    ///
    /// Refused rows: the import stops with exit code 2. It has stored the earlier rows. If a unique index or a reference
    /// refuses the row, later rows may be stored, too.
    ///
    /// Output: the import says how many records it has stored, also when it fails. After three rows with the same cause, it
    /// only prints their number. With `--json`, it lists each row, and prints the numbers `records`, `replaced`, `refused` and
    /// `unknown`. The last one counts writes that may have happened. `--keep-existing` adds `kept`.
    Import(Import),
    /// Check the store of every node, and print a hash of all records
    ///
    /// The hash covers all record types. It can differ between two clusters for records with a `HashSet` or a `HashMap`, whose
    /// order is random.
    Verify,
    /// List the stored records that the `check` of their type refuses
    ///
    /// It needs a running node, whose program has the checks. It exits with 6 if it finds such a record.
    CheckRecords {
        /// Only these record types
        types: Vec<String>,
    },
    /// Show what the new program of the nodes adds, converts and erases, and check that every record fits it
    CheckUpgrade,
    /// End the trial of a new program. The old one cannot return after that
    FinishUpgrade,
    /// Erase removed and replaced values from the files of every node. This cannot be undone
    ForgetHistory,
    /// Write a backup to a new file on this machine, or to a pipe
    ///
    /// An uploader also stores a stream that ends early, so check the exit code. A member ends a backup if its reader
    /// stalls for 30 s.
    ///
    /// With `--dir`, the backup has each acknowledged write that the files of the stopped node contain, or it fails in
    /// one of two ways.
    ///
    /// If writes are only in the log, as after a crash, start the node, and back it up while it runs. If it cannot
    /// start, call `Inspector::open_as::<Shop>(dir).await?.backup(file, |_| ()).await?` in a program with its schema,
    /// here `Shop`, and the cargo feature `tools`. That applies the log in memory, and also works with
    /// `StoreKind::Memory`.
    ///
    /// A backup may lack acknowledged writes if the log has a gap, if a file is damaged, missing or old, or if the node
    /// is quarantined. Then back up another node, or put the right files back. Otherwise save the rest with `--stale`
    /// or `Inspector::allow_incomplete_backup`.
    ///
    /// Applying the log needs your record types, which the command line lacks. So `--stale` leaves out all writes that
    /// only the log has.
    Backup {
        /// A file that does not exist, or - for standard output
        file: PathBuf,
        /// Encrypt the backup for this public key of age. Repeat it for several
        #[arg(long = "recipient", value_name = "AGE1")]
        recipients: Vec<String>,
        /// Write a plain backup, although the files of the node are encrypted
        #[arg(long, conflicts_with = "recipients")]
        plain: bool,
    },
    /// Create an invite for one new node or client, valid for an hour
    Invite {
        /// voter, learner, client, reader or admin
        role: Role,
        /// Let any number of clients or tools use it for this time, such as 30days
        #[arg(long, value_name = "DURATION", value_parser = duration)]
        shared: Option<Duration>,
    },
    /// Revoke an invite
    Revoke {
        /// The invite, or a file that contains it
        #[arg(value_name = "INVITE")]
        revoked: String,
    },
    /// Remove a node or a client from the cluster
    Remove {
        /// Its id. For a node, the last six characters are enough
        member: String,
    },
    /// Make a voter the leader
    MoveLeader {
        /// Its id. The last six characters are enough
        voter: String,
    },
    /// Serve the console for a browser, and the HTTP API
    Serve(Serve),
}
