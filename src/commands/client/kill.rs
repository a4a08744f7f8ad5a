//! CLIENT KILL, in its old form (one address) and its new form (filters).

use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{Argument, Command, Flags};
use holdfast_engine::{Args, CommandError, number};

use super::command;
use super::survey::{self, NODE, TYPES, read_node, read_type};
use crate::client::filter::ClientFilter;
use crate::client::forwarding::survey::{Action, Survey};
use crate::client::session::Session;
use crate::commands::ServerHandler;
use crate::node::core::Core;

pub(super) const KILL: Command<ServerHandler> = command("kill", kill)
    .arity(AtLeast(3))
    .flags(Flags::ADMIN)
    .doc(
        "2.4.0",
        "O(N) in the connections",
        "Closes connections.",
        &[Argument::one_of(
            "filter",
            &[
                Argument::string("old-format"),
                Argument::block(
                    "new-format",
                    &[
                        Argument::integer("client-id").token("ID").optional(),
                        Argument::one_of("client-type", TYPES)
                            .token("TYPE")
                            .optional(),
                        Argument::string("username").token("USER").optional(),
                        Argument::string("addr").token("ADDR").optional(),
                        Argument::string("laddr").token("LADDR").optional(),
                        Argument::integer("maxage").token("MAXAGE").optional(),
                        Argument::one_of(
                            "skipme",
                            &[Argument::word("yes", "YES"), Argument::word("no", "NO")],
                        )
                        .token("SKIPME")
                        .optional(),
                        NODE,
                    ],
                )
                .multiple(),
            ],
        )],
    );

/// The arguments of the new form.
#[derive(Debug, Default)]
struct Options {
    filter: ClientFilter,
    names_node: bool,
    includes_caller: bool,
}

impl Options {
    fn read(core: &Core, args: &mut Args<'_>) -> Result<Self, CommandError> {
        let mut options = Self::default();
        while !args.is_done() {
            let [name, value] = args.take(2)? else {
                return Err(CommandError::Syntax);
            };
            options.add(core, name, value)?;
        }
        // A filter such as `TYPE normal` is how one node is drained, so it stays on that node.
        let filter = &mut options.filter;
        let names_clients = filter.ids.is_some()
            || filter.user.is_some()
            || filter.address.is_some()
            || filter.local_address.is_some();
        if !names_clients && !options.names_node {
            filter.node = Some(core.shard.raft().id());
        }
        Ok(options)
    }

    fn add(&mut self, core: &Core, name: &[u8], value: &[u8]) -> Result<(), CommandError> {
        let filter = &mut self.filter;
        match name.to_ascii_lowercase().as_slice() {
            b"id" => {
                let id = number::parse_i64(value).filter(|id| *id > 0);
                let id = id.and_then(|id| u64::try_from(id).ok());
                filter.ids = Some(vec![id.ok_or(CommandError::ClientIdNotPositive)?]);
            }
            b"type" => filter.kind = Some(read_type(value)?),
            b"addr" => filter.address = Some(value.to_vec()),
            b"laddr" => filter.local_address = Some(value.to_vec()),
            b"user" if core.clients.users().named(value).is_none() => {
                let name = String::from_utf8_lossy(value);
                return Err(CommandError::NoSuchUser(name.into()));
            }
            b"user" => filter.user = Some(value.to_vec()),
            b"maxage" => {
                let age = number::parse_i64(value).ok_or(CommandError::AgeNotAnInteger)?;
                let age = u64::try_from(age).ok().filter(|&age| age > 0);
                filter.age_seconds_min = Some(age.ok_or(CommandError::AgeNotPositive)?);
            }
            b"node" => (filter.node, self.names_node) = (read_node(core, value)?, true),
            b"skipme" if value.eq_ignore_ascii_case(b"yes") => self.includes_caller = false,
            b"skipme" if value.eq_ignore_ascii_case(b"no") => self.includes_caller = true,
            _ => return Err(CommandError::Syntax),
        }
        Ok(())
    }
}

fn kill(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let caller = session.id.0;
    let survey_of = |filter| Survey {
        action: Action::Kill,
        filter,
        caller,
    };
    if args.remaining() == 1 {
        let survey = survey_of(ClientFilter {
            address: Some(args.next()?.to_vec()),
            ..ClientFilter::default()
        });
        return survey::run(core, session, args, (&survey, true), |reply, found| {
            found.first().ok_or(CommandError::NoSuchClient)?;
            reply.ok();
            Ok(())
        });
    }
    let options = Options::read(core, args)?;
    let request = (&survey_of(options.filter), options.includes_caller);
    survey::run(core, session, args, request, |reply, found| {
        reply.integer(i64::try_from(found.len()).unwrap_or(i64::MAX));
        Ok(())
    })
}
