//! ATOMIC and ASSERT, which make a transaction or script roll back on failure. `node::exec::atomic`
//! and `node::exec::assertion` run them.

use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{Argument, Command, Flags, Group, KeySpec};
use holdfast_engine::error::AtomicError;
use holdfast_engine::{Args, CommandError};

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::atomic::{self, Scope};
use crate::node::handlers::ServerHandler;

/// The commands of this module.
pub(super) const COMMANDS: &[Command<ServerHandler>] = &[ATOMIC, ASSERT];

/// The key only routes the command. Some cluster clients refuse one without keys in a transaction.
const ATOMIC: Command<ServerHandler> =
    Command::<ServerHandler>::new("atomic", Group::Transactions, atomic)
        .arity(AtLeast(1))
        .flags(Flags::STALE.with(Flags::LOADING).with(Flags::SAFE_TO_RETRY))
        .flags(Flags::NO_MANDATORY_KEYS)
        .keys(&[KeySpec::PEEK])
        .fast()
        .flags(Flags::CHANGES_NOTHING)
        .flags(Flags::MAKES_ATOMIC)
        .doc(
            "7.0.0",
            "O(1)",
            "Makes the transaction or script change nothing if it fails.",
            &[Argument::key("key").optional()],
        );

/// The access to the key is that of the command, which has its own ACL check.
const ASSERT: Command<ServerHandler> = Command::<ServerHandler>::new(
    "assert",
    Group::Transactions,
    misplaced,
)
.arity(AtLeast(5))
.flags(Flags::NO_SCRIPT.with(Flags::SAFE_TO_RETRY))
.keys(&[KeySpec::PEEK])
.flags(Flags::CHANGES_NOTHING)
.flags(Flags::MAKES_ATOMIC.with(Flags::ASSERTS))
.doc(
    "7.0.0",
    "That of the command",
    "Rolls the transaction back unless the reply of a read-only command satisfies a comparison.",
    &[
        Argument::key("key"),
        Argument::string("command"),
        Argument::string("arg").optional().multiple(),
        Argument::one_of(
            "op",
            &[
                Argument::word("eq", "EQ"),
                Argument::word("ne", "NE"),
                Argument::word("lt", "LT"),
                Argument::word("le", "LE"),
                Argument::word("gt", "GT"),
                Argument::word("ge", "GE"),
            ],
        ),
        Argument::string("operand"),
    ],
);

fn atomic(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if args.remaining() > 1 {
        return Err(CommandError::WrongArity("atomic".into()));
    }
    // In a transaction, EXEC has opened the block.
    if session.is_script {
        atomic::begin(core, Scope::Script);
    } else if !core.execution.can_roll_back() {
        return Err(AtomicError::Misplaced.into());
    }
    session.out.reply.ok();
    Ok(())
}

/// Answers an ASSERT that is outside a transaction, or in a script that DEBUG allows any command.
fn misplaced(_: &mut Core, _: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    Err(AtomicError::AssertMisplaced.into())
}
