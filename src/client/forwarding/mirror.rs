//! A session on a node that follows knows its database and what it is subscribed to at the leader: that decides what it may do.

use holdfast_engine::command::Flags;
use holdfast_engine::keyspace::DatabaseIndex;

use crate::client::registry::{Found, Registry};
use crate::client::session::{OwnedCommand, Session, Transaction};

/// How a transaction leaves its session at the leader, if it runs there.
#[derive(Debug, Default)]
pub(crate) struct SessionChanges {
    database: Option<DatabaseIndex>,
    /// The commands about subscriptions, each with its name.
    subscriptions: Vec<(&'static str, OwnedCommand)>,
}

impl SessionChanges {
    /// `None` if the session stays as it is.
    pub(crate) fn of(
        registry: &Registry,
        databases_count: u32,
        session: &Session,
        transaction: &Transaction,
    ) -> Option<Self> {
        let mut aftermath = Self::default();
        for owned in &transaction.commands {
            let words: Vec<&[u8]> = owned.iter().map(AsRef::as_ref).collect();
            let Found::Command(command) = registry.find(&words) else {
                continue;
            };
            // The user may have lost the right since it was queued.
            let is_allowed = || session.user.check(command, &words).is_ok();
            // SSUBSCRIBE is refused inside of a transaction.
            let subscribes =
                command.has(Flags::CHANGES_SUBSCRIPTIONS) && command.full_name != "ssubscribe";
            if command.full_name == "select" && is_allowed() {
                aftermath.database = selected(databases_count, &words).or(aftermath.database);
            } else if subscribes && is_allowed() {
                let change = (command.full_name, owned.clone());
                aftermath.subscriptions.push(change);
            }
        }
        (aftermath.database.is_some() || aftermath.changes_subscriptions()).then_some(aftermath)
    }

    /// Whether it subscribes or unsubscribes.
    pub(crate) const fn changes_subscriptions(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    /// The transaction has run: makes the session here like the one there.
    pub(crate) fn mirror(&self, session: &mut Session) {
        session.database = self.database.unwrap_or(session.database);
        for (name, owned) in &self.subscriptions {
            let words: Vec<&[u8]> = owned.iter().map(AsRef::as_ref).collect();
            subscriptions(session, name, &words);
        }
    }
}

/// The database that a SELECT names, if there is such a one.
fn selected(databases_count: u32, words: &[&[u8]]) -> Option<DatabaseIndex> {
    let index = holdfast_engine::number::parse_i64(words.get(1)?)?;
    let index = u32::try_from(index).ok()?;
    (index < databases_count).then_some(DatabaseIndex(index))
}

/// Notes what a command of this name subscribes to, or ends.
pub(crate) fn subscriptions(session: &mut Session, name: &str, arguments: &[&[u8]]) {
    let names = arguments.get(1..).unwrap_or_default();
    let subscriptions = &mut session.subscriptions;
    let list = match name {
        "subscribe" | "unsubscribe" => &mut subscriptions.channels,
        "psubscribe" | "punsubscribe" => &mut subscriptions.patterns,
        _ => &mut subscriptions.shard_channels,
    };
    if !name.contains("unsub") {
        list.extend(names.iter().map(|&name| name.into()));
    } else if names.is_empty() {
        list.clear();
    } else {
        for &name in names {
            list.swap_remove(name);
        }
    }
}
