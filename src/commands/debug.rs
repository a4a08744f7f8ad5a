//! The DEBUG command, which lets tests and administrators inspect a node and force rare states. It
//! is refused unless `enable-debug-command` allows it.
//!
//! - `data`: subcommands on the whole keyspace (RELOAD, LOADAOF, POPULATE, DIGEST)
//! - `inspect`: subcommands on single values
//! - `protocol`: sample replies of every RESP type

mod data;
mod inspect;
mod protocol;

use std::time::Duration;

use holdfast_config::rewrite::Added;
use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{Command, Flags, Group, Needs, Routing};
use holdfast_engine::{Args, CommandError, number};
use tracing::info;

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::write_help;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[DEBUG];

const DEBUG: Command<ServerHandler> = Command::<ServerHandler>::new("debug", Group::Server, debug)
    .arity(AtLeast(2))
    .flags(handlers::ANYTIME.with(Flags::ADMIN).with(Flags::PROTECTED))
    .flags(Flags::ACTS_OUTSIDE_LOG)
    .needs(Needs::Keys)
    .routing(Routing::Debugs)
    .doc(
        "1.0.0",
        "Depends on the subcommand",
        "Inspects and manipulates server internals, for tests and administrators.",
        &[],
    )
    .of_the_system();

/// The largest value that QUICKLIST-PACKED-THRESHOLD accepts.
const PACKED_THRESHOLD_MAX: u64 = (1 << 32) - 1;
const PACKED_THRESHOLD_DEFAULT: usize = 1 << 30;
/// The longest sleep that DEBUG SLEEP allows.
const SLEEP_SECONDS_MAX: f64 = 3600.0;

/// As in Redis, one handler serves all subcommands, so COMMAND INFO lists none.
fn debug(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let subcommand = args.next()?;
    let name = subcommand.to_ascii_lowercase();
    let reply = &mut session.out.reply;
    match (name.as_slice(), args.take_rest()) {
        (b"help", []) => write_help(session, "DEBUG", HELP),
        (b"set-active-expire", [on]) => {
            core.expiry.is_disabled = !is_on(on);
            reply.ok();
        }
        (b"pause-cron", [on]) => {
            core.debug.cron_is_paused = is_on(on);
            reply.ok();
        }
        (b"quicklist-packed-threshold", [size]) => {
            core.group.keyspace_mut().encodings.list_packed_threshold = packed_threshold(size)?;
            reply.ok();
        }
        (b"sleep", [seconds]) => {
            let seconds = number::parse_f64(seconds).unwrap_or(0.0);
            // Blocking the core thread, and so every client, is the purpose of this command.
            std::thread::sleep(Duration::from_secs_f64(
                seconds.clamp(0.0, SLEEP_SECONDS_MAX),
            ));
            reply.ok();
        }
        (b"log", [message]) => {
            info!(message = %String::from_utf8_lossy(message), "DEBUG LOG");
            reply.ok();
        }
        (b"panic", []) => panic!("DEBUG PANIC was called"),
        (b"error", [text]) => {
            core.stats.count_error(&String::from_utf8_lossy(text));
            reply.error(text);
        }
        (b"protocol", [kind]) => protocol::write(reply, kind)?,
        (b"config-rewrite-force-all", []) => {
            super::config::rewrite_with(core, session, Added::All)?;
        }
        (b"digest", []) => data::digest(core, session),
        (b"reload", options) => data::reload(core, session, options)?,
        (b"loadaof", []) => data::load_aof(core, session)?,
        (b"populate", options @ ([_] | [_, _] | [_, _, _])) => {
            data::populate(core, session, options)?;
        }
        (b"digest-value", keys) => inspect::digest_values(core.group.keyspace(), session, keys),
        (b"object", [key, ..]) => inspect::object(core.group.keyspace(), session, key)?,
        (b"listpack", [key]) => inspect::listpack(core.group.keyspace(), session, key)?,
        (b"htstats", [database, ..]) => {
            inspect::database_stats(core.group.keyspace(), session, database)?;
        }
        (b"htstats-key", [key, ..]) => inspect::value_stats(core.group.keyspace(), session, key)?,
        // REPLYBUFFER, SET-SKIP-CHECKSUM-VALIDATION and CHANGE-REPL-ID are accepted but do nothing:
        // Holdfast does not have the features that they control.
        (b"replybuffer", [what, value]) => reply_buffer(session, what, value)?,
        (b"set-skip-checksum-validation", [_]) => reply.ok(),
        (b"set-disable-deny-scripts", [on]) => {
            core.execution.scripts_mut().allows_noscript_commands = is_on(on);
            reply.ok();
        }
        (b"change-repl-id", []) => reply.ok(),
        _ => {
            return Err(CommandError::SubcommandArguments {
                container: "DEBUG",
                subcommand: String::from_utf8_lossy(subcommand).into(),
            });
        }
    }
    Ok(())
}

/// Parses a switch as Redis does: any nonzero integer means on.
fn is_on(text: &[u8]) -> bool {
    number::parse_i64(text).is_some_and(|number| number != 0)
}

fn packed_threshold(text: &[u8]) -> Result<usize, CommandError> {
    let bytes = memory_bytes(text).filter(|&bytes| bytes <= PACKED_THRESHOLD_MAX);
    match bytes.ok_or(CommandError::PackedThreshold)? {
        0 => Ok(PACKED_THRESHOLD_DEFAULT),
        bytes => usize::try_from(bytes).map_err(|_| CommandError::PackedThreshold),
    }
}

/// Parses a size with a unit, such as `5b`, `10kb` or `1gb`.
fn memory_bytes(text: &[u8]) -> Option<u64> {
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (number, unit) = text.split_at_checked(digits)?;
    let number = u64::try_from(number::parse_i64(number)?).ok()?;
    let unit = match unit.to_ascii_lowercase().as_slice() {
        b"" | b"b" => 1,
        b"k" => 1_000,
        b"kb" => 1 << 10,
        b"m" => 1_000_000,
        b"mb" => 1 << 20,
        b"g" => 1_000_000_000,
        b"gb" => 1 << 30,
        _ => return None,
    };
    number.checked_mul(unit)
}

fn reply_buffer(session: &mut Session, what: &[u8], value: &[u8]) -> Result<(), CommandError> {
    let is_time = what.eq_ignore_ascii_case(b"peak-reset-time");
    if !is_time && !what.eq_ignore_ascii_case(b"resizing") {
        return Err(CommandError::SubcommandArguments {
            container: "DEBUG",
            subcommand: "replybuffer".into(),
        });
    }
    let is_keyword = value.eq_ignore_ascii_case(b"never") || value.eq_ignore_ascii_case(b"reset");
    if is_time && !is_keyword && number::parse_i64(value).is_none() {
        return Err(CommandError::NotAnInteger);
    }
    session.out.reply.ok();
    Ok(())
}

const HELP: &[&str] = &[
    "CHANGE-REPL-ID",
    "    Does nothing. Accepted for compatibility.",
    "CONFIG-REWRITE-FORCE-ALL",
    "    Like CONFIG REWRITE, but also writes options that have their default value.",
    "DIGEST",
    "    Returns a digest of all data. Equal data has equal digests.",
    "DIGEST-VALUE <key> [<key> ...]",
    "    Returns the digest of each key's value.",
    "ERROR <string>",
    "    Returns the string as an error reply.",
    "HTSTATS <dbid>",
    "    Returns the number of keys in a database.",
    "HTSTATS-KEY <key>",
    "    Returns the number of elements in a value's hash table.",
    "LISTPACK <key>",
    "    Checks whether a value is stored as a listpack.",
    "LOADAOF",
    "    Serializes all data and loads it back, like RELOAD.",
    "LOG <message>",
    "    Writes a line to the server's log.",
    "OBJECT <key>",
    "    Returns the encoding and other storage details of a value.",
    "PANIC",
    "    Crashes the process with a panic.",
    "PAUSE-CRON <0|1>",
    "    Pauses or resumes the server's periodic tasks.",
    "POPULATE <count> [<prefix>] [<size>]",
    "    Creates string keys named <prefix>:<number>. Existing keys are kept.",
    "PROTOCOL <type>",
    "    Returns a sample reply of one type: string, integer, double, bignum, null, array, set,",
    "    map, attrib, push, verbatim, true, false.",
    "QUICKLIST-PACKED-THRESHOLD <size>",
    "    Sets the size at which a list element gets its own node. 0 restores the default.",
    "RELOAD [NOSAVE] [NOFLUSH] [MERGE]",
    "    Serializes all data as RDB and loads it back. NOSAVE loads the RDB file on disk",
    "    instead, which replaces the current data unless NOFLUSH is given.",
    "REPLYBUFFER <PEAK-RESET-TIME|RESIZING> <value>",
    "    Does nothing. Accepted for compatibility.",
    "SET-ACTIVE-EXPIRE <0|1>",
    "    Turns background expiry off or on. Keys still expire when they are accessed.",
    "SET-DISABLE-DENY-SCRIPTS <0|1>",
    "    Lets scripts call every command, for tests.",
    "SLEEP <seconds>",
    "    Blocks the server for the given time.",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_units() {
        let sizes = [
            "0", "1b", "100B", "2k", "2kb", "3mb", "1gb", "", "b", "1x", "-1",
        ];
        let read: Vec<_> = sizes
            .iter()
            .map(|text| memory_bytes(text.as_bytes()))
            .collect();
        let want = [0, 1, 100, 2000, 2048, 3 << 20, 1 << 30].map(Some);
        assert_eq!(read, [&want[..], &[None; 4]].concat());
        assert_eq!(packed_threshold(b"0"), Ok(PACKED_THRESHOLD_DEFAULT));
        assert_eq!(packed_threshold(b"4gb"), Err(CommandError::PackedThreshold));
    }
}
