//! The rules of a command that are a choice among several values. Those that are a yes or a no are
//! [`super::Flags`]. The server asks these instead of comparing names.

use std::ops::Range;

use super::{Command, Spec};

/// What a command declares for ACL checks, strict mode, routing and upgrades.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// What it uses besides the keys in its arguments.
    pub reach: Reach,
    /// The databases that it uses. Without a declaration, a command on data uses the selected one,
    /// and an administrator's command all.
    pub databases: Option<Databases>,
    /// What it does with the channels in its arguments.
    pub channels: Option<(ChannelUse, Channels)>,
    /// Another command whose work some of its lines do. The user must be allowed to run both.
    pub implies: Option<Implied>,
    /// What it needs of a node that reloads. Without a declaration, a `LOCAL` command needs the
    /// keys, unless it is `LOADING` or `FAST`.
    pub needs: Option<Needs>,
    /// What a follower does for it.
    pub routing: Routing,
}

/// What a command uses besides the keys in its arguments. See also [`super::UnnamedKeys`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Nothing.
    Named,
    /// Whole databases. As in Redis, ACL rules control it by command and not by key.
    Database,
    /// The slot in its first argument.
    Slot,
    /// The slot of the cursor in its first argument.
    CursorSlot,
    /// The keys that its BY and GET patterns form.
    Patterns,
    /// The time series with certain labels, which may be on any shard.
    Labels,
    /// The other ends of its keys' compaction rules, only to see whether they exist.
    RuleEnds,
    /// The keys with the prefixes of a search index.
    Index,
    /// The change stream in its first argument, and the keys of its PREFIX options.
    ChangeStream,
    /// The other keys of the ledger that it names. They are in its slot, and need no permission.
    Ledger,
}

/// The databases that a command reads, changes or reveals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Databases {
    /// None.
    None,
    /// The selected one.
    Selected,
    /// Database 0, whichever is selected.
    First,
    /// Every database.
    All,
    /// It selects the one in its argument.
    Selects,
    /// It swaps the two in its arguments.
    Swaps,
    /// It moves its key from the selected one to the one in its second argument.
    Moves,
    /// It reads in the selected one, and writes in the one of its DB option.
    Copies,
}

/// What a command does with channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChannelUse {
    /// It publishes to its first argument.
    Publishes,
    /// It subscribes to all of its arguments.
    Subscribes,
    /// It unsubscribes, which is allowed to any user and on any shard.
    Unsubscribes,
}

/// What the channel arguments of a command are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channels {
    /// Ordinary channels.
    Plain,
    /// Patterns of these.
    Pattern,
    /// Channels that belong to a slot.
    Shard,
}

/// A command whose work another one can do, with the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Implied {
    /// LEDGER.SET, in a line that grants an overdraft, changes a route or seals a day.
    LedgerSet,
}

impl Implied {
    /// The name of that command.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::LedgerSet => "ledger.set",
        }
    }
}

/// The replicated state that a command reads on its client's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// None.
    Nothing,
    /// What admission uses too.
    UsersAndSlots,
    /// All of it.
    Keys,
}

/// The part that a follower has in a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Routing {
    /// It forwards the command, unless that is `LOCAL` or a read that the session wants from it.
    ByFlags,
    /// It forwards the command, whose reply may take any time although it is not `BLOCKING`.
    Waits,
    /// It runs the command once it has applied every acknowledged write.
    AtReadIndex,
    /// It forwards the command in cluster mode.
    LeaderInClusterMode,
    /// It forwards the command once the slots are logged.
    LeaderWithSlots,
    /// It forwards the command, whatever its flags.
    Leader,
    /// It forwards the command, unless the leader is of an older release.
    Upgrades,
    /// It decides by the subcommand of DEBUG.
    Debugs,
    /// It answers, but only as the leader would.
    Probes,
    /// It answers with counts that it fetches from the leader.
    ReportsCounts,
    /// It starts to queue a transaction.
    OpensQueue,
    /// It drops that queue.
    DropsQueue,
    /// It forwards the command, and remembers the watched keys.
    Watches,
    /// It runs the command, and tells the leader if keys are watched there.
    Unwatches,
    /// It forwards the command and all later reads, so that the leader tracks their keys.
    Tracks,
    /// It forwards the command, whose choice lasts for the next one.
    ChoosesCaching,
    /// It relays the leader's commands, and shows its own.
    Monitors,
    /// It forwards the options of a Redis replica, and keeps them too.
    ConfiguresReplica,
    /// It relays the leader's replication stream.
    FeedsReplica,
    /// The same, but it serves a request for only the functions itself.
    FeedsReplicaOrFunctions,
    /// It forwards the command, and then its own login for the primary.
    SetsPrimary,
    /// It forwards the replicated options, and then applies the others.
    SetsOptions,
    /// It applies the options to itself.
    SetsLocalOptions,
    /// It forwards the command if an option is replicated.
    UnsetsOptions,
    /// It runs the command once the leader has stopped sending messages to the session.
    Resets,
}

impl Rules {
    pub(super) const UNDECLARED: Self = Self {
        reach: Reach::Named,
        databases: None,
        channels: None,
        implies: None,
        needs: None,
        routing: Routing::ByFlags,
    };

    /// The positions of the channels that a line of `len` words publishes or subscribes to.
    #[must_use]
    pub fn channel_positions(self, len: usize) -> Range<usize> {
        match self.channels {
            Some((ChannelUse::Publishes, _)) => 1..len.min(2),
            Some((ChannelUse::Subscribes, _)) => 1..len,
            Some((ChannelUse::Unsubscribes, _)) | None => 0..0,
        }
    }

    /// Whether its channel arguments are of this kind.
    #[must_use]
    pub fn has_channels(self, kind: Channels) -> bool {
        self.channels.is_some_and(|(_, own)| own == kind)
    }

    /// The positions of the database numbers in a line, which need not be well-formed. That of
    /// MIGRATE belongs to another server.
    pub fn database_positions(self, words: &[&[u8]]) -> impl Iterator<Item = usize> {
        (1..words.len()).filter(move |&at| match self.databases {
            Some(Databases::Selects | Databases::Swaps) => true,
            Some(Databases::Moves) => at == 2,
            Some(Databases::Copies) => at > 3 && words[at - 1].eq_ignore_ascii_case(b"db"),
            _ => false,
        })
    }
}

impl Default for Rules {
    fn default() -> Self {
        Self::UNDECLARED
    }
}

impl Spec {
    /// What it declares besides its flags and keys.
    #[inline]
    #[must_use]
    pub const fn rules(&self) -> Rules {
        self.rules
    }
}

impl<R: Copy + 'static> Command<R> {
    /// Declares what it uses besides the keys in its arguments.
    pub const fn reach(mut self, reach: Reach) -> Self {
        self.spec.rules.reach = reach;
        self
    }

    /// Declares the databases that it uses. On a container, this is the default of the subcommands.
    pub const fn databases(mut self, databases: Databases) -> Self {
        self.spec.rules.databases = Some(databases);
        self
    }

    /// Declares that its arguments name channels.
    pub const fn channels(mut self, usage: ChannelUse, kind: Channels) -> Self {
        self.spec.rules.channels = Some((usage, kind));
        self
    }

    /// Declares that some of its lines do the work of another command.
    pub const fn implies(mut self, implied: Implied) -> Self {
        self.spec.rules.implies = Some(implied);
        self
    }

    /// Declares what it needs of a node that reloads. On a container, this is the default of the
    /// subcommands.
    pub const fn needs(mut self, needs: Needs) -> Self {
        self.spec.rules.needs = Some(needs);
        self
    }

    /// Declares what a follower does for it.
    pub const fn routing(mut self, routing: Routing) -> Self {
        self.spec.rules.routing = routing;
        self
    }
}
