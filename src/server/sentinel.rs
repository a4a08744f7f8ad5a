//! Serves the connections of the Sentinel ports. `sentinel::commands::endpoint` has their commands.
//!
//! A connection sends each reply before it runs the next command, so its output needs no limit. Its
//! input and its subscriptions together count against `client-query-buffer-limit`.

use std::future::poll_fn;
use std::io;
use std::rc::Rc;

use bytes::{Buf as _, BytesMut};
use holdfast_config::Config;
use holdfast_net::bind::BindError;
use holdfast_net::{Port, Stream};
use holdfast_resp::{CommandParser, Limits, Progress, Stage, encode_command};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::broadcast::Receiver;
use tracing::{debug, info, warn};

use super::admission;
use super::listeners::{accept_with, is_full, is_remote, set_socket_options};
use crate::client::acl::{DEFAULT_USER, User};
use crate::client::audit::{Sender, Status};
use crate::client::refusal::Refusal;
use crate::client::session::{Origin, Session};
use crate::client::sessions::TOO_MANY_CLIENTS;
use crate::node::access::audit;
use crate::node::cluster::topology;
use crate::node::connection::Connection;
use crate::node::core::Shared;
use crate::node::listeners::{Listener, listen_at};
use crate::node::routing::dispatch::is_http;
use crate::sentinel::commands::endpoint::{Next, SentinelClient};
use crate::sentinel::events::Event;
use crate::sentinel::master_name;

/// The least free capacity for one read from the socket.
const READ_BYTES: usize = 4096;

const PROTECTED: &[u8] = b"-DENIED Holdfast runs in protected mode: its Sentinel port has no password and serves local clients only. \
    Set `sentinel-requirepass`, or `protected-mode no` if every host that can connect may start a failover.\r\n";

/// Listens on the Sentinel ports that are configured.
///
/// # Errors
/// A port cannot be bound.
pub(super) fn listen(config: &Config) -> Result<Vec<Listener>, BindError> {
    let options = &config.sentinel;
    let mut listeners = Vec::new();
    for (kind, port) in [(Port::Plain, options.port), (Port::Tls, options.tls_port)] {
        if port != 0 {
            listeners.extend(listen_at(config, &config.bind, kind, port)?);
            info!(
                port,
                with_tls = kind == Port::Tls,
                "serving Sentinel clients"
            );
        }
    }
    Ok(listeners)
}

/// Starts to accept clients.
pub(super) fn spawn(shared: &Shared, listeners: Vec<Listener>) {
    for listener in listeners {
        tokio::task::spawn_local(accept_with(Rc::clone(shared), listener, open));
    }
}

fn open(shared: &Shared, stream: Stream) {
    let mut core = shared.borrow_mut();
    core.stats.connections += 1;
    if is_full(&core) {
        core.stats.connections_rejected += 1;
        return admission::refuse(&stream, TOO_MANY_CLIENTS);
    }
    if let Err(error) = set_socket_options(&stream, core.config.tcp_keepalive_seconds) {
        warn!(%error, "cannot set socket options");
    }
    let id = core.clients.sessions_mut().next_id();
    let port_kind = topology::port_kind_of(&core.config, &stream);
    let mut client = SentinelClient::new(&core.config, id, port_kind);
    let config = &core.config;
    let mut next = Next::Continue;
    if config.protected_mode && config.sentinel.password.is_empty() && is_remote(&stream) {
        core.stats.connections_rejected += 1;
        client.reply.raw(PROTECTED);
        next = Next::Close;
    }
    let mut connection = SentinelConnection {
        shared: Rc::clone(shared),
        stream,
        client,
        events: core.features.sentinel.events.subscribe(),
        input: BytesMut::new(),
        parser: CommandParser::new(),
    };
    tokio::task::spawn_local(async move {
        if let Err(error) = connection.serve(next).await {
            debug!(id = id.0, %error, "Sentinel connection closed");
        }
        connection.stream.end();
    });
}

struct SentinelConnection {
    shared: Shared,
    stream: Stream,
    client: SentinelClient,
    events: Receiver<Event>,
    input: BytesMut,
    parser: CommandParser,
}

impl SentinelConnection {
    async fn serve(&mut self, mut next: Next) -> io::Result<()> {
        loop {
            if next == Next::Failover {
                let reply = request_failover(&self.shared).await?;
                self.client.reply.raw(&reply);
            }
            self.send().await?;
            if next == Next::Close {
                return Ok(());
            }
            self.check_memory()?;
            // A pipelining client must not delay the data's clients.
            tokio::task::yield_now().await;
            next = match self.run_command() {
                Some(next) => next,
                None => self.wait().await?,
            };
        }
    }

    /// Runs the first buffered command. Returns `None` if it is incomplete.
    fn run_command(&mut self) -> Option<Next> {
        let mut core = self.shared.borrow_mut();
        let limits = Limits {
            bulk_bytes_max: core.config.bulk_bytes_max,
            stage: if self.client.may_run_commands(&core.config) {
                Stage::Authenticated
            } else {
                Stage::Unauthenticated
            },
        };
        let (next, consumed_bytes) = match self.parser.parse(&self.input, &limits) {
            Ok(Progress::Incomplete { .. }) => return None,
            Ok(Progress::Empty { consumed_bytes }) => (Next::Continue, consumed_bytes),
            Ok(Progress::Command { consumed_bytes }) => {
                let line: Vec<&[u8]> = self.parser.arguments(&self.input).collect();
                if is_http(&line) {
                    return Some(Next::Close);
                }
                let address = self
                    .stream
                    .peer()
                    .map_or_else(String::new, |it| it.to_string());
                let next = self.client.execute(&mut core, &address, &line);
                if next == Next::Failover {
                    let user = DEFAULT_USER.into();
                    let mut record = audit::prepare(&core, Sender { user, address }, &line);
                    record.status = Status::Started;
                    record.write_line("sentinel");
                }
                (next, consumed_bytes)
            }
            Err(error) => {
                error.write_to(&mut self.client.reply);
                (Next::Close, 0)
            }
        };
        self.input.advance(consumed_bytes);
        Some(next)
    }

    /// Waits for an event or for more input.
    async fn wait(&mut self) -> io::Result<Next> {
        tokio::select! {
            biased;
            event = self.events.recv() => {
                // A subscriber that has missed events must reconnect and ask again.
                self.client.deliver(&event.map_err(io::Error::other)?);
                return Ok(Next::Continue);
            }
            ready = poll_fn(|context| self.stream.poll_readable(context)) => ready?,
        }
        self.input.reserve(READ_BYTES);
        match self.stream.try_read(&mut self.input) {
            Ok(0) => Ok(Next::Close),
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            Ok(_) | Err(_) => Ok(Next::Continue),
        }
    }

    async fn send(&mut self) -> io::Result<()> {
        let reply = &mut self.client.reply;
        while !reply.is_empty() {
            poll_fn(|context| self.stream.poll_writable(context)).await?;
            match self.stream.try_write(reply.front()) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => reply.advance(count),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    tokio::task::yield_now().await;
                }
                Err(error) => return Err(error),
            }
        }
        reply.shrink(READ_BYTES);
        Ok(())
    }

    fn check_memory(&self) -> io::Result<()> {
        let bytes = self.input.len() + self.client.subscribed_bytes();
        if bytes >= self.shared.borrow().config.query_buffer_bytes_max {
            return Err(io::Error::other("client-query-buffer-limit reached"));
        }
        Ok(())
    }
}

/// Runs SENTINEL FAILOVER in a session of its own, which forwards it to the leader like any other
/// command. Returns the reply, which is one line.
async fn request_failover(shared: &Shared) -> io::Result<Vec<u8>> {
    let (mut near, far) = UnixStream::pair()?;
    let mut command = BytesMut::new();
    {
        let mut core = shared.borrow_mut();
        let name = master_name(&core.config);
        encode_command::<&[u8]>(&[b"SENTINEL", b"FAILOVER", name.as_bytes()], &mut command);
        let mut user = User::unrestricted(core.execution.registry());
        // The leader accepts a forwarded session only for a user that exists.
        user.name = DEFAULT_USER.into();
        let stream = Rc::new(Stream::Unix(far));
        let id = core.clients.sessions_mut().next_id();
        let mut session = Session::new(id, Rc::clone(&stream), Rc::new(user));
        session.origin = Origin::Server;
        core.clients.sessions_mut().add(session);
        tokio::task::spawn_local(Connection::new(Rc::clone(shared), id, stream));
    }
    near.write_all(&command).await?;
    let mut reply = Vec::new();
    BufReader::new(near).read_until(b'\n', &mut reply).await?;
    if !reply.ends_with(b"\r\n") {
        reply = format!("-{}\r\n", Refusal::NoLeader).into_bytes();
    }
    Ok(reply)
}
