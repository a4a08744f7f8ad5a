//! The MIGRATE command: sends keys to another server, and deletes them here once the target has
//! acknowledged them. This module parses the options, and [`crate::migration::migrate`] does the
//! transfer.

use std::ops::Range;
use std::time::Duration;

use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{
    Argument, ArgumentKind, Categories, Command, Flags, Group, KeyAccess, KeySpec,
};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::{Args, CommandError};

use crate::client::session::Session;
use crate::migration::state::migrating_keys::{
    Existing, Login, MigrationRequest, Originals, Target,
};
use crate::node::core::Core;
use crate::node::effects::internal;
use crate::node::exec::blocking;
use crate::node::handlers::ServerHandler;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[MIGRATE];

const MIGRATE: Command<ServerHandler> =
    Command::<ServerHandler>::new("migrate", Group::Generic, migrate)
        .tips(&["nondeterministic_output"])
        .arity(AtLeast(6))
        .flags(Flags::WRITE.with(Flags::ACTS_OUTSIDE_LOG))
        .categories(Categories::DANGEROUS)
        .keys(&[
            KeySpec::TAKE.index(3),
            KeySpec::TAKE.after("KEYS", -2).range(-1, 1).incomplete(),
        ])
        .key_finder(migrate_keys)
        .doc(
            "2.6.0",
            "O(N) in the size of the values, most of it on another thread",
            "Moves keys to another server, and deletes them here once it has acknowledged them.",
            ARGUMENTS,
        );

const ARGUMENTS: &[Argument] = &[
    Argument::string("host"),
    Argument::integer("port"),
    Argument::one_of(
        "key_or_empty_string",
        &[Argument::key("key"), Argument::word("empty_string", "")],
    ),
    Argument::integer("destination-db"),
    Argument::integer("timeout"),
    Argument::word("copy", "COPY").optional(),
    Argument::word("replace", "REPLACE").optional(),
    Argument::one_of(
        "authentication",
        &[
            Argument::string("password").token("AUTH").optional(),
            Argument::block(
                "username_password",
                &[Argument::string("username"), Argument::string("password")],
            )
            .token("AUTH2")
            .optional(),
        ],
    )
    .optional(),
    Argument::new("key", ArgumentKind::Key(1))
        .token("KEYS")
        .optional()
        .multiple(),
];

/// The timeout that replaces a zero or negative one.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(1);

struct Options<'a> {
    originals: Originals,
    existing: Existing,
    login: Option<Login>,
    /// The arguments after KEYS, which is always the last option.
    names: Option<&'a [&'a [u8]]>,
}

impl<'a> Options<'a> {
    fn read(args: &mut Args<'a>) -> Result<Self, CommandError> {
        let mut options = Self {
            originals: Originals::Removed,
            existing: Existing::Kept,
            login: None,
            names: None,
        };
        while !args.is_done() {
            if args.accept("COPY") {
                options.originals = Originals::Kept;
            } else if args.accept("REPLACE") {
                options.existing = Existing::Replaced;
            } else if args.remaining() >= 2 && args.accept("AUTH") {
                let password = args.next()?.into();
                let user = None;
                options.login = Some(Login { user, password });
            } else if args.remaining() >= 3 && args.accept("AUTH2") {
                let user = Some(args.next()?.into());
                let password = args.next()?.into();
                options.login = Some(Login { user, password });
            } else if args.accept("KEYS") {
                options.names = Some(args.take_rest());
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }
}

fn migrate_keys(arguments: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    let positions = key_positions(arguments).filter(|&at| at < arguments.len());
    positions.map(|at| (at, KeySpec::TAKE.access)).collect()
}

/// Returns the position of the single key, or of the keys after KEYS if that key is empty. Skips
/// the values of other options.
fn key_positions(arguments: &[&[u8]]) -> Range<usize> {
    const KEY: usize = 3;
    let mut at = 6;
    while let Some(word) = arguments.get(at) {
        match word.to_ascii_lowercase().as_slice() {
            b"keys" if arguments.get(KEY).is_some_and(|key| key.is_empty()) => {
                return at + 1..arguments.len();
            }
            b"keys" => return 0..0,
            b"auth" => at += 1,
            b"auth2" => at += 2,
            _ => {}
        }
        at += 1;
    }
    KEY..KEY + 1
}

fn migrate(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let (host, port, key) = (args.next()?, args.next()?, args.next()?);
    let (database, timeout) = (args.next()?, args.next()?);
    let options = Options::read(args)?;
    let key = [key];
    let names = match options.names {
        Some(_) if !key[0].is_empty() => return Err(CommandError::MigrateKeyNotEmpty),
        Some(names) => names,
        None => key.as_slice(),
    };
    let number = |text| holdfast_engine::number::parse_i64(text);
    let timeout_ms = number(timeout).ok_or(CommandError::NotAnInteger)?;
    let database = number(database).ok_or(CommandError::NotAnInteger)?;
    let timeout = match u64::try_from(timeout_ms) {
        Ok(ms @ 1..) => Duration::from_millis(ms),
        _ => DEFAULT_TIMEOUT,
    };
    touch_keys(core, session.database, names)?;
    // Nothing is sent until all writes executed so far have committed.
    session.need = core.group.keyspace().dirty.need_of_all();
    let target = Target {
        host: String::from_utf8_lossy(host).into_owned(),
        port: number(port),
        database,
        timeout,
        login: options.login,
        existing: options.existing,
        tls: core.config.tls.for_migration(),
    };
    let order = MigrationRequest::new(core, session, names, target, options.originals);
    if order.is_empty() {
        session.out.reply.simple("NOKEY");
        return Ok(());
    }
    if !session.may_block {
        return Err(CommandError::MigrateInside);
    }
    let count_max = core.config.transfers.migrations_count_max;
    core.features.migration.migrating_keys_mut().begin(
        &mut core.group.keyspace_mut().interest,
        names,
        order,
        count_max,
    )?;
    blocking::block_for_work(core, session, args.all());
    Ok(())
}

/// Removes the expired keys, and updates the access time of the others.
fn touch_keys(
    core: &mut Core,
    database: DatabaseIndex,
    names: &[&[u8]],
) -> Result<(), CommandError> {
    if names.is_empty() {
        return Ok(());
    }
    let arguments = [&[b"TOUCH".as_slice()], names].concat();
    internal::execute(core, database, &arguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_extraction_reports_the_keys_that_are_migrated() {
        const WORDS: [&[u8]; 6] = [b"COPY", b"replace", b"AUTH", b"auth2", b"KEYS", b"k"];
        let mut tails: Vec<Vec<&[u8]>> = vec![Vec::new()];
        for length in 0..5 {
            let shorter = tails.iter().filter(|tail| tail.len() == length);
            let longer = shorter.flat_map(|tail| WORDS.map(|word| [tail, &[word][..]].concat()));
            tails.extend(longer.collect::<Vec<_>>());
        }
        for tail in &tails {
            for key in [&b""[..], b"KEYS"] {
                let Ok(options) = Options::read(&mut Args::new(tail, 0)) else {
                    continue;
                };
                let migrated = match options.names {
                    Some(_) if !key.is_empty() => Vec::new(),
                    Some(names) => names.to_vec(),
                    None => vec![key],
                };
                let head: [&[u8]; 6] = [b"MIGRATE", b"host", b"1", key, b"0", b"5"];
                let arguments = [&head[..], tail].concat();
                let found = MIGRATE.spec.key_accesses(&arguments).into_iter();
                let found: Vec<&[u8]> = found.map(|(at, _)| arguments[at]).collect();
                assert_eq!(found, migrated, "{}", arguments.join(&b' ').escape_ascii());
            }
        }
    }
}
