//! The CONFIG command. The options are defined in `holdfast_config`, and `node::settings` changes
//! them.

use std::collections::BTreeMap;

use holdfast_config::options::{self, Definition};
use holdfast_config::rewrite::Added;
use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags, Group, Routing};
use holdfast_engine::pattern::{Case, matches_with};
use holdfast_engine::{Args, CommandError};

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::file_writes;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{ANYTIME, no_subcommand, write_help};
use crate::node::logins;
use crate::node::settings::provisional;
use crate::node::settings::{self, change};

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[CONFIG];

const CONFIG: Command<ServerHandler> = command("config", no_subcommand)
    .arity(AtLeast(2))
    .subcommands(&[GET, SET, SET_LOCAL, UNSET, REWRITE, RESETSTAT, HELP])
    .databases(Databases::None)
    .doc(
        "2.0.0",
        "Depends on the subcommand",
        "Reads and changes the configuration.",
        &[],
    );

const ADMIN: Flags = ANYTIME.with(Flags::ADMIN);
const READS_SETTINGS: Flags = ADMIN.with(Flags::READS_OWN_WRITES);

const PAIRS: &[Argument] = &[Argument::block(
    "parameter_value",
    &[Argument::string("parameter"), Argument::string("value")],
)
.multiple()];

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Server, run)
}

const GET: Command<ServerHandler> = command("get", get)
    .arity(AtLeast(3))
    .flags(READS_SETTINGS)
    .flags(Flags::ALLOW_EACH_SHARD)
    .flags(Flags::UNAUDITED)
    .doc(
        "2.0.0",
        "O(N) in the options",
        "Returns the options whose names match the patterns, with their values.",
        &[Argument::block("parameter", &[Argument::string("parameter")]).multiple()],
    );

const SET: Command<ServerHandler> = command("set", set)
    .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
    .arity(AtLeast(4))
    .flags(ADMIN)
    .flags(Flags::ALLOW_EACH_SHARD)
    .routing(Routing::SetsOptions)
    .doc(
        "2.0.0",
        "O(N) in the options given",
        "Sets options atomically: if one is invalid, none changes.",
        PAIRS,
    );

const SET_LOCAL: Command<ServerHandler> = command("set-local", set_local)
    .arity(AtLeast(4))
    .flags(ADMIN.with(Flags::ALLOW_BUSY))
    .routing(Routing::SetsLocalOptions)
    .doc(
        "0.2.0",
        "O(N) in the options given",
        "Sets options on this node only, even those that CONFIG SET replicates.",
        PAIRS,
    );

const UNSET: Command<ServerHandler> = command("unset", unset)
    .arity(AtLeast(3))
    .flags(ADMIN)
    .routing(Routing::UnsetsOptions)
    .doc(
        "0.2.0",
        "O(N) in the options given",
        "Removes replicated values, so that each node's file and command line apply again.",
        &[Argument::string("parameter").multiple()],
    );

const REWRITE: Command<ServerHandler> = command("rewrite", rewrite_file)
    .arity(Exactly(2))
    .flags(READS_SETTINGS)
    .doc(
        "2.8.0",
        "O(N) in the options",
        "Writes the current options to the configuration file.",
        &[],
    );

const RESETSTAT: Command<ServerHandler> = command("resetstat", reset_statistics)
    .arity(Exactly(2))
    .flags(ADMIN)
    .doc(
        "2.0.0",
        "O(N) in the commands",
        "Resets the counters of INFO.",
        &[],
    );

const HELP: Command<ServerHandler> = command("help", help)
    .arity(Exactly(2))
    .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
    .doc("5.0.0", "O(1)", "Lists the subcommands.", &[]);

fn get(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let patterns = args.take_rest();
    let sees_secrets = logins::check_sees_secrets(session);
    let is_unchecked = sees_secrets.is_err();
    let is_withheld = |definition: &Definition, text: &[u8]| {
        is_unchecked && definition.is_secret() && !text.is_empty()
    };
    let settings = &core.config.settings;
    let named = BTreeMap::from_iter(patterns.iter().filter_map(|it| options::find(it)));
    // A pattern leaves such an option out, so that the others can be read.
    if (named.iter()).any(|(&place, it)| is_withheld(it, &settings.at(place).text)) {
        return sees_secrets;
    }
    // An option that is requested by its exact name is returned in the client's spelling.
    let shown_as = |definition: &Definition, name: &'static str| {
        let name = name.as_bytes();
        let matches =
            |pattern: &&&[u8]| !definition.is_hidden && matches_with(pattern, name, Case::Ignored);
        let asked = patterns.iter().find(|it| it.eq_ignore_ascii_case(name));
        asked
            .copied()
            .or_else(|| patterns.iter().any(|it| matches(&it)).then_some(name))
    };
    let candidates: Vec<_> = match named.len() == patterns.len() {
        true => named.into_iter().collect(),
        false => options::all().enumerate().collect(),
    };
    session.out.reply.map_of(|reply| {
        let mut count = 0;
        for (place, definition) in candidates {
            let value = settings.at(place);
            if is_withheld(definition, &value.text) {
                continue;
            }
            for name in definition
                .names()
                .filter_map(|name| shown_as(definition, name))
            {
                reply.bulk(name);
                reply.bulk(&value.text);
                count += 1;
            }
        }
        count
    });
    Ok(())
}

fn set(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    change::set(core, session, change::pairs(args.take_rest())?)?;
    session.out.reply.ok();
    Ok(())
}

fn set_local(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    change::set_local(core, session, change::pairs(args.take_rest())?)?;
    session.out.reply.ok();
    Ok(())
}

fn unset(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    change::unset(core, session, args.take_rest())?;
    session.out.reply.ok();
    Ok(())
}

fn rewrite_file(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    rewrite_with(core, session, Added::Changed)
}

/// Rewrites the configuration file and replies.
pub(super) fn rewrite_with(
    core: &mut Core,
    session: &mut Session,
    added: Added,
) -> Result<(), CommandError> {
    let path = core.config.file.clone();
    let path = path.ok_or(CommandError::ConfigWithoutFile)?;
    let (rewrite, settings) = (core.files.rewrite, core.config.settings.clone());
    let saved = settings.clone();
    let undo_log = provisional::saved::begin_rewrite(core);
    let write = move || {
        provisional::saved::write(&path, &undo_log)?;
        rewrite(&path, &settings, added)
    };
    let name = match added {
        Added::Changed => "config|rewrite",
        Added::All => "debug",
    };
    file_writes::write(core, session, name, write, move |core, written| {
        written.map_err(|error| CommandError::ConfigRewrite(error.to_string().into()))?;
        let saved = provisional::saved::in_file(core, saved);
        settings::note_saved(core, &saved);
        Ok(())
    })
}

fn reset_statistics(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    core.stats.reset();
    core.clients.users_mut().log.counts = Default::default();
    core.group.snapshots_mut().facts.longest_step = std::time::Duration::ZERO;
    core.clients.io_threads().reset_stats();
    core.lazy_free.reset();
    core.defrag.reset_stats();
    core.group.keyspace_mut().stats = Default::default();
    core.group.keyspace().observed.reset_lookups();
    for command in core.execution.registry().iter() {
        for command in std::iter::once(command).chain(&command.subcommands) {
            command.calls.reset();
            command.slow_calls.reset();
        }
    }
    session.out.reply.ok();
    Ok(())
}

fn help(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    write_help(
        session,
        "CONFIG",
        &[
            "GET <pattern> [<pattern> ...]",
            "    Returns the options that match, with their values.",
            "SET <option> <value> [<option> <value> ...]",
            "    Sets options atomically: if one is invalid, none changes.",
            "SET-LOCAL <option> <value> [<option> <value> ...]",
            "    Like SET, but never replicates: it changes this node only.",
            "UNSET <option> [<option> ...]",
            "    Removes replicated values, so that each node's file and command line apply again.",
            "REWRITE",
            "    Writes the current options to the configuration file.",
            "RESETSTAT",
            "    Resets the counters of INFO.",
        ],
    );
    Ok(())
}
