//! The logged effects of SCRIPT and FUNCTION. Clients call the server's commands of the same names,
//! which compile the code and then execute these.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::{Command, Group};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::DirtyTable;
use crate::old_data;

/// Commands that replay accepts in addition to the client commands.
pub const EFFECTS: &[Command<Handler>] = &[SCRIPT, FUNCTION];

const SCRIPT: Command<Handler> = Command::<Handler>::container("script", Group::Scripting)
    .subcommands(&[
        Command::write("load", Group::Scripting, load_script),
        Command::write("flush", Group::Scripting, flush_scripts),
    ]);

const FUNCTION: Command<Handler> = Command::<Handler>::container("function", Group::Scripting)
    .subcommands(&[
        Command::write("load", Group::Scripting, load_library),
        Command::write("delete", Group::Scripting, delete_library),
        Command::write("flush", Group::Scripting, flush_libraries),
    ]);

fn load_script(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    _reply: &mut Reply,
) -> Result<(), CommandError> {
    let body = args.next()?;
    let has_changed = context.keyspace.scripts.put_script(body);
    context.changed_beside_keys(has_changed, DirtyTable::mark_scripts);
    Ok(())
}

fn flush_scripts(
    context: &mut WriteContext<'_>,
    _args: &mut Args<'_>,
    _reply: &mut Reply,
) -> Result<(), CommandError> {
    let is_counted = old_data::counts_script_flushes(context.keyspace);
    let store = &mut context.keyspace.scripts;
    if is_counted {
        store.set_flushes_count(store.flushes_count().saturating_add(1));
    }
    let has_changed = store.clear_scripts() || is_counted;
    context.changed_beside_keys(has_changed, DirtyTable::mark_scripts);
    Ok(())
}

/// FUNCTION LOAD REPLACE. The server has already checked that a replacement is allowed.
fn load_library(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    _reply: &mut Reply,
) -> Result<(), CommandError> {
    args.accept("REPLACE");
    let code = args.next()?;
    context
        .keyspace
        .scripts
        .put_library(code)
        .ok_or(CommandError::Syntax)?;
    context.changed_beside_keys(true, DirtyTable::mark_libraries);
    Ok(())
}

fn delete_library(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    _reply: &mut Reply,
) -> Result<(), CommandError> {
    let has_changed = context.keyspace.scripts.remove_library(args.next()?);
    context.changed_beside_keys(has_changed, DirtyTable::mark_libraries);
    Ok(())
}

fn flush_libraries(
    context: &mut WriteContext<'_>,
    _args: &mut Args<'_>,
    _reply: &mut Reply,
) -> Result<(), CommandError> {
    let has_changed = context.keyspace.scripts.clear_libraries();
    context.changed_beside_keys(has_changed, DirtyTable::mark_libraries);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::commands::testing::Harness;

    #[test]
    fn scripts_and_functions_are_the_same_after_a_replay() {
        let mut harness = Harness::new();
        for (line, changes) in [
            ("SCRIPT FLUSH", true),
            ("SCRIPT LOAD 'return 1'", true),
            ("SCRIPT LOAD 'return 1'", false),
            ("FUNCTION LOAD REPLACE \"#!lua name=a\\nx\"", true),
            ("FUNCTION LOAD REPLACE \"#!lua name=A\\ny\"", true),
            ("FUNCTION LOAD REPLACE \"#!lua name=b\\nz\"", true),
            ("FUNCTION DELETE B", true),
            ("FUNCTION DELETE B", false),
            ("SCRIPT LOAD 'return 2'", true),
            ("FUNCTION FLUSH", true),
            ("SCRIPT FLUSH", true),
            ("FUNCTION FLUSH", false),
        ] {
            assert_eq!(harness.changes(line), changes, "{line}");
        }
        let dirty = &harness.keyspace.dirty;
        assert!(dirty.need_of_scripts() > 0 && dirty.need_of_libraries() > 0);
        assert_eq!(harness.keyspace.scripts.scripts().len(), 0);
    }
}
