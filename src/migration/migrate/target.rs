//! The connection to the target of MIGRATE: AUTH, SELECT, and then pipelined RESTORE commands. It
//! runs on a separate thread, and the client's timeout applies to each network operation.

use std::net::{TcpStream, ToSocketAddrs};

use holdfast_engine::CommandError;
use holdfast_formats::rdb::Compression;
use holdfast_net::blocking::{self, Duplex};
use holdfast_resp::{DecimalText, RespClient, Token, tokens};

use crate::migration::state::migrating_keys::{Existing, MigrationRequest, Name, Target};

/// Output is flushed when it reaches this size.
const WRITE_BYTES: usize = 64 * 1024;
/// The longest status or error of the target.
const REPLY_BYTES_MAX: usize = 64 * 1024;

/// The result of sending the keys.
#[derive(Debug, Default)]
pub(super) struct Sent {
    /// The keys that the target has acknowledged.
    pub(super) acknowledged: Vec<Name>,
    /// Why the other keys were not acknowledged.
    pub(super) failure: Option<CommandError>,
}

impl Sent {
    pub(super) const fn failed(error: CommandError) -> Self {
        Self {
            acknowledged: Vec::new(),
            failure: Some(error),
        }
    }
}

/// Sends the keys, and reads the target's reply to each.
pub(super) fn send(request: &MigrationRequest) -> Sent {
    let mut sent = Sent::default();
    sent.failure = restore_all(request, &mut sent.acknowledged).err();
    sent
}

fn restore_all(
    request: &MigrationRequest,
    acknowledged: &mut Vec<Name>,
) -> Result<(), CommandError> {
    let mut link = Link::open(&request.target)?;
    link.handshake(&request.target)?;
    for key in request.keys.iter() {
        let ttl_ms = key.expires_at_ms().map_or(0, |at| request.remaining_ms(at));
        let payload = key.payload(Compression::Lzf);
        let mut text = DecimalText::default();
        let ttl = text.format(ttl_ms);
        let arguments: [&[u8]; 5] = [b"RESTORE", key.key(), ttl, &payload, b"REPLACE"];
        let count = match request.target.existing {
            Existing::Replaced => arguments.len(),
            Existing::Kept => arguments.len() - 1,
        };
        link.write(arguments.get(..count).unwrap_or(&arguments))?;
    }
    link.flush()?;
    let mut result = Ok(());
    for key in request.keys.iter() {
        match link.read_reply() {
            Ok(()) => acknowledged.push(key.key().into()),
            Err(refused @ CommandError::MigrateRefused(_)) => result = result.and(Err(refused)),
            Err(broken) => return Err(broken),
        }
    }
    result
}

struct Link(RespClient<Box<dyn Duplex>>);

impl Link {
    fn open(target: &Target) -> Result<Self, CommandError> {
        let port = target.port.and_then(|port| u16::try_from(port).ok());
        let port = port.ok_or(CommandError::MigrateNoConnection)?;
        let addresses = (target.host.as_str(), port).to_socket_addrs();
        let addresses = addresses.map_err(|_| CommandError::MigrateNoConnection)?;
        let connect = |address| TcpStream::connect_timeout(&address, target.timeout).ok();
        let stream = addresses.into_iter().find_map(connect);
        // Redis connects asynchronously, so it reports a failed connection as a write error.
        let stream = stream.ok_or(CommandError::MigrateNotWritten)?;
        let stream = blocking::over(stream, target.timeout, target.tls.as_ref());
        let stream = stream.map_err(|_| CommandError::MigrateNoConnection)?;
        Ok(Self(RespClient::bounded(stream, REPLY_BYTES_MAX)))
    }

    /// Authenticates and selects the database. No key is sent before both have succeeded, since it
    /// could end up in the wrong database.
    fn handshake(&mut self, target: &Target) -> Result<(), CommandError> {
        if let Some(login) = &target.login {
            let mut arguments: Vec<&[u8]> = vec![b"AUTH"];
            arguments.extend(login.user.as_deref());
            arguments.push(&login.password);
            self.write(&arguments)?;
            self.flush()?;
            self.read_reply()?;
        }
        let mut text = DecimalText::default();
        self.write(&[b"SELECT", text.format(target.database)])?;
        self.flush()?;
        self.read_reply()
    }

    fn write(&mut self, arguments: &[&[u8]]) -> Result<(), CommandError> {
        self.0.queue(arguments);
        if self.0.output.len() >= WRITE_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), CommandError> {
        self.0.flush().map_err(|_| CommandError::MigrateNotWritten)
    }

    /// Reads one reply, which is a status or an error.
    fn read_reply(&mut self) -> Result<(), CommandError> {
        let reply = self.0.receive().map_err(|_| CommandError::MigrateNotRead)?;
        match tokens(&reply).next() {
            Some(Token::Simple(_)) => Ok(()),
            Some(Token::Error(text)) => Err(CommandError::MigrateRefused(
                String::from_utf8_lossy(text.trim_ascii_end()).into(),
            )),
            _ => Err(CommandError::MigrateNotRead),
        }
    }
}
