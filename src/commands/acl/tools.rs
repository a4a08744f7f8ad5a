//! The ACL subcommands that help to write rules: CAT, DRYRUN and GENPASS.

use std::rc::Rc;

use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{Argument, Categories, Command};
use holdfast_engine::{Args, CommandError};

use super::{READ_FLAGS, command, shown};
use crate::client::acl::categories;
use crate::client::calls::Call;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ANYTIME;
use crate::node::handlers::ServerHandler;

const BITS_MAX: i64 = 4096;
const BITS_DEFAULT: i64 = 256;

pub(super) const CAT: Command<ServerHandler> =
    command("cat", cat).arity(AtLeast(2)).flags(ANYTIME).doc(
        "6.0.0",
        "O(N) in the commands",
        "Lists the categories, or the commands of one.",
        &[Argument::string("categoryname").optional()],
    );

pub(super) const DRYRUN: Command<ServerHandler> = command("dryrun", dry_run)
    .arity(AtLeast(4))
    .flags(READ_FLAGS)
    .doc(
        "7.0.0",
        "O(1).",
        "Checks whether a user may run a command, without running it.",
        &[
            Argument::string("username"),
            Argument::string("command"),
            Argument::string("arg").optional().multiple(),
        ],
    );

pub(super) const GENPASS: Command<ServerHandler> = command("genpass", generate_password)
    .arity(AtLeast(2))
    .flags(ANYTIME)
    .doc(
        "6.0.0",
        "O(1)",
        "Generates a random password.",
        &[Argument::integer("bits").optional()],
    );

fn cat(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let reply = &mut session.out.reply;
    match args.take_rest() {
        [] => {
            let mut names: Vec<_> = Categories::NAMES.iter().map(|(_, name)| *name).collect();
            names.extend(categories::EMPTY);
            // A Redis 7.0 program may expect a rule for a listed category to read back unchanged.
            if core.config.engine.compatibility.is_eight() {
                names.extend(categories::BY_PREFIX.map(|(name, _)| name));
            }
            reply.array(names.len());
            for name in names {
                reply.bulk(name.as_bytes());
            }
        }
        [name] if categories::is_empty(name) => reply.array(0),
        [name] if let Some(commands) = categories::by_prefix(core.execution.registry(), name) => {
            reply.array(commands.len());
            for command in commands {
                reply.bulk(command.full_name.as_bytes());
            }
        }
        [name] => {
            let unknown = || CommandError::UnknownCategory(shown(name));
            let category = categories::named(name).ok_or_else(unknown)?;
            let mut names = Vec::new();
            for command in core.execution.registry().iter() {
                add_if_in_category(command, category, &mut names);
            }
            reply.array(names.len());
            for name in names {
                reply.bulk(name.as_bytes());
            }
        }
        _ => {
            return Err(args.wrong_arguments("ACL"));
        }
    }
    Ok(())
}

fn add_if_in_category(command: &Registered, category: Categories, names: &mut Vec<&'static str>) {
    if command.categories().has(category) {
        names.push(command.full_name);
    }
    for subcommand in &command.subcommands {
        add_if_in_category(subcommand, category, names);
    }
}

fn dry_run(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let name = args.next()?;
    let user = core.clients.users().named(name);
    let user = user.ok_or_else(|| CommandError::UserNotFound(shown(name)))?;
    let words = args.take_rest();
    let registry = Rc::clone(core.execution.registry());
    let Some(call @ Call { command, .. }) = Call::resolve(&registry, words) else {
        let name = words.first().copied().unwrap_or_default();
        return Err(CommandError::CommandNotFound(shown(name)));
    };
    if !command.arity().accepts(words.len()) {
        return Err(CommandError::WrongArity(command.full_name.into()));
    }
    let (keyspace, selected) = (core.group.keyspace(), session.database);
    let denial = call.find_map(|command, words| {
        let denied = user
            .check(&registry, command, words, keyspace, selected)
            .err()?;
        Some(denied.dry_run_text(core.compatibility(), name, command, words))
    });
    match denial {
        None => session.out.reply.ok(),
        Some(text) => session.out.reply.bulk(&text),
    }
    Ok(())
}

fn generate_password(
    _core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let bits = match args.remaining() {
        0 => BITS_DEFAULT,
        1 => args.next_i64()?,
        _ => {
            return Err(args.wrong_arguments("ACL"));
        }
    };
    if !(1..=BITS_MAX).contains(&bits) {
        return Err(CommandError::PasswordBits);
    }
    let digits = usize::try_from(bits.unsigned_abs().div_ceil(4)).unwrap_or_default();
    let mut bytes = vec![0; digits.div_ceil(2)];
    fill_random(&mut bytes).map_err(|_| CommandError::NoRandomness)?;
    let text = hex::encode(bytes);
    session
        .out
        .reply
        .bulk(text.get(..digits).unwrap_or_default().as_bytes());
    Ok(())
}

/// Fills a buffer from the operating system's random number generator.
fn fill_random(bytes: &mut [u8]) -> std::io::Result<()> {
    let mut filled = 0;
    while let Some(rest) = bytes.get_mut(filled..).filter(|rest| !rest.is_empty()) {
        filled += rustix::rand::getrandom(rest, rustix::rand::GetRandomFlags::empty())?;
    }
    Ok(())
}
