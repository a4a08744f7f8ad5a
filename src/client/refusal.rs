//! The errors with which the server answers a command instead of running it.

use holdfast_engine::CommandError;
use holdfast_engine::options::Compatibility;
use thiserror::Error;

/// The error for a write that was executed, but whose commit this node cannot confirm.
pub(crate) const UNKNOWN_OUTCOME: &str = "UNKNOWN this command may or may not have been applied: this node lost leadership before it was committed";

/// The error for a script that was still running when its leader was lost.
pub(crate) const SCRIPT_STOPPED: &str =
    "ERR Script stopped, because its leader was lost after busy-reply-threshold. It had no effect.";

/// The error for a command that has found no leader, and has had no effect.
pub(crate) const NO_LEADER: &str =
    "CLUSTERDOWN no leader is known: an election is in progress, or there is no quorum";

/// The error for a write on a replica of a Redis server.
pub(crate) const READ_ONLY: &str = "READONLY You can't write against a read only replica.";

/// The error for a read while the link to the primary is down and stale reads are disabled.
pub(crate) const PRIMARY_DOWN: &str =
    "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.";

/// The error for a write that needs memory, above `maxmemory`.
const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// The same, above the user's own limit.
pub(crate) const OUT_OF_USER_MEMORY: &str =
    "OOM command not allowed when used memory > this user's limit in 'holdfast-maxmemory-users'.";

/// The same, near the limit of the whole process.
pub(crate) const OUT_OF_PROCESS_MEMORY: &str = "OOM command not allowed when used memory > the container's limit in 'holdfast-process-memory-max'.";

/// How much of an unknown command is quoted in its error.
const SHOWN_BYTES_MAX: usize = 128;

/// Why a command was not run.
#[derive(Debug, Error)]
pub(crate) enum Refusal {
    #[error("ERR unknown command '{name}', with args beginning with: {args}")]
    UnknownCommand { name: String, args: String },
    #[error("ERR unknown subcommand '{subcommand}'. Try {container} HELP.")]
    UnknownSubcommand {
        subcommand: String,
        container: String,
    },
    #[error("ERR wrong number of arguments for '{0}' command")]
    Arity(&'static str),
    #[error("NOAUTH Authentication required.")]
    NotAuthenticated,
    #[error("{0}")]
    Denied(String),
    #[error("LOADING Redis is loading the dataset in memory")]
    Loading,
    #[error(
        "LOADING the data is below format level 9 until a leader raises it; the server log says what this node waits for"
    )]
    OldLevel,
    #[error("{NO_LEADER}")]
    NoLeader,
    #[error(
        "EXECABORT Transaction discarded: '{0}' must run on this follower, but the other commands must run on the leader"
    )]
    Divided(&'static str),
    #[error("{0}")]
    Busy(CommandError),
    #[error("{0}")]
    Once(CommandError),
    #[error("{0}")]
    Cluster(CommandError),
    #[error("{OUT_OF_MEMORY}")]
    OutOfMemory,
    #[error("{0}")]
    NotWritable(&'static str),
    #[error("{PRIMARY_DOWN}")]
    PrimaryDown,
    #[error(
        "ERR Can't execute '{0}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
    )]
    SubscriberMode(&'static str),
    #[error("ERR Replica can't interact with the keyspace")]
    IsReplica,
    #[error("ERR Command not allowed inside a transaction")]
    NotInTransaction,
    #[error(
        "ERR {0} command not allowed. If the {1} option is set to \"local\", you can run it from a local connection, \
         otherwise you need to set this option in the configuration file, and then restart the server."
    )]
    Protected(&'static str, &'static str),
    #[error(
        "ERR the transaction holds more than {0} bytes of commands (holdfast-transaction-bytes-max)"
    )]
    TransactionTooLarge(usize),
    #[error("EXECABORT Transaction discarded because of: {}", without_code(.0))]
    ExecRefused(Box<Refusal>),
}

impl Refusal {
    /// The text on the wire. `Display` gives that of Redis 7.0.
    pub(crate) fn text(&self, compatibility: Compatibility) -> String {
        match self {
            Self::UnknownCommand { name, args } if compatibility.is_eight() && args.is_empty() => {
                format!("ERR unknown command '{name}'")
            }
            _ => self.to_string(),
        }
    }

    /// Refuses DEBUG or MODULE, which one option enables together.
    pub(crate) fn protected(name: &str) -> Self {
        let shown = if name == "debug" { "DEBUG" } else { "MODULE" };
        Self::Protected(shown, "enable-debug-command")
    }

    pub(crate) fn unknown_command(arguments: &[&[u8]]) -> Self {
        let name = arguments.first().copied().unwrap_or_default();
        let mut args = String::new();
        for argument in arguments.iter().skip(1) {
            if args.len() >= SHOWN_BYTES_MAX {
                break;
            }
            // Redis shows them as C strings.
            let argument = argument.split(|byte| *byte == 0).next().unwrap_or_default();
            let shown = argument
                .get(..SHOWN_BYTES_MAX - args.len())
                .unwrap_or(argument);
            args.push_str(&format!("'{}' ", String::from_utf8_lossy(shown)));
        }
        Self::UnknownCommand {
            name: shortened(name, SHOWN_BYTES_MAX),
            args,
        }
    }

    pub(crate) fn unknown_subcommand(container: &str, arguments: &[&[u8]]) -> Self {
        Self::UnknownSubcommand {
            subcommand: shortened(
                arguments.get(1).copied().unwrap_or_default(),
                SHOWN_BYTES_MAX,
            ),
            container: container.to_ascii_uppercase(),
        }
    }
}

/// A limit above which writes that need memory are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemoryLimit {
    /// `maxmemory`.
    Node,
    /// The user's entry in `holdfast-maxmemory-users`.
    User,
    /// `holdfast-process-memory-max`.
    Process,
}

impl MemoryLimit {
    /// The error for such a write.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Node => OUT_OF_MEMORY,
            Self::User => OUT_OF_USER_MEMORY,
            Self::Process => OUT_OF_PROCESS_MEMORY,
        }
    }

    pub(crate) const fn refusal(self) -> Refusal {
        match self {
            Self::Node => Refusal::OutOfMemory,
            Self::User | Self::Process => Refusal::NotWritable(self.text()),
        }
    }
}

fn without_code(refusal: &Refusal) -> String {
    let text = refusal.to_string();
    text.trim_prefix("ERR ").to_owned()
}

fn shortened(text: &[u8], bytes_max: usize) -> String {
    String::from_utf8_lossy(text.get(..bytes_max).unwrap_or(text)).into_owned()
}
