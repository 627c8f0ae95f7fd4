//! The manual: how to use Netabase, how to run it, what it guarantees, and how it works. Begin with the [`tutorial`].
//!
//! Pictures, and links to files outside of the manual, work only in the folder `netabase/docs` of the repository.

/// Declares a module for each page. Its examples are doc tests, if the cargo features that they need are on.
macro_rules! pages {
    ($($module:ident: $file:literal $(needs $feature:literal)*,)*) => {$(
        #[cfg(any(not(doctest), all(feature = "paxos" $(, feature = $feature)*)))]
        #[doc = include_str!(concat!("../docs/", $file))]
        // Makes a link to another page point to the module of that page.
        #[doc = r"
<script>
for (const link of document.querySelectorAll('.docblock a[href]')) {
    const [, page, anchor] = link.getAttribute('href').match(/^([a-z-]+)\.md(#.*)?$/) ?? [];
    if (page) link.href = `../${page.replaceAll('-', '_')}/index.html${anchor ?? ''}`;
}
</script>"]
        pub mod $module {}
    )*};
}

pages! {
    tutorial: "tutorial.md",
    ways_to_run: "ways-to-run.md",
    everyday: "everyday.md",
    transactions: "transactions.md" needs "coordination",
    watches: "watches.md",
    sql: "sql.md",
    shop: "shop.md" needs "http",
    backend: "backend.md" needs "testing",
    modelling: "modelling.md" needs "search",
    lists: "lists.md",
    schema_changes: "schema-changes.md",
    eventual_versions: "eventual-versions.md",
    types: "types.md",
    consistency: "consistency.md",
    merged_fields: "merged-fields.md",
    merging: "merging.md",
    clients: "clients.md",
    scopes: "scopes.md" needs "testing",
    testing: "testing.md" needs "testing",
    web_pages: "web-pages.md",
    vite: "vite.md",
    tools: "tools.md",
    http: "http.md" needs "http",
    console: "console.md" needs "console",
    import: "import.md",
    operations: "operations.md",
    deployment: "deployment.md",
    recovery: "recovery.md",
    damage: "damage.md",
    upgrades: "upgrades.md",
    networking: "networking.md" needs "dht",
    connections: "connections.md",
    monitoring: "monitoring.md" needs "metrics" needs "http",
    encryption: "encryption.md",
    sizing: "sizing.md",
    scaling: "scaling.md",
    attributes: "attributes.md",
    features: "features.md",
    errors: "errors.md",
    schema_upgrade: "schema-upgrade.md",
    failures: "failures.md",
    guarantees: "guarantees.md",
    limits: "limits.md",
    systems: "systems.md",
    figures: "figures.md",
    format: "format.md",
    format_values: "format-values.md",
    format_rows: "format-rows.md",
    format_log: "format-log.md",
    format_messages: "format-messages.md",
    glossary: "glossary.md",
    architecture: "architecture.md",
    paths: "paths.md",
    consensus: "consensus.md",
    dependencies: "dependencies.md",
    membership: "membership.md",
    state: "state.md",
    storage: "storage.md",
    sync: "sync.md",
}

#[cfg(all(doctest, feature = "paxos"))]
#[doc = include_str!("../../README.md")]
mod readme {}
