//! A server of PostgreSQL that the benchmark creates and starts, and the connections to it.
//!
//! The server only accepts TLS on a loopback port. Both sides present the same self-signed certificate and verify it, so
//! other users of the machine cannot log in.

use std::fs::File;
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use serde::{Deserialize, Serialize};
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::plan::Plan;
use crate::process::{Process, free_ports};
use crate::{Result, describe};

const HOST: &str = "127.0.0.1";
const ROLE: &str = "peers";
// The server looks for these two names in its data directory.
const CERTIFICATE_FILE: &str = "server.crt";
const KEY_FILE: &str = "server.key";

/// PostgreSQL refuses to run as root, so root runs it as this user.
const UNPRIVILEGED_USER: &str = "nobody";
/// Debian has a directory for each major version here, and does not add the programs to `PATH`.
const DEBIAN_VERSIONS: &str = "/usr/lib/postgresql";
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The connections in addition to those of the callers: for the load and the checks, and those that are still closing.
const SPARE_CONNECTIONS: usize = 20;

const SETTINGS: [&str; 7] = [
    "fsync=on",
    "synchronous_commit=on",
    "ssl=on",
    "ssl_ca_file=server.crt",
    "unix_socket_directories=",
    // The cache has the size of that of Netabase.
    "shared_buffers=256MB",
    // Otherwise the server may plan a prepared statement again for each call.
    "plan_cache_mode=force_generic_plan",
];

/// Dropping it stops all processes of the server.
pub(crate) struct Server {
    pub(crate) process: Process,
    pub(crate) address: Address,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Address {
    port: u16,
    data_dir: PathBuf,
}

/// Returns the version that is installed. Fails if a program is missing.
pub(crate) fn version(plan: &Plan) -> Result<String> {
    let programs = programs_dir(plan)?;
    let output = output_of(Command::new(programs.join("postgres")).arg("--version")).map_err(|error| {
        format!("{error}: install PostgreSQL, on Debian with `apt-get install postgresql`, or use `--postgres DIR`")
    })?;
    output_of(Command::new("openssl").arg("version"))
        .map_err(|error| format!("{error}: install OpenSSL, on Debian with `apt-get install openssl`"))?;

    // The output is like `postgres (PostgreSQL) 15.8 (Debian 15.8-0+deb12u1)`.
    let version = output.split_whitespace().nth(2).ok_or("`postgres --version` prints no version")?;
    Ok(version.to_owned())
}

/// Returns an empty path if the programs have to be in `PATH`.
fn programs_dir(plan: &Plan) -> Result<PathBuf> {
    if let Some(directory) = &plan.postgres {
        return Ok(std::path::absolute(directory)?);
    }

    let entries = std::fs::read_dir(DEBIAN_VERSIONS).into_iter().flatten().flatten();
    let versions = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let directory_of = |version: u32| Path::new(DEBIAN_VERSIONS).join(version.to_string()).join("bin");

    // The package of the client alone creates such a directory, too.
    let newest = versions.filter(|version| directory_of(*version).join("postgres").exists()).max();
    Ok(newest.map(directory_of).unwrap_or_default())
}

impl Server {
    /// Creates a database in this directory, and returns when its server accepts connections.
    pub(crate) async fn start(plan: &Plan, directory: &Path, callers_max: usize) -> Result<Server> {
        let programs = programs_dir(plan)?;
        let data_dir = DataDir::create(directory)?;
        data_dir.initialize(&programs)?;

        let port = free_ports(1)?[0];
        let connections_max = callers_max + SPARE_CONNECTIONS;
        let mut command = data_dir.command(&programs.join("postgres"));
        command.args(["-D", ".", "-h", HOST, "-p", &port.to_string(), "-N", &connections_max.to_string()]);
        for setting in SETTINGS {
            command.args(["-c", setting]);
        }

        let log_file = directory.join("postgres.log");
        let mut process = Process::start(command.stderr(File::create(&log_file)?))?;

        // After SIGKILL, the children of the server would still write files, and its shared memory would stay allocated.
        let mut stop = data_dir.command(&programs.join("pg_ctl"));
        stop.args(["kill", "QUIT", &process.id().to_string()]);
        process.stop_with(stop);

        let address = Address { port, data_dir: data_dir.path };
        let started = Instant::now();
        while let Err(error) = address.connect().await {
            if process.has_ended() || started.elapsed() > START_TIMEOUT {
                let log = std::fs::read_to_string(&log_file)?;
                return Err(format!("PostgreSQL has not started: {}\n{log}", describe(&*error)).into());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(Server { process, address })
    }
}

impl Address {
    /// Opens a new connection. Dropping the client closes it.
    pub(crate) async fn connect(&self) -> Result<Client> {
        let certificate = CertificateDer::from_pem_file(self.data_dir.join(CERTIFICATE_FILE))?;
        let key = PrivateKeyDer::from_pem_file(self.data_dir.join(KEY_FILE))?;
        let mut roots = RootCertStore::empty();
        roots.add(certificate.clone())?;

        #[expect(deprecated, reason = "a connection on loopback needs no post-quantum key exchange")]
        let provider = rustls::crypto::ring::default_provider();
        let tls = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![certificate], key)?;

        let mut config = Config::new();
        config.host(HOST).port(self.port).user(ROLE).dbname("postgres").ssl_mode(SslMode::Require);
        let (client, connection) = config.connect(MakeRustlsConnect::new(tls)).await?;

        // If the connection fails, the calls of the client fail, too.
        tokio::spawn(connection);
        Ok(client)
    }
}

/// The directory of the server.
struct DataDir {
    path: PathBuf,
    /// `None` if the user of the benchmark owns it.
    owner: Option<User>,
}

#[derive(Clone, Copy)]
struct User {
    id: u32,
    group_id: u32,
}

impl DataDir {
    fn create(parent: &Path) -> Result<DataDir> {
        let path = std::path::absolute(parent.join("postgres"))?;
        std::fs::create_dir(&path)?;

        let is_root = path.metadata()?.uid() == 0;
        if !is_root {
            return Ok(DataDir { path, owner: None });
        }

        let owner = User::named(UNPRIVILEGED_USER)?;
        chown(&path, Some(owner.id), Some(owner.group_id))?;
        let data_dir = DataDir { path, owner: Some(owner) };

        if output_of(&mut data_dir.command(Path::new("true"))).is_err() {
            let path = data_dir.path.display();
            return Err(format!(
                "PostgreSQL does not run as root, and the user `{UNPRIVILEGED_USER}` cannot enter {path}: \
                 use `--dir /var/tmp`, or run the benchmark as another user"
            )
            .into());
        }
        Ok(data_dir)
    }

    /// Creates the database, the certificate, and the rule for logins.
    fn initialize(&self, programs: &Path) -> Result<()> {
        // The locale `C` compares texts by their bytes, as the other systems do. It is also the fastest.
        let mut initdb = self.command(&programs.join("initdb"));
        output_of(initdb.args(["-D", ".", "--username", ROLE, "--locale", "C", "--encoding", "UTF8"]))?;

        let mut openssl = self.command(Path::new("openssl"));
        openssl.args(["req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"]);
        openssl.args(["-subj", &format!("/CN={ROLE}"), "-addext", &format!("subjectAltName=IP:{HOST}")]);
        // rustls rejects a server that presents the certificate of an authority.
        openssl.args(["-addext", "basicConstraints=critical,CA:FALSE"]);
        output_of(openssl.args(["-out", CERTIFICATE_FILE, "-keyout", KEY_FILE]))?;

        Ok(std::fs::write(self.path.join("pg_hba.conf"), format!("hostssl all {ROLE} {HOST}/32 cert\n"))?)
    }

    /// Returns a command that runs in this directory, as its owner.
    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.path);
        if let Some(owner) = self.owner {
            command.uid(owner.id).gid(owner.group_id);
        }
        command
    }
}

impl User {
    fn named(name: &str) -> Result<User> {
        let id = output_of(Command::new("id").args(["-u", name]))?.trim().parse()?;
        let group_id = output_of(Command::new("id").args(["-g", name]))?.trim().parse()?;
        Ok(User { id, group_id })
    }
}

/// Runs a program to its end, and returns its standard output.
fn output_of(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.output().map_err(|error| format!("cannot run `{program}`: {error}"))?;
    if !output.status.success() {
        return Err(format!("`{program}` has failed: {}", String::from_utf8_lossy(&output.stderr).trim()).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}
