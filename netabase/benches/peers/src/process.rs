//! The processes that the benchmark starts. Dropping one stops it.

use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::time::timeout;

use crate::Result;
use crate::worker::{self, Reply, Request, Role};

/// How long a worker may take in addition to the time of a measurement.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Process {
    child: Child,
    stop: Option<Command>,
}

impl Process {
    pub(crate) fn start(command: &mut Command) -> Result<Self> {
        Ok(Process { child: command.spawn()?, stop: None })
    }

    /// Sets a command that stops the process when it is dropped. It is only killed if that command fails.
    pub(crate) fn stop_with(&mut self, command: Command) {
        self.stop = Some(command);
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(Some(_)))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Its id may belong to another process by now.
        if self.has_ended() {
            return;
        }

        let is_stopping = self.stop.as_mut().is_some_and(|stop| stop.status().is_ok_and(|status| status.success()));

        // Both fail only if the process has already ended.
        if !is_stopping {
            let _ = self.child.kill();
        }
        let _ = self.child.wait();
    }
}

/// This program as another process.
pub(crate) struct Worker {
    pub(crate) process: Process,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Worker {
    /// Starts the process. Call `wait_until_started` before other requests.
    pub(crate) fn start(role: &Role) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(worker::ARGUMENT).arg(serde_json::to_string(role)?);
        let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let (Some(input), Some(output)) = (process.child.stdin.take(), process.child.stdout.take()) else {
            return Err("a worker has no pipes".into());
        };
        let output = BufReader::new(ChildStdout::from_std(output)?).lines();
        Ok(Worker { process, input: ChildStdin::from_std(input)?, output })
    }

    pub(crate) async fn wait_until_started(&mut self) -> Result<()> {
        self.receive(TIMEOUT).await.map(|_| ())
    }

    pub(crate) async fn ask(&mut self, request: &Request) -> Result<Reply> {
        self.input.write_all(format!("{}\n", serde_json::to_string(request)?).as_bytes()).await?;
        self.receive(TIMEOUT + if let Request::Run { time, .. } = request { *time } else { Duration::ZERO }).await
    }

    pub(crate) async fn has_expected_leader(&mut self) -> Result<bool> {
        match self.ask(&Request::HasExpectedLeader).await? {
            Reply::HasExpectedLeader(has) => Ok(has),
            _ => Err("a worker has answered another request".into()),
        }
    }

    async fn receive(&mut self, time: Duration) -> Result<Reply> {
        loop {
            let line = timeout(time, self.output.next_line()).await;
            let line = line.map_err(|_| format!("a worker has not answered for {} s", time.as_secs()))??;
            match serde_json::from_str(&line.ok_or("a worker has ended")?) {
                Ok(Reply::Failed(reason)) => return Err(reason.into()),
                Ok(reply) => return Ok(reply),
                // A library has printed something.
                Err(_) => {}
            }
        }
    }
}

/// Returns ports that are free now.
pub(crate) fn free_ports(number: usize) -> Result<Vec<u16>> {
    // Bind all ports before closing any of them, so that they differ.
    let sockets: Vec<TcpListener> =
        (0..number).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<std::io::Result<_>>()?;
    Ok(sockets
        .iter()
        .map(|socket| socket.local_addr().map(|address| address.port()))
        .collect::<std::io::Result<_>>()?)
}
