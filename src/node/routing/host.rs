//! Implements [`Host`], through which a link to the leader uses this node.

use std::cell::LazyCell;
use std::rc::Rc;

use holdfast_engine::CommandError;
use holdfast_engine::keyspace::DatabaseIndex;
use smallvec::SmallVec;

use super::settings;
use crate::client::audit::Status;
use crate::client::forwarding::host::Host;
use crate::client::forwarding::mirror::ConfigSet;
use crate::client::forwarding::report;
use crate::client::registry::{Found, Registered, Registry};
use crate::client::session::{OwnedCommand, Session, SessionId};
use crate::node::access::audit;
use crate::node::core::Core;
use crate::node::exec::call;
use crate::node::features;
use crate::node::routing::resolve;

impl Host for Core {
    fn registry(&self) -> &Rc<Registry> {
        self.execution.registry()
    }

    fn request_end_marks(&mut self) {
        resolve::advance(self);
    }

    fn apply_local_options(
        &mut self,
        session: &Session,
        config_set: &ConfigSet,
    ) -> Result<(), CommandError> {
        settings::apply_local_part(self, session, config_set)
    }

    fn provide_database(&mut self, database: DatabaseIndex) -> bool {
        self.group.keyspace_mut().provide_database(database)
    }

    fn count_error(&mut self, text: &str) {
        self.stats.count_error(text);
    }

    fn fail_watches(&mut self, id: SessionId) {
        self.group.watches_mut().fail(id);
    }

    fn needs_leaders_messages(&self, session: &Session) -> bool {
        features::needs_leaders_messages(session)
    }

    fn is_large(&self, request_bytes: usize, reply_bytes: usize) -> bool {
        let stats = &self.stats;
        stats.large_requests.takes(request_bytes as u64)
            || stats.large_replies.takes(reply_bytes as u64)
    }

    fn log_if_large(&mut self, session: &Session, command: &OwnedCommand, reply_bytes: usize) {
        let arguments: Vec<&[u8]> = command.iter().map(AsRef::as_ref).collect();
        if let Found::Command(found) = self.execution.registry().find(&arguments) {
            let stats = &mut self.stats;
            stats.record_sizes(found, &arguments, reply_bytes, session);
        }
    }

    fn count_report(&mut self, session: &Session, report: &[u8], commands: &[u8]) {
        count_report(self, session, report, commands);
    }
}

/// Counts the calls in a leader's report as if they had run here. `commands` is the client's
/// encoded command or transaction.
fn count_report(core: &mut Core, session: &Session, mut report: &[u8], commands: &[u8]) {
    let registry = Rc::clone(core.execution.registry());
    // Only the slow log and the audit trail need them.
    let lines = LazyCell::new(|| lines_of(commands));
    let mut position = 0;
    while let Some(reported) = report::read(&mut report) {
        if !reported.error.is_empty() {
            core.stats.count_error(reported.error);
        }
        let Some(command) = find_by_full_name(&registry, reported.name) else {
            core.group
                .keyspace()
                .observed
                .add_lookups(reported.lookups());
            continue;
        };
        if reported.how.rejected {
            command.calls.reject();
            continue;
        }
        if command.is_audited {
            let is_own = |line: &&Vec<&[u8]>| matches!(registry.find(line), Found::Command(it) if it.id == command.id);
            let line = lines.get(position).filter(is_own);
            let status = if reported.how.failed {
                Status::Failed
            } else {
                Status::Ok
            };
            audit::on_reported(session, command, line.map_or(&[], Vec::as_slice), status);
        }
        let is_slow = core.stats.slowlog.takes(reported.nanos / 1000) && !reported.how.in_script;
        let line = is_slow.then(|| lines.get(position)).flatten();
        call::count(
            core,
            session,
            command,
            line.map_or(&[], Vec::as_slice),
            reported.nanos,
            reported.how,
        );
        position += usize::from(!reported.how.in_script);
    }
}

fn find_by_full_name<'r>(registry: &'r Registry, name: &str) -> Option<&'r Registered> {
    let parts: SmallVec<&[u8], 2> = name.split('|').map(str::as_bytes).collect();
    registry.find(&parts).command()
}

/// The commands of a request, without a transaction's MULTI.
fn lines_of(mut commands: &[u8]) -> Vec<Vec<&[u8]>> {
    let (mut lines, mut line) = (Vec::new(), Vec::new());
    while let Ok(length) = holdfast_resp::read_command(commands, &mut line) {
        lines.push(std::mem::take(&mut line));
        commands = commands.get(length..).unwrap_or_default();
    }
    let is_transaction = lines.len() > 1;
    lines.split_off(usize::from(is_transaction))
}
