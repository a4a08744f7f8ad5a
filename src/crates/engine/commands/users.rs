//! The logged effects of ACL commands. Clients call the server's commands of the same names, which
//! validate the rules and then execute these.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::{Command, Group};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::DirtyTable;

/// Commands that replay accepts in addition to the client commands.
pub const EFFECTS: &[Command<Handler>] = &[ACL];

const ACL: Command<Handler> = Command::<Handler>::container("acl", Group::Server).subcommands(&[
    Command::write("setuser", Group::Server, set_user),
    Command::write("deluser", Group::Server, delete_user),
    Command::write("seeded", Group::Server, note_seeded),
]);

/// `ACL SETUSER name reset …`: replaces all of the user's rules.
fn set_user(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    _reply: &mut Reply,
) -> Result<(), CommandError> {
    let name = args.next()?;
    if !args.accept("reset") {
        return Err(CommandError::Syntax);
    }
    let rules = args.take_rest().join(&b' ');
    let has_changed = context.keyspace.users.set(name, &rules);
    context.changed_beside_keys(has_changed, DirtyTable::mark_users);
    Ok(())
}

fn delete_user(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    _reply: &mut Reply,
) -> Result<(), CommandError> {
    let has_changed = context.keyspace.users.remove(args.next()?);
    context.changed_beside_keys(has_changed, DirtyTable::mark_users);
    Ok(())
}

/// `ACL SEEDED digest`, specific to Holdfast: records that a user definition from a configuration
/// file has been applied.
fn note_seeded(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    _reply: &mut Reply,
) -> Result<(), CommandError> {
    let has_changed = context.keyspace.users.note_seeded(args.next()?);
    context.changed_beside_keys(has_changed, DirtyTable::mark_users);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::CommandError;
    use crate::commands::testing::Harness;
    use crate::digest;

    #[test]
    fn users_are_the_same_after_a_replay() {
        let mut harness = Harness::new();
        let empty = digest::of_keyspace(&harness.keyspace);
        for (line, changes) in [
            ("ACL DELUSER a", false),
            ("ACL SETUSER a reset on '(~x +get)'", true),
            ("ACL SETUSER a reset on '(~x +get)'", false),
            ("ACL SETUSER a reset off", true),
            ("ACL SETUSER b reset on", true),
            ("ACL SEEDED x", true),
            ("ACL SEEDED x", false),
            ("ACL DELUSER a", true),
        ] {
            assert_eq!(harness.changes(line), changes, "{line}");
        }
        assert!(harness.keyspace.dirty.need_of_users() > 0);
        assert_ne!(digest::of_keyspace(&harness.keyspace), empty);
        assert_eq!(harness.keyspace.users.iter().len(), 1);
        harness.run("ACL SETUSER a on");
        assert_eq!(harness.outcome.error, Some(CommandError::Syntax));
    }
}
