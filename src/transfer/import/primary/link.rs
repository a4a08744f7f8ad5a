//! One connection to the primary, on a thread of its own: AUTH, REPLCONF, PSYNC, the image if one is needed, then the stream.
//! The protocol is that of Redis 4 and later (PSYNC2).

use std::fs::File;
use std::io::{self, BufRead as _, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use holdfast_net::Address;
use holdfast_net::blocking::{self, Connection};
use holdfast_resp::encode_command;
use rustls::ClientConfig;
use tempfile::{NamedTempFile, TempPath};
use tokio::sync::mpsc::Sender;
use tracing::info;

use super::stream::{Stream, Unit};
use crate::storage::snapshot::files::PRIMARY_IMAGE_PREFIX;
use crate::transfer::import::{POLL, REPORT_INTERVAL};

/// How often the primary is told the offset, which is a sign of life, too.
const ACK_INTERVAL: Duration = Duration::from_millis(100);
/// An image that is sent while it is made has no length; so many random bytes stand before and behind it.
const END_MARK_BYTES: usize = 40;

/// How the primary is reached.
pub(super) struct Settings {
    pub(super) address: Address,
    /// Where the connection leaves from.
    pub(super) source: Option<String>,
    /// The arguments of AUTH, if any.
    pub(super) login: Vec<Vec<u8>>,
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// For how long it may be silent.
    pub(super) timeout: Duration,
    pub(super) own_port: u16,
    pub(super) unit_bytes_max: usize,
    /// Where an image is put.
    pub(super) dir: PathBuf,
}

/// A place in a primary's stream.
#[derive(Clone, Debug)]
pub(super) struct Position {
    /// The stream's name.
    pub(super) id: String,
    /// So many of its bytes lie before.
    pub(super) offset: u64,
}

/// What the core hears, in the stream's order.
pub(super) enum News {
    /// An image is on its way.
    Syncing,
    /// All data, in a file that goes when this is dropped.
    Image(TempPath),
    /// The stream goes on from here.
    Streaming(Position),
    /// These, and the offset behind them.
    Units(Vec<Unit>, u64),
    /// The last of all: why the link has ended.
    Broken(io::Error),
}

/// Tells what the primary sends from `position` on, until the link breaks or nobody listens. The core keeps `durable` at the offset
/// that may be acknowledged.
pub(super) fn run(
    settings: &Settings,
    position: Option<Position>,
    news: &Sender<News>,
    durable: &AtomicU64,
) {
    let ended = Link::open(settings, news, durable).and_then(|mut link| {
        link.introduce()?;
        let position = link.synchronize(position)?;
        link.follow(position)
    });
    if let Err(error) = ended {
        drop(news.blocking_send(News::Broken(error))); // nobody may listen any more
    }
}

struct Link<'a> {
    settings: &'a Settings,
    news: &'a Sender<News>,
    durable: &'a AtomicU64,
    connection: Connection,
    /// The same as below `connection`, for its timeouts.
    socket: TcpStream,
    acknowledged_at: Instant,
}

impl<'a> Link<'a> {
    fn open(
        settings: &'a Settings,
        news: &'a Sender<News>,
        durable: &'a AtomicU64,
    ) -> io::Result<Self> {
        let Address { host, port } = &settings.address;
        let mut socket = Err(io::ErrorKind::AddrNotAvailable.into());
        for address in (host.as_str(), *port).to_socket_addrs()? {
            socket = socket.or_else(|_| {
                blocking::connect(address, settings.source.as_deref(), settings.timeout)
            });
        }
        let socket = socket?;
        Ok(Self {
            settings,
            news,
            durable,
            connection: blocking::over(
                socket.try_clone()?,
                settings.timeout,
                settings.tls.as_ref(),
            )?,
            socket,
            acknowledged_at: Instant::now(),
        })
    }

    fn introduce(&mut self) -> io::Result<()> {
        if !self.settings.login.is_empty() {
            self.say(&[&[b"AUTH".to_vec()], &self.settings.login[..]].concat())?;
            // An error's text may repeat the password.
            if !self.hear()?.starts_with('+') {
                return Err(io::Error::other(
                    "the primary refuses masteruser and masterauth",
                ));
            }
        }
        self.ask(&[
            "REPLCONF",
            "listening-port",
            &self.settings.own_port.to_string(),
        ])?;
        self.ask(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
        Ok(())
    }

    /// Returns where the stream begins: at `known`, or behind an image.
    fn synchronize(&mut self, known: Option<Position>) -> io::Result<Position> {
        let answer = match &known {
            Some(Position { id, offset }) => {
                self.ask(&["PSYNC", id, &offset.saturating_add(1).to_string()])?
            }
            None => self.ask(&["PSYNC", "?", "-1"])?,
        };
        match (&answer.split(' ').collect::<Vec<_>>()[..], known) {
            (["+CONTINUE"], Some(known)) => Ok(known),
            (&["+CONTINUE", id], Some(Position { offset, .. })) => Ok(Position {
                id: id.to_owned(),
                offset,
            }),
            (&["+FULLRESYNC", id, offset], _) => {
                let offset = offset.parse().map_err(|_| unexpected(&answer))?;
                self.tell(News::Syncing)?;
                let image = self.receive_image(&self.settings.dir)?;
                self.tell(News::Image(image))?;
                Ok(Position {
                    id: id.to_owned(),
                    offset,
                })
            }
            _ => Err(unexpected(&answer)),
        }
    }

    fn receive_image(&mut self, dir: &Path) -> io::Result<TempPath> {
        let header = self.hear()?;
        let (bytes_max, mark) = match (header.strip_prefix("$EOF:"), header.strip_prefix('$')) {
            (Some(mark), _) if mark.len() == END_MARK_BYTES => (u64::MAX, Some(mark.as_bytes())),
            (None, Some(size)) => (size.parse().map_err(|_| unexpected(&header))?, None),
            _ => return Err(unexpected(&header)),
        };
        let (mut file, path) =
            NamedTempFile::with_prefix_in(PRIMARY_IMAGE_PREFIX, dir)?.into_parts();
        self.copy_to(&mut file, bytes_max, mark)?;
        file.sync_all()?;
        Ok(path)
    }

    /// Copies `bytes_max`, or all before `mark`. Nothing follows a mark before the first acknowledgement.
    fn copy_to(&mut self, file: &mut File, bytes_max: u64, mark: Option<&[u8]>) -> io::Result<()> {
        let (mut bytes, mut tail, mut reported) = (0, Vec::new(), Instant::now());
        while bytes < bytes_max {
            self.check_wanted()?;
            let mut rest = (&mut self.connection).take(bytes_max - bytes);
            let piece = rest.fill_buf()?;
            let count = piece.len();
            if count == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            file.write_all(piece)?;
            tail.extend_from_slice(&piece[count.saturating_sub(END_MARK_BYTES)..]);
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

    fn follow(&mut self, position: Position) -> io::Result<()> {
        let mut offset = position.offset;
        self.tell(News::Streaming(position))?;
        self.acknowledge()?;
        self.socket.set_read_timeout(Some(ACK_INTERVAL))?;
        let mut stream = Stream::new(self.settings.unit_bytes_max);
        loop {
            let piece = self.next_piece()?;
            let count = piece.len();
            let arrived = stream.take(piece).map_err(io::Error::other)?;
            self.connection.consume(count);
            offset = offset.saturating_add(arrived.bytes);
            self.wait_until(|link| link.news.capacity() > 0)?;
            self.tell(News::Units(arrived.units, offset))?;
            if arrived.is_awaited {
                self.wait_until(|link| link.durable.load(Ordering::Acquire) >= offset)?;
                self.acknowledge()?;
            }
        }
    }

    fn next_piece(&mut self) -> io::Result<&[u8]> {
        let began = Instant::now();
        while began.elapsed() < self.settings.timeout {
            self.keep_alive()?;
            match self.connection.fill_buf() {
                Ok([]) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) => return Ok(self.connection.buffer()),
                Err(error)
                    if matches!(
                        error.kind(),
                        io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
                    ) => {}
                Err(error) => return Err(error),
            }
        }
        Err(io::Error::other("the primary was silent for repl-timeout"))
    }

    /// Waits for the core, which may be loading an image for minutes.
    fn wait_until(&mut self, is_so: impl Fn(&Self) -> bool) -> io::Result<()> {
        while !is_so(self) {
            self.keep_alive()?;
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    fn keep_alive(&mut self) -> io::Result<()> {
        self.check_wanted()?;
        if self.acknowledged_at.elapsed() >= ACK_INTERVAL {
            self.acknowledge()?;
        }
        Ok(())
    }

    fn acknowledge(&mut self) -> io::Result<()> {
        self.acknowledged_at = Instant::now();
        let offset = self.durable.load(Ordering::Acquire);
        self.say(&["REPLCONF", "ACK", &offset.to_string()])
    }

    fn check_wanted(&self) -> io::Result<()> {
        match self.news.is_closed() {
            true => Err(io::ErrorKind::ConnectionAborted.into()),
            false => Ok(()),
        }
    }

    fn tell(&self, news: News) -> io::Result<()> {
        self.news
            .blocking_send(news)
            .or_else(|_| self.check_wanted())
    }

    fn say(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let mut bytes = BytesMut::new();
        encode_command(words, &mut bytes);
        blocking::send(&mut self.connection, &bytes)
    }

    /// Returns the status that answers.
    fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<String> {
        self.say(words)?;
        let answer = self.hear()?;
        match answer.starts_with('+') {
            true => Ok(answer),
            false => Err(unexpected(&answer)),
        }
    }

    /// The next line that says something: while it makes an image, the primary sends empty ones.
    fn hear(&mut self) -> io::Result<String> {
        loop {
            self.check_wanted()?;
            let line = blocking::line(&mut self.connection)?;
            if !line.is_empty() {
                return Ok(String::from_utf8_lossy(&line).into_owned());
            }
        }
    }
}

fn unexpected(line: &str) -> io::Error {
    io::Error::other(format!("the primary answered: {line:.200}"))
}
