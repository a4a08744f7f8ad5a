//! Mirrors a session's database and subscriptions from the leader to the follower, which needs them
//! to admit the session's next commands.

use holdfast_engine::Keyspace;
use holdfast_engine::command::{ChannelUse, Channels, Flags, Routing, Rules};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_resp::Token;

use super::array_reply::element;
use crate::client::acl::User;
use crate::client::registry::Registry;
use crate::client::subscriptions::Subscriptions;
use crate::client::transaction::Transaction;
use crate::client::types::OwnedCommand;

/// How a command or a transaction changes its session if it runs at the leader.
#[derive(Debug, Default)]
pub(crate) struct SessionChanges {
    /// The database that is selected afterwards, if the leader has the same ones as this node.
    database: Option<DatabaseIndex>,
    /// What each SELECT names, with the index of its reply in that of EXEC. They are unknown after a
    /// subscription command.
    selects: Vec<(Option<usize>, DatabaseIndex)>,
    /// The commands that change subscriptions, each with its rules.
    subscriptions: Vec<(Rules, OwnedCommand)>,
    /// The CONFIG SET commands, whose node-local options are the follower's to apply.
    pub(super) config_sets: Vec<ConfigSet>,
}

/// A CONFIG SET that waits for the leader's reply.
#[derive(Debug)]
pub(crate) struct ConfigSet {
    /// The command as the client gave it.
    pub(crate) command: OwnedCommand,
    pub(crate) sent: Sent,
}

/// How the leader got the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sent {
    /// Alone, and without its node-local options.
    Split,
    /// Whole, with the index of its reply in that of EXEC. The index is unknown after a subscription
    /// command, which has any number of replies.
    InTransaction(Option<usize>),
}

impl SessionChanges {
    /// The change that a subscribe or unsubscribe command makes.
    pub(crate) fn of_subscription(rules: Rules, arguments: &[&[u8]]) -> Self {
        let owned = arguments.iter().map(|&argument| argument.into()).collect();
        Self {
            subscriptions: vec![(rules, owned)],
            ..Self::default()
        }
    }

    /// A CONFIG SET of which the leader gets only the replicated options.
    pub(crate) fn of_config_set(arguments: &[&[u8]]) -> Self {
        let command = arguments.iter().map(|&argument| argument.into()).collect();
        Self {
            config_sets: vec![ConfigSet {
                command,
                sent: Sent::Split,
            }],
            ..Self::default()
        }
    }

    /// The client's command, if the leader got only a part of it.
    pub(super) fn whole_command(&self) -> Option<OwnedCommand> {
        let split = self.config_sets.first().filter(|it| it.sent == Sent::Split);
        split.map(|it| it.command.clone())
    }

    /// Returns `None` if the transaction leaves the session unchanged.
    pub(crate) fn of_transaction(
        registry: &Registry,
        keyspace: &Keyspace,
        user: &User,
        selected: DatabaseIndex,
        transaction: &Transaction,
    ) -> Option<Self> {
        let mut session_changes = Self::default();
        for (index, queued) in transaction.commands.iter().enumerate() {
            let (command, arguments) = (queued.command(), queued.arguments());
            let owned = || arguments.iter().map(|&argument| argument.into()).collect();
            let database = session_changes.database.unwrap_or(selected);
            // The user may have lost the permission since the command was queued.
            let is_allowed = || {
                user.check(registry, command, &arguments, keyspace, database)
                    .is_ok()
            };
            // SSUBSCRIBE is refused inside a transaction.
            let subscribes = command.has(Flags::CHANGES_SUBSCRIPTIONS)
                && command.rules.channels != Some((ChannelUse::Subscribes, Channels::Shard));
            if command.selects_database() && is_allowed() {
                let named = arguments
                    .get(1)
                    .and_then(|index| keyspace.database_named(index).ok());
                session_changes.database = named.or(session_changes.database);
                let index = (!session_changes.changes_subscriptions()).then_some(index);
                let named = arguments
                    .get(1)
                    .and_then(|it| DatabaseIndex::parse(it).ok());
                session_changes.selects.extend(named.map(|it| (index, it)));
            } else if subscribes && is_allowed() {
                let change = (command.rules, owned());
                session_changes.subscriptions.push(change);
            } else if command.rules.routing == Routing::SetsOptions && is_allowed() {
                let index = (!session_changes.changes_subscriptions()).then_some(index);
                session_changes.config_sets.push(ConfigSet {
                    command: owned(),
                    sent: Sent::InTransaction(index),
                });
            }
        }
        (!session_changes.selects.is_empty()
            || session_changes.changes_subscriptions()
            || !session_changes.config_sets.is_empty())
        .then_some(session_changes)
    }

    /// The database that is selected after this reply, if that changes. The reply decides, because
    /// the leader may have other databases than this node.
    pub(super) fn database(&self, reply: &[u8]) -> Option<DatabaseIndex> {
        for &(index, database) in self.selects.iter().rev() {
            match index.and_then(|index| element(reply, index)) {
                Some(own) if reply.get(own.start) == Some(&b'-') => {}
                Some(_) => return Some(database),
                None => return self.database,
            }
        }
        None
    }

    /// Whether it subscribes or unsubscribes.
    pub(crate) const fn changes_subscriptions(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    /// Changes the subscriptions of the follower's session, once the leader has done so.
    pub(crate) fn mirror(&self, subscriptions: &mut Subscriptions) {
        for (rules, owned) in &self.subscriptions {
            let arguments: Vec<&[u8]> = owned.iter().map(AsRef::as_ref).collect();
            apply_subscription(subscriptions, *rules, &arguments);
        }
    }
}

/// Mirrors a push message by which the leader has ended a subscription to a shard channel.
pub(super) fn note_push(subscriptions: &mut Subscriptions, message: &[u8]) {
    let mut rest = message;
    if let Ok(Token::Array(3) | Token::Push(3)) = Token::take(&mut rest)
        && let Ok(Token::Bulk(b"sunsubscribe")) = Token::take(&mut rest)
        && let Ok(Token::Bulk(channel)) = Token::take(&mut rest)
    {
        subscriptions.shard_channels.swap_remove(channel);
    }
}

/// Applies a subscribe or unsubscribe command to the follower's session.
fn apply_subscription(subscriptions: &mut Subscriptions, rules: Rules, arguments: &[&[u8]]) {
    let names = arguments.get(1..).unwrap_or_default();
    let Some((usage, kind)) = rules.channels else {
        return;
    };
    let list = match kind {
        Channels::Pattern => &mut subscriptions.patterns,
        Channels::Shard => &mut subscriptions.shard_channels,
        _ => &mut subscriptions.channels,
    };
    if usage == ChannelUse::Subscribes {
        list.extend(names.iter().map(|&name| name.into()));
    } else if names.is_empty() {
        list.clear();
    } else {
        for &name in names {
            list.swap_remove(name);
        }
    }
}
