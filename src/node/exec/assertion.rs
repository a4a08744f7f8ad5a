//! `ASSERT key command [arg ...] op operand`: runs `command key arg ...` in a transaction, and
//! fails unless its reply satisfies the comparison.

use std::cmp::Ordering;

use holdfast_engine::command::{Flags, UnnamedKeys};
use holdfast_engine::error::AtomicError;
use holdfast_engine::number::Exact;
use holdfast_engine::{Caller, CommandError, Handler};
use holdfast_resp::{Protocol, Reply, Token};

use crate::client::calls::{Call, Words};
use crate::client::keys;
use crate::client::refusal::Refusal;
use crate::client::registry::{Registered, Run};
use crate::client::session::Session;
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::features;

/// The orderings that satisfy each operator.
const OPERATORS: [(&str, Operator); 6] = [
    ("EQ", Operator::Equal),
    ("NE", Operator::NotEqual),
    ("LT", Operator::Numeric(Ordering::is_lt)),
    ("LE", Operator::Numeric(Ordering::is_le)),
    ("GT", Operator::Numeric(Ordering::is_gt)),
    ("GE", Operator::Numeric(Ordering::is_ge)),
];

#[derive(Clone, Copy, Debug)]
enum Operator {
    Equal,
    NotEqual,
    Numeric(fn(Ordering) -> bool),
}

/// A well-formed ASSERT line.
#[derive(Debug)]
struct Assertion<'a> {
    command: &'a Registered,
    /// `command key arg ...`
    arguments: Words<'a>,
    handler: Handler,
    operator: Operator,
    operand: &'a [u8],
}

/// Checks an ASSERT line that is about to be queued.
///
/// # Errors
/// The line is malformed, or the user may not run its command.
pub(super) fn admit(core: &mut Core, session: &Session, call: &Call<'_>) -> Result<(), Refusal> {
    let Assertion {
        command, arguments, ..
    } = Assertion::parse(call)?;
    users::check(core, session, command, &arguments).map_err(|denied| {
        users::log_denial(core, session, command, &arguments, denied);
        Refusal::Denied(denied.text(core.compatibility(), &session.user.name, command))
    })
}

/// Runs a queued ASSERT line. Its reply depends on what the command has read.
///
/// # Errors
/// The assertion does not hold, or cannot be evaluated.
pub(super) fn execute(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
) -> Result<(), CommandError> {
    // It was checked when it was queued.
    let assertion = Assertion::parse(call).map_err(|_| CommandError::Syntax)?;
    let mut reply = Reply::new(Protocol::Resp2);
    reply.set_bytes_max(core.group.keyspace().output_bytes_max);
    let caller = Caller {
        no_touch: session.no_touch,
        ..Caller::default()
    };
    let outcome = core.group.engine().execute(
        assertion.handler,
        &assertion.arguments,
        1,
        session.database,
        caller,
        &mut reply,
    );
    session.need = outcome.need;
    if let Some(error) = outcome.error {
        let line = (assertion.command, &assertion.arguments[..]);
        features::on_command_error(core, session.database, line, &error);
        return Err(error);
    }
    let value = scalar(reply.joined())?;
    let holds = assertion.operator.holds(value, assertion.operand)?;
    holds.ok_or(AtomicError::AssertFailed)?;
    session.out.reply.ok();
    Ok(())
}

impl<'a> Assertion<'a> {
    /// Fails if the operator is unknown, or the command is not a valid read of the key alone.
    fn parse(call: &Call<'a>) -> Result<Self, Refusal> {
        let refusal = |error: AtomicError| Refusal::Denied(error.to_string());
        let &[_, _, _, .., operator, operand] = call.arguments else {
            return Err(Refusal::Arity("assert"));
        };
        let mut operators = OPERATORS.iter();
        let &(_, operator) = operators
            .find(|(known, _)| operator.eq_ignore_ascii_case(known.as_bytes()))
            .ok_or_else(|| refusal(AtomicError::AssertOperator))?;
        let arguments = call.asserted_line();
        let command = (call.inner).ok_or_else(|| Refusal::unknown_command(&arguments))?;
        let unsuitable = || refusal(AtomicError::AssertCommand(command.full_name));
        let is_plain_read = command.has(Flags::READONLY)
            && !command.is_container()
            && matches!(command.spec.unnamed_keys, UnnamedKeys::None);
        let (Run::Engine(handler), true) = (command.run, is_plain_read) else {
            return Err(unsuitable());
        };
        if !command.arity().accepts_line(&arguments) {
            return Err(Refusal::Arity(command.full_name));
        }
        if !command.has_one_key && !matches!(keys::accesses(command, &arguments)[..], [(1, _)]) {
            return Err(unsuitable());
        }
        Ok(Self {
            command,
            arguments,
            handler,
            operator,
            operand,
        })
    }
}

impl Operator {
    /// `value` is `None` for nil.
    fn holds(self, value: Option<&[u8]>, operand: &[u8]) -> Result<bool, AtomicError> {
        Ok(match (self, value) {
            (Self::Equal, _) => value == Some(operand),
            (Self::NotEqual, _) => value != Some(operand),
            (Self::Numeric(_), None) => false,
            (Self::Numeric(accepts), Some(value)) => accepts(compare(value, operand)?),
        })
    }
}

fn compare(value: &[u8], operand: &[u8]) -> Result<Ordering, AtomicError> {
    let parse = |text, what| Exact::parse(text).ok_or(AtomicError::AssertNotANumber(what));
    Ok(parse(value, "the reply")?.cmp(&parse(operand, "the operand")?))
}

/// The text of a RESP2 string or integer, or `None` for nil.
fn scalar(reply: &[u8]) -> Result<Option<&[u8]>, AtomicError> {
    match Token::take(&mut &*reply) {
        Ok(Token::NullBulk | Token::NullArray) => Ok(None),
        Ok(Token::Simple(text) | Token::Bulk(text)) => Ok(Some(text)),
        Ok(Token::Integer(_)) => Ok(Some(reply[1..].trim_ascii_end())),
        _ => Err(AtomicError::AssertReply),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_compare_bytes_or_exact_numbers() {
        for (reply, operand, satisfied) in [
            (":5\r\n", "5", "EQ LE GE"),
            ("$1\r\n5\r\n", "5.0", "NE LE GE"),
            ("$2\r\n-1\r\n", "0", "NE LT LE"),
            ("$2\r\n10\r\n", "9", "NE GT GE"),
            ("$6\r\n100.50\r\n", "100.5", "NE LE GE"),
            ("$2\r\n-0\r\n", "0", "NE LE GE"),
            ("$3\r\ninf\r\n", "1e308", "NE GT GE"),
            ("+-inf\r\n", "-1e400", "NE LT LE"),
            ("+0x1.8p1\r\n", "30e-1", "NE LE GE"),
            // As doubles, the next five pairs are equal.
            (
                "+1000000000.00000001\r\n",
                "1000000000.00000002",
                "NE LT LE",
            ),
            ("+10000000000000000001\r\n", "1e19", "NE GT GE"),
            ("+-1e-400\r\n", "0", "NE LT LE"),
            ("+-0x20000000000001\r\n", "-9007199254740992", "NE LT LE"),
            (":9007199254740993\r\n", "9007199254740992", "NE GT GE"),
            ("$-1\r\n", "", "NE"),
            ("*-1\r\n", "0", "NE"),
            ("$0\r\n\r\n", "", "EQ"),
            ("$4\r\na\r\nb\r\n", "a\r\nb", "EQ"),
            ("+hash\r\n", "hash", "EQ"),
            ("$3\r\nnan\r\n", "0", "NE"),
        ] {
            let value = scalar(reply.as_bytes()).unwrap();
            let holding = OPERATORS
                .iter()
                .filter(|(_, operator)| operator.holds(value, operand.as_bytes()) == Ok(true));
            let holding: Vec<&str> = holding.map(|(name, _)| *name).collect();
            assert_eq!(holding.join(" "), satisfied, "{reply:?} {operand:?}");
        }
    }
}
