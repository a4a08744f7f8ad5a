//! A session as CLIENT LIST, CLIENT INFO and ACL LOG describe it, and the memory that it uses.

use std::fmt::Write;
use std::os::fd::AsRawFd;

use holdfast_net::Stream;
use holdfast_resp::Protocol;

use crate::client::forwarding::upstream::Upstream;
use crate::client::session::{Closing, Session};

/// Replies up to this size stand in `obl`, larger ones in `omem`.
const REDIS_BUFFER_BYTES: usize = 16 * 1024;

/// The line of one connection, with its end.
pub(crate) fn describe(session: &Session) -> String {
    let output_bytes = session.out.len();
    // Redis has a buffer of fixed size for what is little, and a list for the rest; here it is one.
    let (buffer_bytes, list_bytes) = match output_bytes {
        little if little <= REDIS_BUFFER_BYTES => (little, 0),
        much => (0, much),
    };
    let multi_bytes = session.transaction.as_ref().map_or(0, |multi| multi.bytes);
    let queued = session.transaction.as_ref().map_or(-1, |multi| {
        i64::try_from(multi.commands.len()).unwrap_or(i64::MAX)
    });
    let subscriptions = &session.subscriptions;
    let mut line = format!(
        "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={} sub={} psub={} ssub={}",
        session.id.0,
        session.address(),
        local_address(session),
        session.stream.as_raw_fd(),
        String::from_utf8_lossy(&session.name),
        session.since.elapsed().as_secs(),
        session.active.elapsed().as_secs(),
        flags(session),
        session.database.0,
        subscriptions.channels.len(),
        subscriptions.patterns.len(),
        subscriptions.shard_channels.len(),
    );
    let resp = match session.out.reply.protocol() {
        Protocol::Resp2 => 2,
        Protocol::Resp3 => 3,
    };
    // Writing to a string cannot fail.
    let _ = writeln!(
        line,
        " multi={queued} qbuf={} qbuf-free={} argv-mem={} multi-mem={multi_bytes} rbs={} rbp={output_bytes} obl={buffer_bytes} oll={} \
         omem={list_bytes} tot-mem={} events={} cmd={} user={} redir={} resp={resp} lib-name={} lib-ver={}",
        session.input_bytes,
        session.input_free_bytes,
        waiting_bytes(session),
        session.out.reply.capacity(),
        u8::from(list_bytes > 0),
        total_bytes(session),
        if output_bytes > 0 && session.out.is_holding() {
            "rw"
        } else {
            "r"
        },
        session.last_command,
        String::from_utf8_lossy(&session.user.name),
        redirection(session),
        String::from_utf8_lossy(&session.library.0),
        String::from_utf8_lossy(&session.library.1),
    );
    line
}

/// Where messages about what it has cached go: 0 to itself, -1 if it caches nothing.
pub(crate) fn redirection(session: &Session) -> i64 {
    match &session.tracking {
        None => -1,
        Some(options) => {
            let id = options.redirect.map_or(0, |id| id.0);
            i64::try_from(id).unwrap_or(i64::MAX)
        }
    }
}

/// Arguments that are kept: a command that runs reads them where they were received.
fn waiting_bytes(session: &Session) -> usize {
    let arguments = session.blocked.iter().flat_map(|blocked| &blocked.command);
    arguments.map(|argument| argument.len()).sum()
}

/// What a remembered name takes beside its bytes, here and in the table that finds it.
const NAME_BYTES: usize = 64;

/// All memory of a connection.
pub(crate) fn total_bytes(session: &Session) -> usize {
    let multi = session.transaction.as_ref().map_or(0, |multi| multi.bytes);
    size_of::<Session>()
        + session.input_bytes
        + session.input_free_bytes
        + waiting_bytes(session)
        + session.out.reply.capacity()
        + multi
        + names_bytes(session)
}

/// What is remembered by name: channels, patterns, watched keys, prefixes of what is cached.
fn names_bytes(session: &Session) -> usize {
    let heard = &session.subscriptions;
    let names = heard.channels.iter();
    let names = names.chain(&heard.patterns).chain(&heard.shard_channels);
    let names = names.chain(session.watched.iter().map(|watched| &watched.key));
    let prefixes = session
        .tracking
        .iter()
        .flat_map(|options| options.prefixes());
    names
        .chain(prefixes)
        .map(|name| name.len() + NAME_BYTES)
        .sum()
}

fn flags(session: &Session) -> String {
    let options = session.tracking.as_ref();
    let is_unix = matches!(*session.stream, Stream::Unix(_));
    let upstream = session.upstream.as_deref();
    let is_blocked = session.blocked.is_some() || upstream.is_some_and(Upstream::is_blocked);
    let shown: String = [
        (session.is_replica(), 'S'),
        (session.is_monitor, 'O'),
        (!session.subscriptions.is_empty(), 'P'),
        (session.transaction.is_some(), 'x'),
        (is_blocked, 'b'),
        (options.is_some(), 't'),
        (options.is_some_and(|options| options.is_broken.get()), 'R'),
        (options.is_some_and(|options| options.is_broadcast()), 'B'),
        (session.closing == Closing::AfterReplies, 'c'),
        (session.closing == Closing::Now, 'A'),
        (is_unix, 'U'),
        (session.no_evict, 'e'),
        (session.no_touch, 'T'),
    ]
    .into_iter()
    .filter(|(is_set, _)| *is_set)
    .map(|(_, letter)| letter)
    .collect();
    if shown.is_empty() {
        "N".to_owned()
    } else {
        shown
    }
}

/// The address that the client connected to.
pub(crate) fn local_address(session: &Session) -> String {
    match session.stream.local() {
        Some(address) => address.to_string(),
        None => format!("{}:0", session.stream.unix_path().unwrap_or_default()),
    }
}
