//! The arguments. The comments in this file are the text of `--help`.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use encoding_rs::Encoding;
use netabase::{Cursor, Role};

use crate::utc_offset::parse_offset;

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
    /// Read the directory of a stopped node instead of a cluster
    #[arg(long, global = true)]
    pub(crate) dir: Option<PathBuf>,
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

fn encoding(label: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(label.as_bytes()).ok_or("use a name such as windows-1252, shift_jis or gbk")
}

fn prefix(path: &str) -> Result<String, &'static str> {
    let path = path.trim_matches('/');
    let is_name =
        |name: &str| !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it));
    let is_free = !["livez", "readyz"].contains(&path);
    (is_free && path.split('/').all(is_name)).then(|| format!("/{path}")).ok_or("use a path such as /db or /tools/db")
}

fn rounds(text: &str) -> Result<RangeInclusive<u64>, &'static str> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err("name one round, or the first and the last one: 4711-4790"),
    }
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
    /// Create a new data directory from a backup
    Restore {
        /// The file that `backup` wrote, or - for standard input
        backup: PathBuf,
        /// A directory that is empty or does not exist
        new_dir: PathBuf,
        /// The key of the node that will run there, from `netabase keys` [default: a new key in the directory]
        #[arg(long, value_name = "FILE")]
        key: Option<PathBuf>,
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

// The commands that open a cluster or a directory.
#[derive(Subcommand)]
pub(crate) enum Inspect {
    /// Show the state of the cluster, and its record types
    Status,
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
    Put {
        /// The record type, as `status` prints it
        #[arg(value_name = "TYPE")]
        record_type: String,
        /// The record as JSON [default: standard input]
        record: Option<String>,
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
    Undo(Undo),
    /// Print all records, one line of JSON each
    Export {
        /// Only these record types
        types: Vec<String>,
        /// Print one record type as CSV, for a spreadsheet
        #[arg(long, conflicts_with = "json")]
        csv: bool,
    },
    /// Store the records of a file: an export, JSON, CSV or TSV
    Import(Import),
    /// Check the store of every node, and print a hash of all records
    Verify,
    /// Show what the new program of the nodes adds, converts and erases, and check that every record fits it
    CheckUpgrade,
    /// End the trial of a new program. The old one cannot return after that
    FinishUpgrade,
    /// Erase removed and replaced values from the files of every node. This cannot be undone
    ForgetHistory,
    /// Write a backup to a new file on this machine, or to a pipe
    Backup {
        /// A file that does not exist, or - for standard output
        file: PathBuf,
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

#[derive(Args)]
pub(crate) struct Undo {
    /// The record type that the mistaken call has named
    #[arg(value_name = "TYPE")]
    pub(crate) record_type: String,
    /// The rounds of the mistake: 4711, or 4711-4790 [default: list the removals with their rounds]
    #[arg(value_parser = rounds)]
    pub(crate) rounds: Option<RangeInclusive<u64>>,
    /// Only the removal of this record, with what it has taken along
    #[arg(long, allow_negative_numbers = true)]
    pub(crate) key: Option<String>,
    /// Use the history of this node. Eventually consistent types need it, since each node has its own rounds for them
    #[arg(long, value_name = "ID")]
    pub(crate) node: Option<String>,
    /// Accept a history that may lack a part of the removal
    #[arg(long, requires = "rounds")]
    pub(crate) partial: bool,
    /// Restore the records. Without this, the command only shows its plan
    #[arg(long, requires = "rounds")]
    pub(crate) yes: bool,
    /// The maximum number of rows in the list
    #[arg(long, default_value_t = 20, conflicts_with = "rounds", value_parser = clap::value_parser!(u32).range(1..1_000))]
    pub(crate) limit: u32,
}

#[derive(Args)]
pub(crate) struct Import {
    /// An export, JSON, CSV or TSV [default: standard input]
    pub(crate) file: Option<PathBuf>,
    /// The type of the records. Only an export does not need it
    #[arg(long = "type", value_name = "TYPE")]
    pub(crate) record_type: Option<String>,
    /// Report each row that does not fit its type, and store nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Skip the rows that are refused, and write them to this new file
    #[arg(long, value_name = "FILE")]
    pub(crate) bad_rows: Option<PathBuf>,
    /// The encoding of the file, such as windows-1252 [default: UTF-8 or UTF-16]
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(crate) encoding: Option<&'static Encoding>,
    /// Generate the key of each row. A second import then stores the rows again
    #[arg(long, requires = "record_type")]
    pub(crate) generate_keys: bool,
    #[command(flatten)]
    pub(crate) dialect: Dialect,
    #[command(flatten)]
    pub(crate) spellings: Spellings,
}

#[derive(Args, Clone)]
pub(crate) struct Dialect {
    /// Read the quotes in a table as a part of the text
    #[arg(long)]
    pub(crate) no_quotes: bool,
    /// The cell for a missing value, such as NULL. In an optional text, an empty cell is then the empty text if it has quotes
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(crate) null: Option<String>,
}

#[derive(Args)]
pub(crate) struct Spellings {
    /// Leave out the fields and columns that the record type does not have
    #[arg(long)]
    pub(crate) ignore_unknown: bool,
    /// The decimal mark, for numbers such as 1,234
    #[arg(long, value_name = "MARK")]
    pub(crate) decimal: Option<DecimalMark>,
    /// The order of day and month, for dates such as 03/04/2026
    #[arg(long, value_name = "ORDER")]
    pub(crate) date_order: Option<DateOrder>,
    /// The zone of times that have none: UTC, or an offset such as +01:00
    #[arg(long, value_name = "OFFSET", value_parser = parse_offset, allow_hyphen_values = true)]
    pub(crate) utc_offset: Option<i32>,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum DecimalMark {
    Point,
    Comma,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum DateOrder {
    Dmy,
    Mdy,
}

#[derive(Args)]
pub(crate) struct RecordName {
    /// The record type, as `status` prints it
    #[arg(value_name = "TYPE")]
    pub(crate) record_type: String,
    /// The key: 7, Paris, or a JSON array if it has several fields
    #[arg(allow_negative_numbers = true)]
    pub(crate) key: String,
}

#[derive(Args)]
#[command(allow_negative_numbers = true)]
pub(crate) struct Selection {
    /// The record type, as `status` prints it
    #[arg(value_name = "TYPE")]
    pub(crate) record_type: String,
    /// Select and sort by this index instead of the key: city, or by_city as in Rust
    #[arg(long)]
    pub(crate) index: Option<String>,
    /// Only this value, or these first fields of several
    #[arg(long, value_name = "VALUE", conflicts_with_all = ["starts_with", "from", "above", "below", "through"])]
    pub(crate) equals: Option<String>,
    /// Only values that begin with this text
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["from", "above", "below", "through"])]
    pub(crate) starts_with: Option<String>,
    /// Only this value and greater ones
    #[arg(long, value_name = "VALUE")]
    pub(crate) from: Option<String>,
    /// Only greater values
    #[arg(long, value_name = "VALUE", conflicts_with = "from")]
    pub(crate) above: Option<String>,
    /// Only this value and smaller ones
    #[arg(long, value_name = "VALUE", conflicts_with = "below")]
    pub(crate) through: Option<String>,
    /// Only smaller values
    #[arg(long, value_name = "VALUE")]
    pub(crate) below: Option<String>,
    /// Only these first fields. The options above then apply to the next field
    #[arg(long, value_name = "VALUE")]
    pub(crate) leading: Option<String>,
    /// A condition on an index or a filter: NAME=VALUE, also with !=, <, <=, > and >=. NAME alone needs any value, !NAME none
    #[arg(long = "where", value_name = "CONDITION")]
    pub(crate) conditions: Vec<String>,
}

#[derive(Args)]
pub(crate) struct Order {
    /// Begin with the greatest value
    #[arg(long)]
    pub(crate) reverse: bool,
    /// The maximum number of records [default: 100 in a table, otherwise all]
    #[arg(long)]
    pub(crate) limit: Option<usize>,
}

#[derive(Args)]
pub(crate) struct Serve {
    /// The address of the console
    #[arg(long, default_value = "127.0.0.1:7400")]
    pub(crate) listen: SocketAddr,
    /// Let users create, change and remove records
    #[arg(long, conflicts_with = "dir")]
    pub(crate) edit: bool,
    /// Also serve the HTTP API under /api. Requests send the token as `Authorization: Bearer TOKEN`
    #[arg(long, conflicts_with = "dir")]
    pub(crate) api: bool,
    /// Also answer under this host name, for example behind a proxy
    #[arg(long, value_name = "HOST")]
    pub(crate) allow_host: Vec<String>,
    /// Let the pages of this origin use the HTTP API, such as `https://app.example.org`
    #[arg(long, value_name = "ORIGIN", requires = "api")]
    pub(crate) allow_origin: Vec<String>,
    /// Serve the console and the HTTP API under this path, such as /db
    #[arg(long, value_name = "PATH", value_parser = prefix)]
    pub(crate) prefix: Option<String>,
    /// The token that users need [default: a random one]
    #[arg(long, env = "NETABASE_CONSOLE_TOKEN", hide_env_values = true)]
    pub(crate) token: Option<String>,
}
