//! CHANGES: creates, drops and lists the rules of change streams.

use holdfast_engine::changes::{self, Rule};
use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Categories, Command, Databases, Flags, Group, Reach};
use holdfast_engine::{Args, CommandError, Keyspace};
use holdfast_resp::Reply;

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{no_subcommand, write_help};
use crate::shards::moves;

pub(super) const COMMANDS: &[Command<ServerHandler>] = &[CHANGES];

const CHANGES: Command<ServerHandler> = command("changes", no_subcommand)
    .arity(AtLeast(2))
    .subcommands(&[CREATE, DROP, LIST, HELP])
    .doc(
        "0.3.0",
        "Depends on the subcommand",
        "Manages change streams.",
        &[],
    );

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Server, run)
}

/// A rule discloses values, so `@write` must not include these commands. Rules never change within
/// a transaction or script, whose entries are made at its end.
const CHANGES_RULES: Flags = Flags::ADMIN
    .with(Flags::NO_SCRIPT)
    .with(Flags::NO_MULTI)
    .with(Flags::MAY_REPLICATE)
    .with(Flags::LOGGED);

const CREATE: Command<ServerHandler> = command("create", create)
    .arity(AtLeast(5))
    .flags(CHANGES_RULES)
    .flags(Flags::ALLOW_EACH_SHARD)
    .reach(Reach::ChangeStream)
    .databases(Databases::Selected)
    .doc(
        "0.3.0",
        "O(N) in the entries of a stream that it continues",
        "Appends each later change of the keys with these prefixes to a stream.",
        &[
            Argument::string("stream"),
            Argument::block("prefixes", &[Argument::string("prefix").token("PREFIX")]).multiple(),
            Argument::string("ops").token("OPS").optional(),
            Argument::one_of(
                "values",
                &[
                    Argument::word("none", "NONE"),
                    Argument::word("new", "NEW"),
                    Argument::word("old", "OLD"),
                    Argument::word("both", "BOTH"),
                ],
            )
            .token("VALUES")
            .optional(),
            Argument::integer("length").token("MAXLEN").optional(),
        ],
    );

const DROP: Command<ServerHandler> = command("drop", drop_rule)
    .arity(Exactly(3))
    .flags(CHANGES_RULES)
    .flags(Flags::ALLOW_EACH_SHARD)
    .reach(Reach::ChangeStream)
    .databases(Databases::Selected)
    .doc(
        "0.3.0",
        "O(1)",
        "Ends the rule of a change stream. The stream stays.",
        &[Argument::string("stream")],
    );

const LIST: Command<ServerHandler> = command("list", list)
    .arity(Exactly(2))
    .flags(
        Flags::NO_SCRIPT
            .with(Flags::REPEATABLE)
            .with(Flags::SAFE_TO_RETRY)
            .with(Flags::REPORTS_STATUS),
    )
    .categories(Categories::STREAM)
    .flags(Flags::ALLOW_EACH_SHARD)
    .doc(
        "0.3.0",
        "O(N) in the rules",
        "Lists the rules of change streams, and what their streams hold.",
        &[],
    );

const HELP: Command<ServerHandler> = command("help", help)
    .arity(Exactly(2))
    .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
    .doc("0.3.0", "O(1)", "Lists the subcommands.", &[]);

fn create(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let rule = Rule::parse(session.database, args)?;
    let rules_before = core.group.keyspace().change_rules.clone();
    let created = changes::create(&mut core.group.engine(), rule);
    core.group.keyspace().observe_all();
    created?;
    if core.group.keyspace().change_rules != rules_before {
        // A move that began without this rule could take its stream along, or let a key expire twice.
        moves::abort_attempt(core, "a change stream was created");
    }
    session.out.reply.ok();
    Ok(())
}

fn drop_rule(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let existed = changes::remove(&mut core.group.engine(), session.database, args.next()?);
    core.group.keyspace().observe_all();
    session.out.reply.integer(existed.into());
    Ok(())
}

fn list(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    let keyspace = core.group.keyspace();
    keyspace.observe_all();
    session.out.reply.array(keyspace.change_rules.iter().len());
    for rule in keyspace.change_rules.iter() {
        describe(keyspace, rule, &mut session.out.reply);
    }
    Ok(())
}

fn describe(keyspace: &Keyspace, rule: &Rule, reply: &mut Reply) {
    let (backlog, ops) = (rule.backlog(keyspace), rule.ops_text());
    let texts = [
        ("name", Some(&*rule.name)),
        ("key", rule.stream.as_deref()),
        ("ops", Some(ops.as_bytes())),
        ("values", Some(rule.values_text().as_bytes())),
    ];
    let numbers = [
        ("db", rule.database.0.into()),
        ("maxlen", rule.length_max.unwrap_or(0)),
        ("length", backlog.length),
        ("groups", backlog.groups_count as u64),
        ("oldest-age-ms", backlog.oldest_age_ms),
    ];
    let awaited: Vec<_> = rule.awaited_groups(keyspace).collect();
    let warning = rule.warning(keyspace);
    let notes_count = usize::from(!awaited.is_empty()) + usize::from(warning.is_some());
    reply.map(texts.len() + 1 + numbers.len() + notes_count);
    for (name, text) in texts {
        reply.bulk(name.as_bytes());
        reply.bulk_or_null(text);
    }
    reply.bulk(b"prefixes");
    reply.array(rule.prefixes.len());
    for prefix in &rule.prefixes {
        reply.bulk(prefix);
    }
    for (name, number) in numbers {
        reply.bulk(name.as_bytes());
        reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
    }
    if !awaited.is_empty() {
        reply.bulk(b"awaited-groups");
        reply.array(awaited.len());
        for group in awaited {
            reply.bulk(group);
        }
    }
    if let Some(warning) = warning {
        reply.bulk(b"warning");
        reply.bulk(warning.as_bytes());
    }
}

fn help(_: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    let lines = [
        "CREATE <stream> PREFIX <prefix> [PREFIX ...] [OPS <op>,...] [VALUES NONE|NEW|OLD|BOTH] [MAXLEN <n>]",
        "    Appends each later change of the keys with these prefixes to <stream>. The ops are put,",
        "    ttl, del, expired and evicted. The defaults are all ops but ttl, and VALUES NEW.",
        "DROP <stream>",
        "    Ends the rule. The stream stays.",
        "LIST",
        "    Lists each rule, with the key of its stream, its length and the age of its oldest entry.",
    ];
    write_help(session, "CHANGES", &lines);
    Ok(())
}
