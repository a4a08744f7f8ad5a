//! The conversation with the server that takes the keys: AUTH and SELECT, then RESTOREs all at once,
//! then their replies. It runs on a thread of its own, and each step has the client's timeout.

use std::net::{TcpStream, ToSocketAddrs};

use bytes::BytesMut;
use holdfast_engine::CommandError;
use holdfast_formats::rdb::Compression;
use holdfast_net::blocking::{self, Connection};
use holdfast_resp::{DecimalText, encode_command};

use crate::node::transfers::migrations::{Existing, MigrationRequest, Name, Target};

/// Commands are given to the socket in pieces of this size.
const WRITE_BYTES: usize = 64 * 1024;

/// What became of an order.
#[derive(Debug, Default)]
pub(super) struct Sent {
    /// What the target has acknowledged.
    pub(super) taken: Vec<Name>,
    /// Why that is not all.
    pub(super) failure: Option<CommandError>,
}

impl Sent {
    pub(super) const fn failed(error: CommandError) -> Self {
        Self {
            taken: Vec::new(),
            failure: Some(error),
        }
    }
}

/// Sends the keys and hears what the target says of each.
pub(super) fn send(order: &MigrationRequest) -> Sent {
    let mut sent = Sent::default();
    sent.failure = restore_all(order, &mut sent.taken).err();
    sent
}

fn restore_all(order: &MigrationRequest, taken: &mut Vec<Name>) -> Result<(), CommandError> {
    let mut link = Link::open(&order.target)?;
    link.begin(&order.target)?;
    for key in order.keys.iter() {
        let ttl_ms = key.expires_at_ms().map_or(0, |at| order.remaining_ms(at));
        let payload = key.payload(Compression::Lzf);
        let mut text = DecimalText::default();
        let ttl = text.format(ttl_ms);
        let words: [&[u8]; 5] = [b"RESTORE", key.key(), ttl, &payload, b"REPLACE"];
        let count = match order.target.existing {
            Existing::Replaced => words.len(),
            Existing::Kept => words.len() - 1,
        };
        link.say(words.get(..count).unwrap_or(&words))?;
    }
    link.flush()?;
    let mut result = Ok(());
    for key in order.keys.iter() {
        match link.hear() {
            Ok(()) => taken.push(key.key().into()),
            Err(refused @ CommandError::MigrateRefused(_)) => result = result.and(Err(refused)),
            Err(broken) => return Err(broken),
        }
    }
    result
}

struct Link {
    stream: Connection,
    output: BytesMut,
}

impl Link {
    fn open(target: &Target) -> Result<Self, CommandError> {
        let port = target.port.and_then(|port| u16::try_from(port).ok());
        let port = port.ok_or(CommandError::MigrateNoConnection)?;
        let addresses = (target.host.as_str(), port).to_socket_addrs();
        let addresses = addresses.map_err(|_| CommandError::MigrateNoConnection)?;
        let connect = |address| TcpStream::connect_timeout(&address, target.timeout).ok();
        let stream = addresses.into_iter().find_map(connect);
        // So Redis says it, which learns only then that nobody has answered.
        let stream = stream.ok_or(CommandError::MigrateNotWritten)?;
        let stream = blocking::over(stream, target.timeout, target.tls.as_ref());
        Ok(Self {
            stream: stream.map_err(|_| CommandError::MigrateNoConnection)?,
            output: BytesMut::new(),
        })
    }

    /// Logs in and selects the database. Nothing is sent before both have succeeded: it would go elsewhere.
    fn begin(&mut self, target: &Target) -> Result<(), CommandError> {
        if let Some(login) = &target.login {
            let mut words: Vec<&[u8]> = vec![b"AUTH"];
            words.extend(login.user.as_deref());
            words.push(&login.password);
            self.say(&words)?;
            self.flush()?;
            self.hear()?;
        }
        let mut text = DecimalText::default();
        self.say(&[b"SELECT", text.format(target.database)])?;
        self.flush()?;
        self.hear()
    }

    fn say(&mut self, words: &[&[u8]]) -> Result<(), CommandError> {
        encode_command(words, &mut self.output);
        if self.output.len() >= WRITE_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), CommandError> {
        let written = blocking::send(&mut self.stream, &self.output);
        self.output.clear();
        written.map_err(|_| CommandError::MigrateNotWritten)
    }

    /// Reads one reply, which is a status or an error.
    fn hear(&mut self) -> Result<(), CommandError> {
        let line = blocking::line(&mut self.stream).map_err(|_| CommandError::MigrateNotRead)?;
        match line.split_first() {
            Some((b'+', _)) => Ok(()),
            Some((b'-', text)) => Err(CommandError::MigrateRefused(
                String::from_utf8_lossy(text).into(),
            )),
            _ => Err(CommandError::MigrateNotRead),
        }
    }
}
