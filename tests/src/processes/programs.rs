//! Processes that run other programs than the rest of their cluster.

use std::path::{Path, PathBuf};

use super::{Processes, TestNode, failed};
use crate::{Host, TestError};

/// The program of a node process.
#[derive(Clone, Debug)]
pub struct Program {
    pub(super) binary: PathBuf,
}

impl Program {
    /// Returns the program in this file.
    #[must_use]
    pub fn at(binary: impl AsRef<Path>) -> Self {
        Program { binary: binary.as_ref().to_owned() }
    }
}

impl Processes {
    /// Sets the program of a node. Takes effect when the node starts again.
    pub fn set_program(&mut self, node: usize, program: &Program) {
        self.test_nodes[node].program = Some(program.clone());
    }

    /// Starts `netabase-release-node` as a `client`, a `copy` or a `device`, and returns its index.
    ///
    /// # Errors
    /// The error of the invite or of the client's start.
    pub fn connect(&mut self, inviter: usize, kind: &str) -> Result<usize, TestError> {
        let told = vec![kind.to_owned(), self.invite_client(inviter)?.to_string()];
        let host = Host::on_loopback(1)?.pop().ok_or_else(|| failed("no host"))?;
        let client = self.len();
        let dir = self.test_nodes[0].dir.with_file_name(format!("client-{client}"));
        self.test_nodes.push(TestNode { told, ..TestNode::new(dir, host)? });
        self.restart(client)?;
        Ok(client)
    }
}
