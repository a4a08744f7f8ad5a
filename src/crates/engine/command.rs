//! Command definitions. A command is one constant next to its handler. Lookup, arity and ACL
//! checks, routing, `COMMAND INFO/DOCS/GETKEYS` and the tests all read that constant.
//!
//! Engine commands and server commands share [`Spec`]. They differ only in the handler type, which
//! is the type parameter of [`Command`].

mod docs;
mod extraction;
mod flags;
mod keys;
mod rules;

use crate::level::FormatLevel;
pub use docs::{Argument, ArgumentKind, Docs};
pub use extraction::{KeyFinder, LinkFinder, LinkedKey, UnnamedKeys};
pub use flags::{Categories, Flags};
pub use keys::{Begin, Find, KeyAccess, KeySpec};
pub use rules::{ChannelUse, Channels, Databases, Implied, Needs, Reach, Routing, Rules};

/// How many arguments a command takes, its own name (and its container's) included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arity {
    /// This many, no more, no fewer.
    Exactly(u8),
    /// This many or more.
    AtLeast(u8),
    /// This many, and then perhaps this word of Valkey. To any other line it is what Redis has: `Exactly`.
    WithOption(u8, &'static str),
}

impl Arity {
    /// Whether `count` arguments satisfy it.
    pub const fn accepts(self, count: usize) -> bool {
        match self {
            Self::Exactly(wanted) => count == wanted as usize,
            Self::AtLeast(wanted) => count >= wanted as usize,
            Self::WithOption(wanted, _) => count == wanted as usize || count == wanted as usize + 1,
        }
    }

    /// Like [`Self::accepts`], and checks the word of [`Self::WithOption`].
    #[inline]
    pub fn accepts_line(self, words: &[&[u8]]) -> bool {
        match self {
            Self::WithOption(wanted, option)
                if let [last] = words.get(wanted.into()..).unwrap_or_default() =>
            {
                last.eq_ignore_ascii_case(option.as_bytes())
            }
            _ => self.accepts(words.len()),
        }
    }

    /// The number that `COMMAND INFO` prints: negative for a minimum.
    pub const fn wire(self) -> i64 {
        match self {
            Self::Exactly(wanted) | Self::WithOption(wanted, _) => wanted as i64,
            Self::AtLeast(wanted) => -(wanted as i64),
        }
    }
}

/// The command groups of Redis's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// Commands on keys of any type.
    Generic,
    /// Strings.
    String,
    /// Lists.
    List,
    /// Sets.
    Set,
    /// Sorted sets.
    SortedSet,
    /// Hashes.
    Hash,
    /// Publish and subscribe.
    PubSub,
    /// MULTI, EXEC and related commands.
    Transactions,
    /// The connection itself.
    Connection,
    /// The server itself.
    Server,
    /// Lua scripts and functions.
    Scripting,
    /// HyperLogLog.
    HyperLogLog,
    /// Cluster management.
    Cluster,
    /// Geographic sets.
    Geo,
    /// Streams.
    Stream,
    /// Bitmaps and bit fields.
    Bitmap,
    /// Commands that Redis implements in modules.
    Module,
    /// Commands for Sentinel-aware clients.
    Sentinel,
}

impl Group {
    /// The name in `COMMAND DOCS`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Generic => "generic",
            Self::String => "string",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "sorted-set",
            Self::Hash => "hash",
            Self::PubSub => "pubsub",
            Self::Transactions => "transactions",
            Self::Connection => "connection",
            Self::Server => "server",
            Self::Scripting => "scripting",
            Self::HyperLogLog => "hyperloglog",
            Self::Cluster => "cluster",
            Self::Geo => "geo",
            Self::Stream => "stream",
            Self::Bitmap => "bitmap",
            Self::Module => "module",
            Self::Sentinel => "sentinel",
        }
    }
}

/// The metadata of an engine or server command.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// The name in lower case; for a subcommand, its own word only.
    pub name: &'static str,
    /// Its documentation group.
    pub group: Group,
    /// How many arguments it takes.
    pub arity: Arity,
    /// What it does and where it may run.
    pub flags: Flags,
    pub(crate) rules: Rules,
    /// ACL categories beyond those that follow from flags and group.
    pub categories: Categories,
    /// ACL categories that its flags and group imply, but that Redis does not assign to it.
    pub not_among: Categories,
    /// Command tips: routing and reply hints for cluster clients.
    pub tips: &'static [&'static str],
    /// Where its keys are.
    pub keys: &'static [KeySpec],
    /// Finds the keys where `keys` cannot describe them exactly. See [`Spec::key_accesses`].
    pub key_finder: Option<KeyFinder>,
    /// The keys that it may use without naming them.
    pub unnamed_keys: UnnamedKeys,
    /// The documentation for `COMMAND DOCS`.
    pub docs: Docs,
}

/// A command and its handler. `R` is [`crate::Handler`] or the server's handler type.
#[derive(Clone, Copy, Debug)]
pub struct Command<R: 'static> {
    /// Its metadata.
    pub spec: Spec,
    /// Its handler. A container's handler runs when no subcommand matches.
    pub run: R,
    /// Its subcommands, when it is a container such as `OBJECT`.
    pub subcommands: &'static [Command<R>],
}

impl<R: Copy + 'static> Command<R> {
    /// Creates a command with default metadata.
    pub const fn new(name: &'static str, group: Group, run: R) -> Self {
        let spec = Spec {
            name,
            group,
            arity: Arity::AtLeast(1),
            flags: Flags::NONE,
            rules: Rules::UNDECLARED,
            categories: Categories::NONE,
            not_among: Categories::NONE,
            tips: &[],
            keys: &[],
            key_finder: None,
            unnamed_keys: UnnamedKeys::None,
            docs: Docs::NONE,
        };
        Self {
            spec,
            run,
            subcommands: &[],
        }
    }

    /// Sets the number of arguments.
    pub const fn arity(mut self, arity: Arity) -> Self {
        self.spec.arity = arity;
        self
    }

    /// Adds flags.
    pub const fn flags(mut self, flags: Flags) -> Self {
        self.spec.flags = self.spec.flags.with(flags);
        self
    }

    /// Marks it as taking constant or logarithmic time.
    pub const fn fast(self) -> Self {
        self.flags(Flags::FAST)
    }

    /// Promises that its effects do not grow with the stored data. See [`Flags::LOGS_ARGUMENTS`].
    pub(crate) const fn logs_arguments(self) -> Self {
        self.flags(Flags::LOGS_ARGUMENTS)
    }

    /// Promises that its effect keeps its meaning on any value. See [`Flags::ACCUMULATES`].
    pub(crate) const fn accumulates(self) -> Self {
        self.flags(Flags::ACCUMULATES)
    }

    /// Adds ACL categories.
    pub const fn categories(mut self, categories: Categories) -> Self {
        self.spec.categories = self.spec.categories.with(categories);
        self
    }

    /// Excludes ACL categories that its flags and group imply.
    pub const fn not_among(mut self, categories: Categories) -> Self {
        self.spec.not_among = categories;
        self
    }

    /// Sets the command tips that `COMMAND INFO` reports.
    pub const fn tips(mut self, tips: &'static [&'static str]) -> Self {
        self.spec.tips = tips;
        self
    }

    /// Sets its key specifications.
    pub const fn keys(mut self, keys: &'static [KeySpec]) -> Self {
        self.spec.keys = keys;
        self
    }

    /// Sets a function that finds its keys. A command needs one if a keyword introduces a key, or
    /// if its options decide between reading and writing.
    pub const fn key_finder(mut self, find: KeyFinder) -> Self {
        self.spec.key_finder = Some(find);
        self
    }

    /// Declares the keys that it may use without naming them.
    pub const fn unnamed_keys(mut self, keys: UnnamedKeys) -> Self {
        self.spec.unnamed_keys = keys;
        self
    }

    /// Gives it subcommands.
    pub const fn subcommands(mut self, subcommands: &'static [Command<R>]) -> Self {
        self.subcommands = subcommands;
        self
    }

    /// Sets the documentation for `COMMAND DOCS`.
    pub const fn doc(
        mut self,
        since: &'static str,
        complexity: &'static str,
        summary: &'static str,
        arguments: &'static [Argument],
    ) -> Self {
        self.spec.docs = Docs {
            since,
            complexity,
            summary,
            arguments,
            deprecated: None,
            is_of_the_system: false,
        };
        self
    }

    /// Marks it as an internal command for servers and tests (`syscmd`).
    pub const fn of_the_system(mut self) -> Self {
        self.spec.docs.is_of_the_system = true;
        self
    }

    /// Marks it as deprecated, and names its replacement.
    pub const fn deprecated(mut self, since: &'static str, replaced_by: &'static str) -> Self {
        self.spec.docs.deprecated = Some((since, replaced_by));
        self
    }
}

impl Spec {
    /// Whether only Holdfast has it. Its documentation then names a release of Holdfast, and Redis has
    /// no version 0.
    pub fn is_own(&self) -> bool {
        self.docs.since.starts_with("0.")
    }

    /// The format level from which every node knows it, so that ACL rules may name it.
    pub fn known_since(&self) -> FormatLevel {
        match self.docs.since {
            "0.9.0" | "8.10.0" | "8.12.0" => FormatLevel::TEN,
            _ => FormatLevel::ONE,
        }
    }

    /// Whether the positions of its keys depend on the arguments (`movablekeys` in `COMMAND INFO`).
    pub fn keys_are_movable(&self) -> bool {
        self.keys.iter().any(KeySpec::is_movable)
    }

    /// All its ACL categories, both derived and declared.
    pub fn all_categories(&self) -> Categories {
        Categories::derived(self.flags, self.group)
            .without(self.not_among)
            .with(self.categories)
    }
}
