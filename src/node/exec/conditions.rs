//! The conditions of Valkey 9.2 on a transaction: `EXEC [IFEQ key value | IFNE key value | NX key | XX key] ...`.
//! They are checked in order before the first queued command, on the database that was selected at MULTI.

use holdfast_engine::command::{KeyAccess, KeySpec};
use holdfast_engine::error::AtomicError;
use holdfast_engine::keyspace::Entry;
use holdfast_engine::value::ValueRef;
use holdfast_engine::values::string::IntegerText;
use holdfast_engine::{Args, Caller, CommandError, Handler, ReadContext};
use holdfast_resp::{Protocol, Reply};

use super::tentative;
use crate::client::refusal::Refusal;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::log_space;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Equal,
    NotEqual,
    Absent,
    Present,
}

impl Condition {
    fn named(word: &[u8]) -> Option<Self> {
        match word.to_ascii_uppercase().as_slice() {
            b"IFEQ" => Some(Self::Equal),
            b"IFNE" => Some(Self::NotEqual),
            b"NX" => Some(Self::Absent),
            b"XX" => Some(Self::Present),
            _ => None,
        }
    }
}

/// Adds what the conditions of an EXEC line require to its transaction.
///
/// # Errors
/// The arguments are no conditions. Redis takes none, and this is its error.
#[cold]
pub(crate) fn admit(session: &mut Session, first: &[u8]) -> Result<(), Refusal> {
    Condition::named(first).ok_or(Refusal::Arity("exec"))?;
    if let Some(transaction) = &mut session.transaction {
        transaction.needs.fresh_data = true;
        transaction.needs.whole_data = true;
    }
    Ok(())
}

/// The keys of an EXEC line. A malformed one reads none.
pub(crate) fn keys(line: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    let conditions = parse(line).into_iter().flatten();
    conditions
        .map(|(_, at)| (at, KeySpec::READ.access))
        .collect()
}

/// Whether all conditions of an EXEC line hold. The session's reply then depends on their keys.
///
/// # Errors
/// The line is malformed, or compares a value that is no string.
pub(crate) fn hold(
    core: &mut Core,
    session: &mut Session,
    line: &[&[u8]],
) -> Result<bool, CommandError> {
    if line.len() == 1 {
        return Ok(true);
    }
    let mut verdict = Reply::new(Protocol::Resp2);
    let mut read = |core: &mut Core| {
        let (handler, caller) = (Handler::Read(evaluate), Caller::default());
        let mut engine = core.group.engine();
        engine.execute(handler, line, 1, session.database, caller, &mut verdict)
    };
    let outcome = match log_space::is_tight(core) {
        true => tentative::read(core, read),
        false => read(core),
    };
    session.need = session.need.max(outcome.need);
    outcome
        .error
        .map_or(Ok(verdict.joined() == b"+OK\r\n"), Err)
}

/// Replies OK if all conditions hold. As in Valkey, it counts no hit or miss and touches no key.
fn evaluate(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let line = args.all();
    for (condition, at) in parse(line).ok_or(AtomicError::ConditionSyntax)? {
        let entry = context
            .keyspace
            .peek(context.database, context.key(line[at]));
        let is_equal = || match entry.map(Entry::value) {
            None => Ok(false),
            Some(ValueRef::String(string)) => {
                Ok(string.bytes(&mut IntegerText::default()) == line[at + 1])
            }
            Some(_) => Err(AtomicError::ConditionType),
        };
        let holds = match condition {
            Condition::Equal => is_equal()?,
            Condition::NotEqual => !is_equal()?,
            Condition::Absent => entry.is_none(),
            Condition::Present => entry.is_some(),
        };
        if !holds {
            return Ok(());
        }
    }
    reply.ok();
    Ok(())
}

/// Each condition with the position of its key, or `None` if the line is malformed.
fn parse(line: &[&[u8]]) -> Option<Vec<(Condition, usize)>> {
    let (mut conditions, mut at) = (Vec::new(), 1);
    while let Some(word) = line.get(at) {
        let condition = Condition::named(word)?;
        conditions.push((condition, at + 1));
        at += match condition {
            Condition::Equal | Condition::NotEqual => 3,
            Condition::Absent | Condition::Present => 2,
        };
    }
    (at == line.len()).then_some(conditions)
}
