//! The arguments and the reply of HELLO, on a client port and on a Sentinel port.

use holdfast_config::Config;
use holdfast_engine::{Args, CommandError};
use holdfast_resp::{Protocol, Reply};

use crate::client::session::SessionId;

/// The arguments of HELLO. All are checked before any takes effect.
pub(crate) struct HelloOptions<'a> {
    pub(crate) protocol: Option<Protocol>,
    pub(crate) credentials: Option<Credentials<'a>>,
    pub(crate) name: Option<&'a [u8]>,
}

impl<'a> HelloOptions<'a> {
    pub(crate) fn read(args: &mut Args<'a>) -> Result<Self, CommandError> {
        let mut options = Self {
            protocol: read_protocol(args)?,
            credentials: None,
            name: None,
        };
        while let Some(option) = args.peek() {
            if args.remaining() > 2 && args.accept("AUTH") {
                let (user, password) = (args.next()?, args.next()?);
                options.credentials = Some(Credentials { user, password });
            } else if args.remaining() > 1 && args.accept("SETNAME") {
                options.name = Some(checked_name(args.next()?)?);
            } else {
                let option = String::from_utf8_lossy(option).into();
                return Err(CommandError::HelloOption(option));
            }
        }
        Ok(options)
    }
}

/// Validates a client name: printable ASCII without spaces.
pub(crate) fn checked_name(name: &[u8]) -> Result<&[u8], CommandError> {
    if name.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        Ok(name)
    } else {
        Err(CommandError::ClientName)
    }
}

/// Reads the protocol version of HELLO, if it has one.
fn read_protocol(args: &mut Args<'_>) -> Result<Option<Protocol>, CommandError> {
    if args.is_done() {
        return Ok(None);
    }
    match args.next_i64() {
        Ok(2) => Ok(Some(Protocol::Resp2)),
        Ok(3) => Ok(Some(Protocol::Resp3)),
        Ok(_) => Err(CommandError::HelloVersion),
        Err(_) => Err(CommandError::HelloVersionNotANumber),
    }
}

/// Writes the reply of HELLO. A Sentinel has no role and no modules.
pub(crate) fn write_greeting(
    config: &Config,
    reply: &mut Reply,
    id: SessionId,
    mode: &str,
    role: Option<&str>,
) {
    let version = if reply.protocol() == Protocol::Resp3 {
        3
    } else {
        2
    };
    reply.map(6 + usize::from(role.is_some()));
    reply.bulk(b"server");
    reply.bulk(b"redis");
    reply.bulk(b"version");
    reply.bulk(config.engine.compatibility.redis_version().as_bytes());
    reply.bulk(b"proto");
    reply.integer(version);
    reply.bulk(b"id");
    reply.integer(i64::try_from(id.0).unwrap_or(i64::MAX));
    reply.bulk(b"mode");
    reply.bulk(mode.as_bytes());
    if let Some(role) = role {
        reply.bulk(b"role");
        reply.bulk(role.as_bytes());
    }
    reply.bulk(b"modules");
    write_modules(reply, role.map_or(&[], |_| module_names(config)));
}

/// 8.8.0, as modules report it.
pub(crate) const MODULE_VERSION: i64 = 80_800;

/// The built-in features that Redis 8 ships as modules. Redis 7.0 has none.
pub(crate) const fn module_names(config: &Config) -> &'static [&'static str] {
    match config.engine.compatibility.is_eight() {
        true => &["ReJSON", "bf", "search", "timeseries"],
        false => &[],
    }
}

/// Writes the modules as MODULE LIST and HELLO show them.
pub(crate) fn write_modules(reply: &mut Reply, names: &[&str]) {
    reply.array(names.len());
    for name in names {
        reply.map(4);
        reply.bulk(b"name");
        reply.bulk(name.as_bytes());
        reply.bulk(b"ver");
        reply.integer(MODULE_VERSION);
        reply.bulk(b"path");
        reply.bulk(b"");
        reply.bulk(b"args");
        reply.array(0);
    }
}

/// A user name and password from AUTH or HELLO.
#[derive(Clone, Copy)]
pub(crate) struct Credentials<'a> {
    pub(crate) user: &'a [u8],
    pub(crate) password: &'a [u8],
}
