//! The change streams and search indexes: their rows on the status page, and their warnings in the
//! server log.

use holdfast_engine::Keyspace;
use holdfast_http::report::{Catalog, ChangeStream, Ledger, SearchIndex};
use tracing::warn;

pub(super) fn build(keyspace: &Keyspace, ledgers: &[Ledger]) -> Catalog {
    let mut catalog = Catalog {
        ledgers: ledgers.to_vec(),
        ..Catalog::default()
    };
    for rule in keyspace.change_rules.iter() {
        let backlog = rule.backlog(keyspace);
        catalog.change_streams.push(ChangeStream {
            name: String::from_utf8_lossy(&rule.name).into(),
            database: rule.database.0,
            entries_count: backlog.length,
            oldest_age_ms: backlog.oldest_age_ms,
            groups_count: backlog.groups_count,
            awaited_groups_count: rule.awaited_groups(keyspace).count(),
            warning: rule.warning(keyspace),
        });
    }
    for index in keyspace.index_statuses() {
        catalog.indexes.push(SearchIndex {
            name: String::from_utf8_lossy(index.name).into(),
            documents_count: index.documents_count,
            failures_count: index.failures_count,
            build_progress: index.build_progress,
            warning: index.warning,
        });
    }
    catalog
}

/// The warnings that hold, and have been logged.
#[derive(Debug, Default)]
pub(crate) struct Warnings(Vec<String>);

impl Warnings {
    /// Logs the new ones, whether they came with a command, an import or the leader's log.
    pub(crate) fn log_new(&mut self, keyspace: &Keyspace) {
        let rules = keyspace.change_rules.iter();
        let rules = rules.map(|it| ("change stream", &*it.name, it.warning(keyspace)));
        let indexes = keyspace
            .index_statuses()
            .map(|it| ("index", it.name, it.warning));
        let lines = rules.chain(indexes).filter_map(|(kind, name, warning)| {
            warning.map(|text| format!("{kind} '{}': {text}", name.escape_ascii()))
        });
        let logged = std::mem::replace(&mut self.0, lines.collect());
        for line in self.0.iter().filter(|line| !logged.contains(line)) {
            warn!("{line}");
        }
    }
}
