//! TLS over a socket that does not block: the bytes that clients and other nodes see as plain, encrypted on their way.
//!
//! Always holds: what was decrypted has been handed on or stands in `early`, so that nothing readable hides in the library
//! while the socket is quiet; and at most one record of what is written is under way, which counts as written once the socket
//! has taken all of it. The other end can decrypt no part of a record, so it never answers what does not count yet.

use std::future::poll_fn;
use std::io::{self, BufRead as _, Write as _};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

use super::failure::{self, FailureLog, Remote};

/// What is read from the socket at once, in bytes.
const READ_BYTES: usize = 16 * 1024;
/// The plaintext of one record, at most (RFC 8446, section 5.1).
const RECORD_BYTES_MAX: usize = 16 * 1024;

/// One end of a TLS connection.
#[derive(Debug)]
pub struct TlsStream {
    socket: TcpStream,
    tls: Connection,
    /// Decrypted before anybody read: what came behind the end of the handshake, while that was driven by a write.
    early: BytesMut,
    /// Plaintext of the record that is under way, in bytes.
    leaving_bytes: usize,
    /// The last read took all that the socket had.
    is_drained: bool,
    /// The other end says nothing more.
    has_ended: bool,
    /// The handshake has begun. A connection that closes before that, such as a health check, is not worth a log line.
    has_begun: bool,
    /// Kept for messages: the socket forgets it when the connection is reset.
    remote_ip: Option<IpAddr>,
    /// Where a failure is logged, once.
    failure_log: Option<(FailureLog, Remote)>,
}

impl TlsStream {
    /// The end of a server, for a socket that was accepted.
    ///
    /// # Errors
    /// The library refuses the configuration.
    pub fn accept(socket: TcpStream, config: Arc<ServerConfig>) -> io::Result<Self> {
        let tls = ServerConnection::new(config).map_err(io::Error::other)?;
        Ok(Self::new(socket, tls.into()))
    }

    /// The end of a client, for a socket that was connected.
    ///
    /// # Errors
    /// The library refuses the configuration.
    pub fn connect(socket: TcpStream, config: Arc<ClientConfig>) -> io::Result<Self> {
        // An address is not announced to the other end, unlike a name: nobody asks for a certificate by name here.
        let name = ServerName::from(socket.peer_addr()?.ip());
        let tls = ClientConnection::new(config, name).map_err(io::Error::other)?;
        Ok(Self::new(socket, tls.into()))
    }

    fn new(socket: TcpStream, mut tls: Connection) -> Self {
        // The bound is one record, as `write` keeps it: a record that the library took in part would be counted wrong.
        tls.set_buffer_limit(None);
        Self {
            has_begun: tls.wants_write(),
            remote_ip: socket.peer_addr().ok().map(|address| address.ip()),
            failure_log: None,
            socket,
            tls,
            early: BytesMut::new(),
            leaving_bytes: 0,
            is_drained: false,
            has_ended: false,
        }
    }

    pub(super) fn logging_to(mut self, log: &FailureLog, remote: Remote) -> Self {
        self.failure_log = Some((log.clone(), remote));
        self
    }

    /// Whether both ends have not agreed yet: nobody has proved anything.
    pub fn is_handshaking(&self) -> bool {
        self.tls.is_handshaking()
    }

    /// Reads what has arrived into the buffer. 0 means that the other end has hung up, whether it said so or not: many clients
    /// do not, and each command is whole or not, whatever ends the connection.
    ///
    /// # Errors
    /// `WouldBlock` when no plaintext has arrived; else the connection is broken, and the other end has been told why.
    pub fn read(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        let before = buffer.len();
        if !self.early.is_empty() {
            self.is_drained = false; // what the socket has by now is not known
            buffer.extend_from_slice(&std::mem::take(&mut self.early));
        } else if !self.has_ended {
            self.receive(buffer)?;
        }
        match buffer.len() - before {
            0 if !self.has_ended => Err(io::ErrorKind::WouldBlock.into()),
            count => Ok(count),
        }
    }

    /// Reads from the socket once, and decrypts all of it.
    fn receive(&mut self, plaintext: &mut BytesMut) -> io::Result<()> {
        let mut arrived = [0; READ_BYTES];
        let count = match self.socket.try_read(&mut arrived) {
            Err(error)
                if error.kind() == io::ErrorKind::ConnectionReset && self.is_handshaking() =>
            {
                0
            }
            read => read?,
        };
        self.has_begun |= count > 0;
        self.is_drained = count < arrived.len();
        self.has_ended = count == 0;
        let mut rest = arrived.get(..count).unwrap_or_default();
        while !rest.is_empty() && !self.has_ended {
            // The library takes some kilobytes at a time, and none once the other end has ended the connection.
            self.tls.read_tls(&mut rest)?;
            if let Err(error) = self.tls.process_new_packets() {
                // Best effort: the alert tells the other end why, if it still listens.
                drop(self.send_own());
                return Err(match error {
                    rustls::Error::InvalidMessage(_) if self.is_handshaking() => {
                        self.fail(&format!("does not speak TLS ({error})"))
                    }
                    error => self.fail(&failure::describe(&error)),
                });
            }
            self.has_ended = take_plaintext(&mut self.tls, plaintext)?;
        }
        if self.has_ended && self.is_handshaking() {
            return Err(self.fail("closed the connection during the handshake: it may not use TLS, or not trust this node's certificate"));
        }
        self.send_own()
    }

    /// Sends what the library has to say by itself: its part of the handshake, tickets, alerts. A record that is under way is
    /// left to `write`, which counts it.
    fn send_own(&mut self) -> io::Result<()> {
        if self.leaving_bytes > 0 {
            return Ok(());
        }
        match self.send_all() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            sent => sent,
        }
    }

    fn send_all(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            self.tls.write_tls(&mut Unblocked(&self.socket))?;
        }
        Ok(())
    }

    /// Writes the first of these bytes, a record at most. After `WouldBlock` the next call must begin with the same bytes, of
    /// which some may have left already.
    ///
    /// # Errors
    /// `WouldBlock` when the socket takes nothing now, or the handshake is not over; else the connection is broken.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        while self.tls.is_handshaking() {
            self.shake_hands()?;
        }
        if self.leaving_bytes == 0 {
            let record = bytes.get(..RECORD_BYTES_MAX).unwrap_or(bytes);
            self.leaving_bytes = self.tls.writer().write(record)?;
        }
        if bytes.len() < self.leaving_bytes {
            return Err(io::Error::other("bytes were taken back that are under way"));
        }
        self.send_all()?;
        Ok(std::mem::take(&mut self.leaving_bytes))
    }

    /// Resolves once both ends have agreed. The end of a server knows by then that the client's certificate is valid.
    ///
    /// # Errors
    /// They do not agree, or the connection is broken.
    pub async fn agree(&mut self) -> io::Result<()> {
        while self.tls.is_handshaking() {
            match self.shake_hands() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    poll_fn(|context| self.poll_writable(context)).await?;
                }
                step => step?,
            }
        }
        Ok(())
    }

    /// One step of the handshake.
    fn shake_hands(&mut self) -> io::Result<()> {
        self.send_all()?;
        let mut early = std::mem::take(&mut self.early);
        let received = self.receive(&mut early);
        self.early = early;
        received
    }

    /// Everything that had arrived was read: see [`Stream::note_drained`](crate::Stream::note_drained).
    pub fn note_drained(&self) {
        if self.is_drained {
            let nothing = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
            // The closure's own error, which is what the call is for.
            drop(self.socket.try_io(Interest::READABLE, nothing));
        }
    }

    /// Resolves when `read` may have something to say.
    pub fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.early.is_empty() || self.has_ended {
            return Poll::Ready(Ok(()));
        }
        // What the socket did not take of the handshake goes out from here: nobody else waits to write yet.
        while self.leaving_bytes == 0 && self.tls.wants_write() {
            if self.socket.poll_write_ready(context)?.is_pending() {
                break;
            }
            self.send_own()?;
        }
        self.socket.poll_read_ready(context)
    }

    /// Resolves when `write` may get on. During the handshake that takes a word of the other end.
    pub fn poll_writable(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.tls.is_handshaking() && !self.tls.wants_write() {
            return self.socket.poll_read_ready(context);
        }
        self.socket.poll_write_ready(context)
    }

    /// Tells the other end that this was all, so that it need not fear that something was cut off. Best effort.
    pub fn end(&mut self) {
        // Behind half a record nothing could be understood; and the other half must not go out any more, as whoever wrote it
        // may have given it to somebody else since.
        if self.leaving_bytes == 0 && !self.tls.is_handshaking() {
            self.tls.send_close_notify();
            drop(self.send_all());
        }
    }

    /// The same connection, whose socket this thread's runtime watches from now on.
    ///
    /// # Errors
    /// The socket cannot be watched.
    pub fn adopt(self) -> io::Result<Self> {
        let socket = TcpStream::from_std(self.socket.into_std()?)?;
        Ok(Self { socket, ..self })
    }

    /// The socket, to ask it for addresses.
    pub const fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Logs a failure and returns it as an error. `what` continues a sentence about the other side.
    fn fail(&mut self, what: &str) -> io::Error {
        let cause = match self.remote_ip {
            Some(ip) => format!("{ip} {what}"),
            None => format!("the other side {what}"),
        };
        if let Some((log, remote)) = self.failure_log.take().filter(|_| self.has_begun) {
            let stage = if self.is_handshaking() {
                "handshake"
            } else {
                "connection"
            };
            log.log(remote, stage, &cause);
        }
        io::Error::new(io::ErrorKind::PermissionDenied, cause)
    }
}

/// Moves what was decrypted to the end of `plaintext`. Returns whether the other end has said that this was all.
fn take_plaintext(tls: &mut Connection, plaintext: &mut BytesMut) -> io::Result<bool> {
    let mut reader = tls.reader();
    loop {
        match reader.fill_buf() {
            Ok([]) => return Ok(true),
            Ok(part) => {
                let count = part.len();
                plaintext.extend_from_slice(part);
                reader.consume(count);
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error),
        }
    }
}

/// A socket as the library wants to write to it.
struct Unblocked<'s>(&'s TcpStream);

impl io::Write for Unblocked<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, parts: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

// Between nodes, whose links are tokio's.

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            if self.early.is_empty() {
                ready!(self.poll_readable(context))?;
                let mut plaintext = std::mem::take(&mut self.early);
                let read = self.read(&mut plaintext);
                self.early = plaintext;
                match read {
                    Ok(_) => {}
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                    Err(error) => return Poll::Ready(Err(error)),
                }
            }
            let count = self.early.len().min(buffer.remaining());
            buffer.put_slice(self.early.get(..count).unwrap_or_default());
            self.early.advance(count);
            return Poll::Ready(Ok(()));
        }
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            match self.write(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    ready!(self.poll_writable(context))?;
                }
                written => return Poll::Ready(written),
            }
        }
    }

    /// What counts as written has left.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.end();
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests;
