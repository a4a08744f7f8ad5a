//! What the connection to the leader needs from this node.

use std::rc::Rc;

use crate::client::forwarding::report;
use crate::client::forwarding::upstream::{Host, KnownLeader};
use crate::client::registry::{Found, Registry};
use crate::client::session::{OwnedCommand, Session, SessionId};
use crate::node::core::Core;
use crate::node::exec::call;
use crate::shard::replication::Phase;

impl Host for Core {
    fn registry(&self) -> &Registry {
        self.execution.registry()
    }

    fn leader(&self) -> KnownLeader {
        let replication = self.shard.replication();
        match replication.live_leader() {
            Some((id, _)) => KnownLeader::Other(*id),
            None if replication.phase() == Phase::Leading => KnownLeader::ThisNode,
            None => KnownLeader::NoneFor(replication.leaderless_for()),
        }
    }

    fn count_error(&mut self, text: &str) {
        self.process.stats_mut().count_error(text);
    }

    fn fail_watches(&mut self, id: SessionId) {
        self.shard.watches_mut().fail(id);
    }

    fn count_report(
        &mut self,
        session: &Session,
        report: &[u8],
        commands: impl Fn() -> Vec<OwnedCommand>,
    ) {
        count_report(self, session, report, commands);
    }
}

/// Counts what a report tells as if it had run here. `words` reads the client's command, or those of its transaction, which
/// only slow ones need.
fn count_report(
    core: &mut Core,
    session: &Session,
    mut report: &[u8],
    words: impl Fn() -> Vec<OwnedCommand>,
) {
    let registry = Rc::clone(core.execution.registry());
    let mut place = 0;
    while let Some(ran) = report::read(&mut report) {
        if !ran.error.is_empty() {
            core.process.stats_mut().count_error(ran.error);
        }
        let Some(command) = named(&registry, ran.name) else {
            continue;
        };
        if ran.how.rejected {
            command.calls.reject();
            continue;
        }
        if ran.how.again {
            continue;
        }
        let is_slow = core.process.stats().slowlog.takes(ran.nanos / 1000) && !ran.how.in_script;
        let line = is_slow.then(|| words().into_iter().nth(place)).flatten();
        let line = line.unwrap_or_default();
        let arguments: Vec<&[u8]> = line.iter().map(AsRef::as_ref).collect();
        call::count(core, session, command, &arguments, ran.nanos, ran.how);
        place += usize::from(!ran.how.in_script);
    }
}

fn named<'r>(
    registry: &'r Registry,
    name: &str,
) -> Option<&'r crate::client::registry::Registered> {
    let words: Vec<&[u8]> = name.split('|').map(str::as_bytes).collect();
    match registry.find(&words) {
        Found::Command(command) => Some(command),
        Found::UnknownCommand | Found::UnknownSubcommand(_) => None,
    }
}
