//! The connection to one node of a server.

use std::collections::HashMap;
use std::io::{self, BufRead as _, ErrorKind};
use std::net::{IpAddr, ToSocketAddrs as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{ArgGroup, Args};
use holdfast_config::secret_file;
use holdfast_net::blocking::{self, Connection, Duplex};
use holdfast_resp::{ReplyError, ReplyScanner, RespClient, Token, tokens};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;

use super::address::Address;
use super::tls::TlsFiles;
use super::version;
use crate::base::error::DoctorError;
use crate::base::report::printable;

/// Where redis-cli looks for the password.
const PASSWORD_VARIABLE: &str = "REDISCLI_AUTH";

pub(crate) const CLOSED: &str = "the server closed the connection";

/// How to log in, beyond what the URL says.
#[derive(Args, Debug)]
pub(crate) struct Login {
    /// The ACL user
    #[arg(long, value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// A file with the password. REDISCLI_AUTH and the URL can hold it too
    #[arg(long, value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) tls: TlsFiles,
    /// How long to wait for a reply, or for a shard that is unavailable
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) timeout: u64,
}

impl Login {
    /// For a subcommand whose server is optional: a login needs the argument with this id.
    pub(crate) fn needs(url: &'static str) -> ArgGroup {
        let flags = ["user", "password_file", "cacert", "cert"];
        ArgGroup::new("login")
            .args(flags)
            .multiple(true)
            .requires(url)
    }

    /// The login to the first of two servers. Its `own` password file, CA certificates, certificate
    /// and key replace the shared ones. If only the other URL asks for TLS, the shared TLS files are for that.
    pub(crate) fn for_first_of(&self, urls: [&str; 2], own: [Option<&PathBuf>; 4]) -> Self {
        let [is_tls, is_other_tls] = urls.map(|url| Address::parse(url).is_ok_and(|it| it.is_tls));
        let [password_file, cacert, cert, key] = own.map(Option::<&PathBuf>::cloned);
        let shared = |file: &Option<PathBuf>| file.clone().filter(|_| is_tls || !is_other_tls);
        Self {
            user: self.user.clone(),
            password_file: password_file.or(self.password_file.clone()),
            tls: TlsFiles {
                cacert: cacert.or(shared(&self.tls.cacert)),
                cert: cert.or(shared(&self.tls.cert)),
                key: key.or(shared(&self.tls.key)),
            },
            timeout: self.timeout,
        }
    }

    fn password(&self, address: &Address) -> Result<Option<Vec<u8>>, DoctorError> {
        let Some(path) = &self.password_file else {
            let variable = std::env::var_os(PASSWORD_VARIABLE).filter(|it| !it.is_empty());
            let variable = variable.map(std::ffi::OsString::into_encoded_bytes);
            return Ok(address.password.clone().or(variable));
        };
        let unusable = |what| DoctorError::NothingDone {
            path: path.clone(),
            what: format!("no password: {what}"),
        };
        secret_file::read(path).map(Some).map_err(unusable)
    }
}

/// A status, an integer or a string, or the text of an error. Nil is empty.
pub(crate) type Reply = Result<Vec<u8>, String>;

/// A server, and how to reach it.
#[derive(Clone)]
pub(crate) struct Endpoint {
    address: Address,
    /// Where to connect, whatever the host's name resolves to.
    ip: Option<IpAddr>,
    tls: Option<Arc<ClientConfig>>,
    /// The address comes from an earlier run, so another program may listen there by now.
    is_recalled: bool,
    /// The caller has a use for a server that answers `LOADING`.
    may_be_loading: bool,
    /// Whether each connection asks INFO, to refuse an old server.
    checks_version: bool,
    pub(crate) timeout: Duration,
}

impl Endpoint {
    /// Errors call the URL by its `role`, since it may hold a password.
    ///
    /// # Errors
    /// The URL or a file is invalid.
    pub(crate) fn new(role: &str, url: &str, login: &Login) -> Result<Self, DoctorError> {
        let invalid = |what| DoctorError::Usage(format!("{role}: {what}"));
        let mut address = Address::parse(url).map_err(invalid)?;
        address.password = login.password(&address)?;
        let user = login.user.clone().map(String::into_bytes);
        address.user = user.or(address.user);
        let is_tls = address.is_tls || login.tls.is_any_given();
        let tls = is_tls.then(|| login.tls.config()).transpose();
        Ok(Self {
            address,
            ip: None,
            is_recalled: false,
            may_be_loading: false,
            checks_version: true,
            tls: tls.map_err(invalid)?.map(Arc::new),
            timeout: Duration::from_secs(login.timeout),
        })
    }

    pub(crate) const fn address(&self) -> &Address {
        &self.address
    }

    /// An error that names this server.
    pub(crate) fn failed(&self, what: String) -> DoctorError {
        let path = self.address.to_string().into();
        DoctorError::NothingDone { path, what }
    }

    /// The node that a redirect names as `host:port`, with the same login. An empty host is this one.
    pub(super) fn redirected(&self, to: &str) -> Option<Self> {
        let (host, port) = to.rsplit_once(':')?;
        let port = port.parse().ok()?;
        Some(match host {
            "" => self.at(&self.address.host, port, self.ip),
            _ => self.at(host.trim_matches(['[', ']']), port, None),
        })
    }

    /// Another server, with the same login. With `ip`, the host only names its certificate.
    pub(crate) fn at(&self, host: &str, port: u16, ip: Option<IpAddr>) -> Self {
        let mut other = self.clone();
        (other.address.host, other.address.port, other.ip) = (host.to_owned(), port, ip);
        other
    }

    /// Like `at`, for a stored address that needs the login. Only a Redis-protocol server gets that.
    pub(crate) fn recalled(&self, host: &str, port: u16) -> Self {
        Self {
            is_recalled: true,
            ..self.at(host, port, None)
        }
    }

    /// The same server, which may be loading its data.
    pub(crate) const fn even_if_loading(mut self) -> Self {
        self.may_be_loading = true;
        self
    }

    /// The same server, for a user who may only read. A denied INFO would show in its security metrics.
    pub(crate) const fn without_info(mut self) -> Self {
        self.checks_version = false;
        self
    }

    /// The same server with another login. An empty part is left out.
    pub(crate) fn with_login(&self, user: &str, password: &str) -> Self {
        let part = |text: &str| (!text.is_empty()).then(|| text.into());
        let mut other = self.clone();
        (other.address.user, other.address.password) = (part(user), part(password));
        other
    }

    /// The same password for the default user.
    pub(crate) fn without_user(mut self) -> Self {
        self.address.user = None;
        self
    }

    pub(crate) const fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Whether nothing listens there.
    pub(crate) fn is_closed(&self) -> bool {
        (self.open()).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    }

    /// Connects and logs in.
    ///
    /// # Errors
    /// Why that failed.
    pub(crate) fn connect(&self) -> Result<Server, String> {
        let mut server = self.connect_without_login()?;
        let Address { user, password, .. } = &self.address;
        if user.is_some() || password.is_some() {
            if self.is_recalled {
                server.expect_redis_protocol()?;
            }
            let mut command: Vec<&[u8]> = vec![b"AUTH"];
            command.extend(user.as_deref());
            command.push(password.as_deref().unwrap_or_default());
            server.call(&command)??;
        }
        // A user who may not PING can still restore.
        match server.call(&[b"PING"])? {
            Err(error) if self.may_be_loading && error.starts_with("LOADING") => Ok(server),
            Err(error) if !error.starts_with("NOPERM") => Err(error),
            _ if self.checks_version => server.check_version().map(|()| server),
            _ => Ok(server),
        }
    }

    /// Connects, and sends nothing.
    pub(crate) fn connect_without_login(&self) -> Result<Server, String> {
        let opened = self.open();
        let (connection, ip) = opened.map_err(|error| format!("cannot connect: {error}"))?;
        // A reply to DUMP is as large as its key.
        let client = RespClient::bounded(connection, usize::MAX);
        Ok(Server { client, ip })
    }

    fn open(&self) -> io::Result<(Connection, IpAddr)> {
        let Address { host, port, .. } = &self.address;
        let mut socket = Err(ErrorKind::AddrNotAvailable.into());
        let target = self.ip.map_or_else(|| host.clone(), |ip| ip.to_string());
        for address in (target, *port).to_socket_addrs()? {
            socket = socket.or_else(|_| blocking::connect(address, None, self.timeout));
        }
        let name = || ServerName::try_from(host.clone()).map_err(io::Error::other);
        let tls = match &self.tls {
            Some(config) => Some((config, name()?)),
            None => None,
        };
        let socket = socket?;
        let ip = socket.peer_addr()?.ip();
        Ok((blocking::over_named(socket, self.timeout, tls)?, ip))
    }
}

/// An open connection. Its errors say why the connection is of no further use.
pub(crate) struct Server {
    client: RespClient<Box<dyn Duplex>>,
    pub(super) ip: IpAddr,
}

impl Server {
    /// Fails unless it answers PING as a server does before a login.
    fn expect_redis_protocol(&mut self) -> Result<(), String> {
        match self.call(&[b"PING"])? {
            Ok(reply) if reply == b"PONG" => Ok(()),
            Ok(_) => Err(ReplyError::Malformed.to_string()),
            Err(error) if error.starts_with("NOAUTH") || error.starts_with("NOPERM") => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// A user who may not read INFO gets the errors of the commands that an old server lacks.
    fn check_version(&mut self) -> Result<(), String> {
        let info = self.call(&[b"INFO", b"server", b"raft"])?;
        version::check(&fields_of(&info.unwrap_or_default()))
    }

    /// Adds encoded commands to the pipeline.
    pub(super) fn queue(&mut self, commands: &[u8]) {
        self.client.output.extend_from_slice(commands);
    }

    /// Sends the pipeline.
    pub(super) fn send(&mut self) -> Result<(), String> {
        self.client.flush().map_err(|error| broken(&error))
    }

    /// Reads the next reply. An array stands for its first error, or else its last element.
    pub(super) fn reply(&mut self) -> Result<Reply, String> {
        Ok(self
            .words()?
            .map(|mut words| words.pop().unwrap_or_default()))
    }

    /// Reads the next reply without decoding it, unless it is an error.
    pub(super) fn encoded_reply(&mut self, bytes_max: usize) -> Result<Reply, String> {
        let reply = self
            .read_in_blocks(bytes_max)
            .map_err(|error| broken(&error))?;
        Ok(match Token::take(&mut &reply[..]) {
            Ok(Token::Error(text)) => Err(printable(text.trim_ascii_end())),
            _ => Ok(reply),
        })
    }

    /// `read_reply` reads line by line, and a page of a stream has tens of thousands.
    fn read_in_blocks(&mut self, bytes_max: usize) -> io::Result<Vec<u8>> {
        let (mut reply, mut scanner) = (Vec::new(), ReplyScanner::default());
        while reply.len() < bytes_max {
            let start = reply.len();
            match self.client.stream.fill_buf() {
                Ok([]) => return Err(ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                block => reply.extend_from_slice(block?),
            }
            let end = scanner.scan(&reply)?;
            self.client
                .stream
                .consume(end.unwrap_or(reply.len()) - start);
            if let Some(end) = end {
                reply.truncate(end);
                return Ok(reply);
            }
        }
        Err(ReplyError::TooLarge.into())
    }

    /// Reads the next reply with its arrays flattened, or its first error.
    fn words(&mut self) -> Result<Result<Vec<Vec<u8>>, String>, String> {
        let reply = self.client.receive().map_err(|error| broken(&error))?;
        let mut words = Vec::new();
        for token in tokens(&reply) {
            match token {
                Token::Simple(text) | Token::Bulk(text) => words.push(text.to_vec()),
                Token::Integer(value) => words.push(value.to_string().into_bytes()),
                Token::NullBulk => words.push(Vec::new()),
                Token::Array(_) => {}
                Token::Error(text) => return Ok(Err(printable(text.trim_ascii_end()))),
                _ => return Err(ReplyError::Malformed.to_string()),
            }
        }
        Ok(Ok(words))
    }

    /// Sends one command, while no other is pending, and reads its reply.
    pub(super) fn call(&mut self, command: &[&[u8]]) -> Result<Reply, String> {
        self.client.queue(command);
        self.send()?;
        self.reply()
    }

    /// The same for a reply that is an array, which is flattened.
    pub(super) fn list(&mut self, command: &[&[u8]]) -> Result<Vec<Vec<u8>>, String> {
        self.ask(command)?
    }

    /// Like `list`, but the server's error is the inner one.
    pub(crate) fn ask(
        &mut self,
        command: &[&[u8]],
    ) -> Result<Result<Vec<Vec<u8>>, String>, String> {
        self.client.queue(command);
        self.send()?;
        self.words()
    }
}

/// The fields of a reply to INFO.
pub(super) fn fields_of(info: &[u8]) -> HashMap<String, String> {
    let text = String::from_utf8_lossy(info);
    let fields = text.lines().filter_map(|line| line.split_once(':'));
    fields
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

fn broken(error: &io::Error) -> String {
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => "no reply within --timeout".to_owned(),
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
            CLOSED.to_owned()
        }
        _ => error.to_string(),
    }
}
