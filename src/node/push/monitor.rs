//! MONITOR: sends each command to the monitoring clients, as a line like `1700000000.123456 [0
//! 127.0.0.1:50000] "SET" "a" "b"`.

use bytes::Bytes;
use holdfast_config::quote;
use holdfast_engine::command::Flags;

use crate::client::pubsub::Message;
use crate::client::redaction;
use crate::client::registry::Registered;
use crate::client::session::{Session, SessionId};
use crate::node::core::Core;
use crate::node::push;
use crate::raft_group::replication::Phase;

/// Sends a command to all monitors, unless its flags hide it.
pub(crate) fn feed(core: &mut Core, session: &Session, command: &Registered, arguments: &[&[u8]]) {
    if command.has(Flags::SKIP_MONITOR) || command.has(Flags::ADMIN) {
        return;
    }
    let was_shown = session.is_forwarded() && command.has(Flags::SHOWN_BY_FOLLOWER);
    let mut monitors = core.clients.monitors().to_vec();
    if was_shown {
        let is_here = |monitor: &Session| !monitor.is_forwarded();
        monitors.retain(|id| core.clients.sessions().get(*id).is_some_and(is_here));
    }
    show_to(monitors, core, session, arguments);
}

/// Sends a command to all monitors, whatever its flags.
pub(crate) fn show(core: &mut Core, session: &Session, arguments: &[&[u8]]) {
    show_to(core.clients.monitors().to_vec(), core, session, arguments);
}

fn show_to(monitors: Vec<SessionId>, core: &mut Core, session: &Session, arguments: &[&[u8]]) {
    let line = Bytes::from(line(core, session, arguments));
    for id in monitors {
        push::deliver(core, id, Message::Monitor(line.clone()));
    }
}

fn line(core: &Core, session: &Session, arguments: &[&[u8]]) -> Vec<u8> {
    let now_ms = match core.group.phase() {
        // A follower's keyspace clock advances only with writes.
        Phase::Following | Phase::Loading => crate::platform::clock::wall_ms(),
        _ => {
            let keyspace = core.group.keyspace();
            keyspace.wall_clock.wall_ms_at(keyspace.now_ms())
        }
    };
    let address = if session.is_script {
        "lua".to_owned()
    } else if let Some(path) = session.stream.unix_path() {
        format!("unix:{path}")
    } else {
        session.address()
    };
    let database = session.database.0;
    let seconds = now_ms / 1000;
    let micros = now_ms % 1000 * 1000;
    let mut line = format!("+{seconds}.{micros:06} [{database} {address}]").into_bytes();
    for (at, argument) in arguments.iter().enumerate() {
        line.push(b' ');
        let is_secret = redaction::is_secret(arguments, at);
        let shown = if is_secret {
            redaction::REDACTED
        } else {
            argument
        };
        quote(shown, &mut line);
    }
    line.extend_from_slice(b"\r\n");
    line
}
