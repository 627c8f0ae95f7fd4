//! Programs with another schema in the same cluster.

use super::Cluster;
use crate::error::Result;
use crate::handle::{ClientRules, Netabase};
use crate::migrations::Migrations;
use crate::schema::{Catalog, Schema};

impl<S: Schema> Cluster<S> {
    /// Lets all nodes that start from now on run a program with the schema `T`. To upgrade a node, call this, stop the node
    /// and restart it. Its handle is then [`node_with`](Self::node_with).
    ///
    /// # Errors
    /// [`Error::Configuration`](crate::Error::Configuration) or [`Error::Codec`](crate::Error::Codec) if the schema is
    /// invalid.
    pub fn change_schema<T: Schema>(&mut self) -> Result<()> {
        self.change_migrations(Migrations::<T>::new())
    }

    /// Like [`change_schema`](Self::change_schema), for a program with these migration steps.
    ///
    /// # Errors
    /// As for that call, and if the name of a step is invalid.
    pub fn change_migrations<T: Schema>(&mut self, migrations: Migrations<T>) -> Result<()> {
        let steps = migrations.into_list();
        self.catalog = steps.declare_in(Catalog::of::<T>()?)?;
        self.steps = steps;
        Ok(())
    }

    /// Lets all nodes that start from now on have these rules. Rules name the types of one program, so call this with each
    /// [`change_schema`](Self::change_schema) of a cluster that has rules.
    pub fn change_client_rules<T: Schema, U>(&mut self, rules: ClientRules<T, U>) {
        self.client_rules = Some(rules.into_rules());
    }

    /// Returns the handle of a running node whose program has the schema `T`.
    ///
    /// # Panics
    /// If the node is not running.
    #[must_use]
    pub fn node_with<T: Schema>(&self, host: usize) -> Netabase<T> {
        Netabase::of(self.hosts[host].origin.clone().expect("the node is running: restart it first"))
    }
}
