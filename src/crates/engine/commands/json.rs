//! The JSON.* commands, with the replies of RedisJSON 8.8.
//!
//! A write evaluates its path and checks every limit first, so a command that fails has changed
//! nothing. It then logs one effect for each location that it changes. Effects are JSON.* commands
//! too, so that a Redis replica can apply them.

mod arguments;
mod array;
mod delete;
mod editor;
mod get;
mod inspect;
mod output;
mod scalar;
mod set;
mod targets;

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::{Categories, Command, Group, KeySpec};
use crate::context::{ReadContext, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Keyspace;
use crate::values::json::Document;
pub(crate) use arguments::{PathArgument, document_of};
use editor::{Allowance, Resize};
pub(crate) use scalar::arithmetic;
pub(crate) use set::keep_outermost;

/// The JSON commands.
pub const COMMANDS: &[Command<Handler>] = &[
    set::SET,
    set::MSET,
    set::MERGE,
    get::GET,
    get::MGET,
    get::RESP,
    delete::DEL,
    delete::FORGET,
    delete::CLEAR,
    scalar::NUMINCRBY,
    scalar::NUMMULTBY,
    scalar::NUMPOWBY,
    scalar::TOGGLE,
    scalar::STRAPPEND,
    array::ARRAPPEND,
    array::ARRINSERT,
    array::ARRPOP,
    array::ARRTRIM,
    inspect::TYPE,
    inspect::STRLEN,
    inspect::ARRLEN,
    inspect::ARRINDEX,
    inspect::OBJLEN,
    inspect::OBJKEYS,
    inspect::DEBUG,
];

/// Checks that a whole document, such as one from RESTORE, may be stored.
pub(super) fn admit(keyspace: &Keyspace, document: &Document) -> Result<(), CommandError> {
    let mut allowance = Allowance::new(keyspace);
    allowance.nest(document.root().depth())?;
    Ok(allowance.resize(Resize::adding(document.tree_bytes()))?)
}

const fn reader(
    name: &'static str,
    run: fn(&ReadContext<'_>, &mut Args<'_>, &mut Reply) -> Result<(), CommandError>,
) -> Command<Handler> {
    Command::read(name, Group::Module, run)
        .categories(Categories::JSON)
        .keys(&[KeySpec::READ])
}

/// A write needs read permission too, because filters and most replies reveal contents.
const fn writer(
    name: &'static str,
    run: fn(&mut WriteContext<'_>, &mut Args<'_>, &mut Reply) -> Result<(), CommandError>,
) -> Command<Handler> {
    Command::write(name, Group::Module, run)
        .categories(Categories::JSON)
        .keys(&[KeySpec::UPDATE])
}

#[cfg(test)]
mod limit_tests;
#[cfg(test)]
mod tests;
