//! A session as CLIENT LIST, CLIENT INFO and ACL LOG describe it, and the memory that it uses.

use std::fmt::Write;
use std::os::fd::AsRawFd;

use holdfast_resp::Protocol;

use crate::client::io_threads::Pipe;
use crate::client::session::{Closing, Reads, Session};
use crate::platform::clock;

/// Output up to this size is reported as `obl`, and larger output as `omem`.
const REDIS_BUFFER_BYTES: usize = 16 * 1024;
/// Enough for a usual line.
const LINE_BYTES: usize = 512;

/// The CLIENT LIST line of a session, including the newline.
pub(crate) fn describe(session: &Session) -> String {
    let output_bytes = session.unsent_bytes();
    // Redis has a fixed buffer and an overflow list. The single buffer here is shown as one of
    // them.
    let (buffer_bytes, list_bytes) = match output_bytes {
        small if small <= REDIS_BUFFER_BYTES => (small, 0),
        large => (0, large),
    };
    let multi_bytes = session.transaction.as_ref().map_or(0, |multi| multi.bytes);
    let queued = session.transaction.as_ref().map_or(-1, |multi| {
        i64::try_from(multi.commands.len()).unwrap_or(i64::MAX)
    });
    let subscriptions = &session.subscriptions;
    let (mut line, now) = (String::with_capacity(LINE_BYTES), clock::now());
    // Writing to a string cannot fail.
    let _ = write!(
        line,
        "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={} sub={} psub={} ssub={}",
        session.id.0,
        session.address(),
        session.local_address(),
        session.stream.as_raw_fd(),
        String::from_utf8_lossy(&session.name),
        now.saturating_duration_since(session.since).as_secs(),
        now.saturating_duration_since(session.active).as_secs(),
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
    let _ = write!(
        line,
        " multi={queued} qbuf={} qbuf-free={} argv-mem={} multi-mem={multi_bytes} rbs={} rbp={output_bytes} obl={buffer_bytes} oll={} \
         omem={list_bytes} tot-mem={} events={} cmd={} user={} redir={} resp={resp} lib-name={} lib-ver={} \
         io-thread={}",
        session.input_bytes,
        session.input_free_bytes,
        blocked_arguments_bytes(session),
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
        session.io.pipe().map_or(0, Pipe::thread_number),
    );
    add_newer_fields(&mut line, session, list_bytes);
    line
}

/// Ends a line with the fields of Redis 8 and Valkey. Those servers put some in the middle, which
/// would disturb programs that read the line of Redis 7.0 by position.
fn add_newer_fields(line: &mut String, session: &Session, list_bytes: usize) {
    let (usage, upstream) = (&session.usage, session.upstream.as_deref());
    // Writing to a string cannot fail.
    let _ = writeln!(
        line,
        " watch={} capa={} omem-shared=0 omem-unshared={list_bytes} tot-net-in={} tot-net-out={} tot-cmds={} \
         avg-pipeline-len-sum={} avg-pipeline-len-cnt={}",
        session.watched.len() + upstream.map_or(0, |it| it.watched.len()),
        session.capabilities.letters(),
        session.received_bytes(),
        session.out.sent_bytes(),
        usage.calls_count(),
        usage.pipelined_count(),
        usage.pipelines_count(),
    );
}

/// The id of the session that receives the invalidations: 0 without a redirect, and -1 if tracking
/// is off.
pub(crate) fn redirection(session: &Session) -> i64 {
    match &session.tracking {
        None => -1,
        Some(options) => {
            let id = options.redirect.map_or(0, |id| id.0);
            i64::try_from(id).unwrap_or(i64::MAX)
        }
    }
}

/// The size of a blocked command's arguments. Other commands borrow theirs from the input buffer.
fn blocked_arguments_bytes(session: &Session) -> usize {
    let arguments = session.blocked.iter().flat_map(|blocked| &blocked.command);
    arguments.map(|argument| argument.len()).sum()
}

/// The estimated overhead of a stored name, in the session and in the table that indexes it.
const NAME_OVERHEAD_BYTES: usize = 64;

/// All memory of a connection.
pub(crate) fn total_bytes(session: &Session) -> usize {
    let multi = session.transaction.as_ref().map_or(0, |multi| multi.bytes);
    size_of::<Session>()
        + session.input_bytes
        + session.input_free_bytes
        + blocked_arguments_bytes(session)
        + session.out.reply.capacity()
        + session.io.pipe().map_or(0, Pipe::memory_bytes)
        + multi
        + names_bytes(session)
}

/// The memory of subscribed channels and patterns, watched keys and tracking prefixes.
fn names_bytes(session: &Session) -> usize {
    let subscriptions = &session.subscriptions;
    let names = subscriptions.channels.iter();
    let names = names
        .chain(&subscriptions.patterns)
        .chain(&subscriptions.shard_channels);
    let names = names.chain(session.watched.iter().map(|watched| &watched.key));
    let prefixes = session
        .tracking
        .iter()
        .flat_map(|options| options.prefixes());
    names
        .chain(prefixes)
        .map(|name| name.len() + NAME_OVERHEAD_BYTES)
        .sum()
}

/// The letters of `flags=`.
pub(crate) fn flags(session: &Session) -> String {
    let options = session.tracking.as_ref();
    let is_unix = session.stream.is_unix();
    let is_blocked = session.blocked.is_some() || session.requests.is_blocked_elsewhere();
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
        (session.reads != Reads::Leader, 'r'),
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
