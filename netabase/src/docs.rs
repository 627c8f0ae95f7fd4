//! The manual: how to use Netabase, how to run it, what it guarantees, and how it works. Begin with the [`tutorial`].
//!
//! Pictures, and links to files outside of the manual, work only in the folder `netabase/docs` of the repository.

/// Declares a module for each page. Its examples are doc tests, if the cargo features that they need are on.
macro_rules! pages {
    ($($module:ident: $file:literal $(needs $feature:literal)*,)*) => {$(
        #[cfg(any(not(doctest), all(feature = "paxos" $(, feature = $feature)*)))]
        // Only rustdoc reads the pages, so that an edit of the manual does not rebuild the library and all tests.
        #[cfg_attr(any(doc, doctest), doc = include_str!(concat!("../docs/", $file)))]
        // Makes a link to another page point to the module of that page.
        #[doc = r"
<script>
for (const link of document.querySelectorAll('.docblock a[href]')) {
    const [, page, anchor] = link.getAttribute('href').match(/^(?:\.\.\/|[a-z]+\/)*([a-z-]+)\.md(#.*)?$/) ?? [];
    if (page) link.href = `../${page.replaceAll('-', '_')}/index.html${anchor ?? ''}`;
}
</script>"]
        pub mod $module {}
    )*};
}

pages! {
    tutorial: "start/tutorial.md",
    ways_to_run: "start/ways-to-run.md",
    everyday: "start/everyday.md",
    sql: "start/sql.md",
    web_backend: "start/web-backend.md" needs "http" needs "testing",
    modelling: "data/modelling.md" needs "search",
    queries: "data/queries.md",
    transactions: "data/transactions.md" needs "coordination",
    watches: "data/watches.md",
    migrations: "data/migrations.md",
    testing: "data/testing.md" needs "testing",
    consistency: "offline/consistency.md",
    merged_fields: "offline/merged-fields.md",
    reordering: "offline/reordering.md",
    scopes: "offline/scopes.md" needs "testing",
    old_apps: "offline/old-apps.md",
    rust: "clients/rust.md",
    teams: "clients/teams.md" needs "testing",
    http: "clients/http.md" needs "http",
    browser: "clients/browser.md",
    editors: "clients/editors.md",
    cluster: "operate/cluster.md",
    rollouts: "operate/rollouts.md",
    recovery: "operate/recovery.md",
    backups: "operate/backups.md",
    networking: "operate/networking.md" needs "dht",
    monitoring: "operate/monitoring.md" needs "metrics" needs "http",
    sizing: "operate/sizing.md",
    tools: "operate/tools.md" needs "console",
    encryption: "operate/encryption.md" needs "age",
    guarantees: "reference/guarantees.md",
    failures: "reference/failures.md",
    tested: "reference/tested.md",
    limits: "reference/limits.md",
    figures: "reference/figures.md",
    glossary: "reference/glossary.md",
    architecture: "internals/architecture.md",
    terms: "internals/terms.md",
    consensus: "internals/consensus.md",
    storage: "internals/storage.md",
    sync: "internals/sync.md",
    traffic: "internals/traffic.md",
    memory: "internals/memory.md",
    damage: "internals/damage.md",
    log_messages: "internals/log-messages.md",
    systems: "internals/systems.md",
    corner_cases: "internals/corner-cases.md",
    test_suite: "internals/test-suite.md",
    format: "internals/formats/format.md",
    format_values: "internals/formats/format-values.md",
    format_rows: "internals/formats/format-rows.md",
    format_log: "internals/formats/format-log.md",
    format_messages: "internals/formats/format-messages.md",
    // These two belong to the reference of the API, and are not in the book.
    attributes: "../src/docs/attributes.md",
    features: "../src/docs/features.md",
}

#[cfg(all(doctest, feature = "paxos"))]
#[doc = include_str!("../../README.md")]
mod readme {}
