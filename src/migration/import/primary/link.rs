//! One connection to the primary, on a separate thread: AUTH, REPLCONF, HELLO, PSYNC, an RDB file if a
//! full synchronization is needed, and then the stream. The protocol is PSYNC2 (Redis 4 and later).

use std::fs::File;
use std::io::{self, BufRead as _, Read as _, Write as _};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use holdfast_config::CopyOptions;
use holdfast_engine::origin::JsonModule;
use holdfast_net::Address;
use holdfast_net::blocking;
use holdfast_resp::{Token, tokens};
use tempfile::{NamedTempFile, TempPath};
use tokio::sync::mpsc::Sender;
use tracing::info;

use super::history;
use super::remote::{Dialer, Remote, field, unexpected};
use super::stream::{Block, Stream};
use crate::client::replicas::options::{NATIVE_CAPABILITY, STATE_CAPABILITY};
use crate::client::replicas::position::Position;
use crate::migration::import::coverage::{Coverage, UNKNOWN};
use crate::migration::import::{POLL_INTERVAL, REPORT_INTERVAL};
use crate::platform::file_thread::{FileThread, Owned};
use crate::storage::losses::MissingModules;
use crate::storage::snapshot::files::PRIMARY_IMAGE_PREFIX;

/// How often the offset is acknowledged. This also serves as a heartbeat.
const ACK_INTERVAL: Duration = Duration::from_millis(100);
/// The Valkey version whose RDB files this node reads. Valkey drops the link of a replica that announces too
/// old a version for its data, without saying why.
const VALKEY_VERSION: &str = "9.2.0";
/// A diskless transfer has no length. A random delimiter of this size precedes and follows it.
const END_MARK_BYTES: usize = 40;

/// How to connect to the primary.
pub(super) struct Settings {
    pub(super) address: Address,
    pub(super) dialer: Dialer,
    pub(super) options: CopyOptions,
    pub(super) own_port: u16,
    /// The primary must continue one of these, unless there are none.
    pub(super) protected: Vec<Position>,
    pub(super) block_bytes_max: usize,
    /// The directory for a received RDB file.
    pub(super) dir: PathBuf,
    /// Deletes the downloaded RDB files.
    pub(super) file_thread: FileThread,
}

/// What the link reports to the command thread, in stream order.
pub(super) enum Event {
    /// The primary's JSON module, if it names one, and the modules that it does not name.
    Modules(Option<JsonModule>, MissingModules),
    /// The slots that other masters of the primary's cluster own, if there are any.
    MissingSlots(Option<String>),
    /// A full synchronization has started.
    Syncing,
    /// The received RDB file, which is deleted when this is dropped, and the position of its data.
    Rdb(Owned<TempPath>, Position),
    /// The stream starts at this position.
    Streaming(Position),
    /// Complete blocks, and the offset after them.
    Blocks(Vec<Block>, u64),
    /// The last event: why the link ended.
    Broken(io::Error),
}

/// Reports what the primary sends after `position`, until the link breaks or the receiver is
/// dropped. The command thread keeps `durable` at the offset that may be acknowledged.
pub(super) fn run(
    settings: &Settings,
    position: Option<Position>,
    events: &Sender<Event>,
    durable: &AtomicU64,
) {
    let ended = Link::open(settings, events, durable).and_then(|mut link| {
        link.handshake()?;
        // HELLO needs no permission. An error reply names neither a module nor a mode.
        let hello = link.remote.ask(&["HELLO", "2"])?;
        let hello: Vec<_> = tokens(&hello).collect();
        let missing = MissingModules::all_but(|module| {
            let mut fields = hello.windows(2);
            fields.any(
                |it| matches!(it, [Token::Bulk(b"name"), Token::Bulk(name)] if *name == module),
            )
        });
        link.emit(Event::Modules(Link::json_module(&hello), missing))?;
        let slots = link.missing_slots(&hello)?;
        link.emit(Event::MissingSlots(slots))?;
        let position = link.synchronize(position)?;
        if !position.id.bytes().all(|it| it.is_ascii_graphic()) {
            return Err(unexpected(&position.id));
        }
        link.receive_stream(position)
    });
    if let Err(error) = ended {
        drop(events.blocking_send(Event::Broken(error))); // The receiver may be gone.
    }
}

struct Link<'a> {
    settings: &'a Settings,
    events: &'a Sender<Event>,
    durable: &'a AtomicU64,
    remote: Remote,
    acknowledged_at: Instant,
}

impl<'a> Link<'a> {
    fn open(
        settings: &'a Settings,
        events: &'a Sender<Event>,
        durable: &'a AtomicU64,
    ) -> io::Result<Self> {
        Ok(Self {
            settings,
            events,
            durable,
            remote: settings.dialer.connect(&settings.address)?,
            acknowledged_at: Instant::now(),
        })
    }

    fn handshake(&mut self) -> io::Result<()> {
        let Address { host, port } = &self.settings.options.announced;
        let port = if *port == 0 {
            self.settings.own_port
        } else {
            *port
        };
        self.request(&["REPLCONF", "listening-port", &port.to_string()])?;
        if !host.is_empty() {
            self.request(&["REPLCONF", "ip-address", host])?;
        }
        self.request(&[
            "REPLCONF",
            "capa",
            "eof",
            "capa",
            "psync2",
            "capa",
            NATIVE_CAPABILITY,
            "capa",
            STATE_CAPABILITY,
        ])?;
        // Only Valkey knows this option, so an error is no reason to stop.
        self.remote.send(&["REPLCONF", "version", VALKEY_VERSION])?;
        self.read_line().map(drop)
    }

    fn missing_slots(&mut self, hello: &[Token<'_>]) -> io::Result<Option<String>> {
        let mut fields = hello.windows(2);
        if !fields.any(|it| matches!(it, [Token::Bulk(b"mode"), Token::Bulk(b"cluster")])) {
            return Ok(None);
        }
        let reply = self.remote.ask(&["CLUSTER", "NODES"])?;
        let coverage = match tokens(&reply).next() {
            Some(Token::Bulk(nodes)) => Coverage::of_node(&String::from_utf8_lossy(nodes)),
            // A replica's user need not have this permission.
            _ => None,
        };
        Ok(coverage.map_or_else(|| Some(UNKNOWN.to_owned()), |it| it.missing()))
    }

    fn json_module(hello: &[Token<'_>]) -> Option<JsonModule> {
        hello.windows(4).find_map(|fields| {
            let &[
                Token::Bulk(b"name"),
                Token::Bulk(name),
                Token::Bulk(b"ver"),
                version,
            ] = fields
            else {
                return None;
            };
            match (name, version) {
                (b"json", _) => Some(JsonModule::Valkey),
                (b"ReJSON", Token::Integer(number)) => {
                    JsonModule::parse(&number.to_string()).ok()?
                }
                _ => None,
            }
        })
    }

    /// Sends PSYNC. Returns where the stream starts: at `known`, or after a full synchronization.
    fn synchronize(&mut self, known: Option<Position>) -> io::Result<Position> {
        let psync = self.settings.options.psync_command.as_str();
        let protected = &self.settings.protected;
        let info = match protected.is_empty() && psync.eq_ignore_ascii_case("psync") {
            true => String::new(),
            false => self.info()?,
        };
        // This spares the primary a fork for each attempt. One that loads its data has no id yet.
        if let (Some(id), Some("0")) = (field(&info, "master_replid"), field(&info, "loading")) {
            history::check(protected, id, &info)?;
        }
        match &known {
            Some(Position { id, offset }) => {
                self.remote
                    .send(&[psync, id, &offset.saturating_add(1).to_string()])?;
            }
            None => self.remote.send(&[psync, "?", "-1"])?,
        }
        let answer = self.read_line()?;
        match (&answer.split(' ').collect::<Vec<_>>()[..], known) {
            (["+CONTINUE"], Some(known)) => Ok(known),
            (&["+CONTINUE", id], Some(Position { offset, .. })) => Ok(Position {
                id: id.to_owned(),
                offset,
            }),
            (&["+FULLRESYNC", id, offset], _) => {
                let offset = offset.parse().map_err(|_| unexpected(&answer))?;
                history::check(protected, id, &info)?;
                self.emit(Event::Syncing)?;
                let header = self.read_line()?;
                let id = id.to_owned();
                self.receive_rdb(&header, Position { id, offset })
            }
            // After `rename-command`, Redis takes PSYNC for SYNC, and names no position.
            _ if answer.starts_with('$') => {
                let id = field(&info, "run_id").unwrap_or("?").to_owned();
                history::check(protected, &id, &info)?;
                self.emit(Event::Syncing)?;
                self.receive_rdb(&answer, Position { id, offset: 0 })
            }
            _ => Err(unexpected(&answer)),
        }
    }

    /// The primary's INFO. It is empty if the replica's user lacks that permission.
    fn info(&mut self) -> io::Result<String> {
        let reply = self.remote.ask(&["INFO"])?;
        Ok(match tokens(&reply).next() {
            Some(Token::Bulk(text)) => String::from_utf8_lossy(text).into_owned(),
            _ => String::new(),
        })
    }

    /// Receives the data at `position`, and returns that.
    fn receive_rdb(&mut self, header: &str, position: Position) -> io::Result<Position> {
        let (bytes_max, mark) = match (header.strip_prefix("$EOF:"), header.strip_prefix('$')) {
            (Some(mark), _) if mark.len() == END_MARK_BYTES => (u64::MAX, Some(mark.as_bytes())),
            (None, Some(size)) => (size.parse().map_err(|_| unexpected(header))?, None),
            _ => return Err(unexpected(header)),
        };
        let (mut file, path) =
            NamedTempFile::with_prefix_in(PRIMARY_IMAGE_PREFIX, &self.settings.dir)?.into_parts();
        self.copy_to(&mut file, bytes_max, mark)?;
        file.sync_all()?;
        let image = self.settings.file_thread.own(path);
        self.emit(Event::Rdb(image, position.clone()))?;
        Ok(position)
    }

    /// Copies `bytes_max` bytes, or everything before `mark`. The primary sends nothing after the
    /// mark until the first acknowledgement.
    fn copy_to(&mut self, file: &mut File, bytes_max: u64, mark: Option<&[u8]>) -> io::Result<()> {
        let (mut bytes, mut tail, mut reported) = (0, Vec::new(), Instant::now());
        while bytes < bytes_max {
            self.check_cancelled()?;
            let mut rest = (&mut self.remote.client.stream).take(bytes_max - bytes);
            let chunk = rest.fill_buf()?;
            let count = chunk.len();
            if count == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            file.write_all(chunk)?;
            tail.extend_from_slice(&chunk[count.saturating_sub(END_MARK_BYTES)..]);
            tail.drain(..tail.len().saturating_sub(END_MARK_BYTES));
            rest.consume(count);
            bytes += count as u64;
            if mark == Some(&tail) {
                return file.set_len(bytes - END_MARK_BYTES as u64);
            }
            if reported.elapsed() >= REPORT_INTERVAL {
                reported = Instant::now();
                info!(bytes, "receiving the primary's data");
            }
        }
        Ok(())
    }

    fn receive_stream(&mut self, position: Position) -> io::Result<()> {
        let mut offset = position.offset;
        self.emit(Event::Streaming(position))?;
        self.acknowledge()?;
        self.remote.socket.set_read_timeout(Some(ACK_INTERVAL))?;
        let mut stream = Stream::new(self.settings.block_bytes_max);
        loop {
            let chunk = self.next_chunk()?;
            let count = chunk.len();
            let parsed = stream.feed(chunk).map_err(io::Error::other)?;
            self.remote.client.stream.consume(count);
            offset = offset.saturating_add(parsed.bytes);
            self.wait_until(|link| link.events.capacity() > 0)?;
            self.emit(Event::Blocks(parsed.blocks, offset))?;
            if parsed.wants_ack {
                self.wait_until(|link| link.durable.load(Ordering::Acquire) >= offset)?;
                self.acknowledge()?;
            }
        }
    }

    fn next_chunk(&mut self) -> io::Result<&[u8]> {
        let began = Instant::now();
        while began.elapsed() < self.settings.dialer.timeout {
            self.keep_alive()?;
            match self.remote.client.stream.fill_buf() {
                Ok([]) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) => return Ok(self.remote.client.stream.buffer()),
                Err(error)
                    if matches!(
                        error.kind(),
                        io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
                    ) => {}
                Err(error) => return Err(error),
            }
        }
        Err(io::Error::other(
            "no data from the primary within repl-timeout",
        ))
    }

    /// Waits for the command thread, which may take minutes to load an RDB file.
    fn wait_until(&mut self, condition: impl Fn(&Self) -> bool) -> io::Result<()> {
        while !condition(self) {
            self.keep_alive()?;
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    fn keep_alive(&mut self) -> io::Result<()> {
        self.check_cancelled()?;
        if self.acknowledged_at.elapsed() >= ACK_INTERVAL {
            self.acknowledge()?;
        }
        Ok(())
    }

    fn acknowledge(&mut self) -> io::Result<()> {
        self.acknowledged_at = Instant::now();
        let offset = self.durable.load(Ordering::Acquire);
        self.remote.send(&["REPLCONF", "ACK", &offset.to_string()])
    }

    fn check_cancelled(&self) -> io::Result<()> {
        match self.events.is_closed() {
            true => Err(io::ErrorKind::ConnectionAborted.into()),
            false => Ok(()),
        }
    }

    fn emit(&self, event: Event) -> io::Result<()> {
        self.events
            .blocking_send(event)
            .or_else(|_| self.check_cancelled())
    }

    /// Sends a command that must succeed.
    fn request(&mut self, arguments: &[&str]) -> io::Result<()> {
        self.remote.send(arguments)?;
        let answer = self.read_line()?;
        answer.starts_with('+').ok_or_else(|| unexpected(&answer))
    }

    /// Reads the next non-empty line. The primary sends empty ones while it creates the RDB file.
    fn read_line(&mut self) -> io::Result<String> {
        loop {
            self.check_cancelled()?;
            let line = blocking::line(&mut self.remote.client.stream)?;
            if !line.is_empty() {
                return Ok(String::from_utf8_lossy(&line).into_owned());
            }
        }
    }
}
