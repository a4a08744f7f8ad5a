//! The commands of routes and seals.

use holdfast_ledger::rules::controls;
use holdfast_ledger::{LedgerError, Route};
use holdfast_resp::Reply;

use super::booking::date;
use super::read::field;
use super::terms::LEDGER;
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Group};
use crate::commands::stream::ids;
use crate::context::{ReadContext, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::ledger::store;

const USER: Argument = Argument::string("user");
const FROM: Argument = Argument::string("from");
const TO: Argument = Argument::string("to");

pub(super) const ALLOW: Command<Handler> = Command::write("ledger.allow", Group::Module, allow)
    .arity(AtLeast(5))
    .doc(
        "0.9.0",
        "O(1)",
        "Lets a user move money from some accounts to others. Once a ledger has a route, users need one.",
        &[LEDGER, USER, FROM, TO, Argument::word("force", "FORCE").optional()],
    );

pub(super) const REVOKE: Command<Handler> = Command::write("ledger.revoke", Group::Module, revoke)
    .arity(Exactly(5))
    .doc(
        "0.9.0",
        "O(1)",
        "Takes a route away.",
        &[LEDGER, USER, FROM, TO],
    );

pub(super) const ROUTES: Command<Handler> = Command::read("ledger.routes", Group::Module, routes)
    .arity(Exactly(2))
    .doc(
        "0.9.0",
        "O(N) with N routes",
        "Returns a ledger's routes.",
        &[LEDGER],
    );

pub(super) const SEAL: Command<Handler> = Command::write("ledger.seal", Group::Module, seal)
    .arity(Exactly(3))
    .doc(
        "0.9.0",
        "O(log N) with N seals",
        "Closes a day and all earlier ones, for good.",
        &[LEDGER, Argument::string("yyyy-mm-dd")],
    );

fn allow(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, mut route) = (args.next()?, route(args)?);
    route.is_forcing = args.accept("FORCE");
    args.finish()?;
    context.keyspace.require_level_ten("routes")?;
    store::run(context, name, |books, update| {
        controls::allow(books, update, route)
    })?;
    reply.ok();
    Ok(())
}

fn revoke(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, route) = (args.next()?, route(args)?);
    let has_revoked = store::run(context, name, |books, update| {
        controls::revoke(books, update, route)
    })?;
    reply.integer(has_revoked.into());
    Ok(())
}

fn route<'a>(args: &mut Args<'a>) -> Result<Route<'a>, CommandError> {
    Ok(Route {
        user: args.next()?,
        from: args.next()?,
        to: args.next()?,
        is_forcing: false,
    })
}

fn routes(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Ok(store::read(context, args.next()?, |books| {
        let routes = books.routes()?.iter();
        reply.array(routes.len());
        for route in routes {
            reply.map(4);
            field(reply, "user", route.user);
            field(reply, "from", route.from);
            field(reply, "to", route.to);
            reply.bulk(b"force");
            reply.integer(route.is_forcing.into());
        }
        Ok::<_, LedgerError>(())
    })?)
}

fn seal(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, day) = (args.next()?, date(args)?);
    context.keyspace.require_level_ten("seals")?;
    let entry = store::run(context, name, |books, update| {
        controls::seal(books, update, day)
    })?;
    ids::write(reply, entry);
    Ok(())
}
