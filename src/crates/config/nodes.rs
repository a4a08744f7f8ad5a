//! Parses the addresses of other servers: the node list of `cluster`, and the primary of `replicaof`.

use holdfast_engine::{CommandError, number};
use holdfast_net::Address;
use holdfast_net::peer::Listed;

/// The default distance from a node's client port to its peer port.
pub const PEER_PORT_OFFSET: i32 = 10_000;

/// Parses one `id=host:port[:peer-port][/tls-port]`. The peer port defaults to the client port plus `offset`.
///
/// # Errors
/// The entry is malformed.
pub fn parse_listed(word: &str, offset: i32) -> Result<Listed, String> {
    let wrong = || format!("'{word}' is not id=host:port[:peer-port][/tls-port]");
    let (id, address) = word.split_once('=').ok_or_else(wrong)?;
    let (address, tls_port) = match address.split_once('/') {
        Some((address, tls_port)) => (address, Some(read_port(tls_port).ok_or_else(wrong)?)),
        None => (address, None),
    };
    let id: u64 = id.parse().ok().filter(|id| *id > 0).ok_or_else(wrong)?;
    // An IPv6 address is in brackets, because it contains colons.
    let (host, ports) = match address.rfind(']') {
        Some(end) => address.split_at(end + 1),
        None => address.split_at(address.find(':').ok_or_else(wrong)?),
    };
    let mut ports = ports.strip_prefix(':').ok_or_else(wrong)?.split(':');
    let port = ports.next().and_then(read_port).ok_or_else(wrong)?;
    let peer_port = match ports.next() {
        Some(peer_port) => read_port(peer_port).ok_or_else(wrong)?,
        None => u16::try_from(i32::from(port) + offset).map_err(|_| {
            format!("'{word}' needs a peer port: {port} + {offset} is out of range")
        })?,
    };
    if host.is_empty() || ports.next().is_some() {
        return Err(wrong());
    }
    Ok(Listed {
        id,
        peer_address: format!("{host}:{peer_port}"),
        client_address: match tls_port {
            Some(tls_port) => format!("{host}:{port}/{tls_port}"),
            None => format!("{host}:{port}"),
        },
    })
}

/// Parses a port number other than 0.
pub fn read_port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port > 0)
}

/// Parses the value of `cluster`. `offset` is as in [`parse_listed`].
///
/// # Errors
/// An entry is malformed, or an id occurs twice.
pub fn parse_list(text: &str, offset: i32) -> Result<Vec<Listed>, String> {
    let list: Vec<Listed> = text
        .split_whitespace()
        .map(|word| parse_listed(word, offset))
        .collect::<Result<_, _>>()?;
    for (at, listed) in list.iter().enumerate() {
        if list.iter().skip(at + 1).any(|other| other.id == listed.id) {
            return Err(format!("node {} is listed twice", listed.id));
        }
    }
    Ok(list)
}

/// Parses the arguments of `replicaof`. Returns `None` for NO ONE.
///
/// # Errors
/// The host or the port is invalid.
pub fn parse_primary(host: &[u8], port: &[u8]) -> Result<Option<Address>, CommandError> {
    if host.eq_ignore_ascii_case(b"no") && port.eq_ignore_ascii_case(b"one") {
        return Ok(None);
    }
    // The host is later written, unescaped, to INFO and to the configuration file.
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_:%".contains(byte);
    if host.is_empty() || !host.iter().all(is_plain) {
        return Err(CommandError::PrimaryHost);
    }
    let port = number::parse_i64(port).and_then(|port| u16::try_from(port).ok());
    Ok(Some(Address {
        host: String::from_utf8_lossy(host).into_owned(),
        port: port.ok_or(CommandError::PrimaryPort)?,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_nodes_is_read_as_written() {
        let list =
            parse_list("1=10.0.0.1:7001  2=[::1]:7002:9002", PEER_PORT_OFFSET).expect("two nodes");
        assert_eq!(list[0].client_address, "10.0.0.1:7001");
        assert_eq!(list[0].peer_address, "10.0.0.1:17001");
        assert_eq!(list[1].client_address, "[::1]:7002");
        assert_eq!(list[1].peer_address, "[::1]:9002");
        let list =
            parse_list("1=h:7001/7101 2=h:7002:9002/7102", PEER_PORT_OFFSET).expect("two nodes");
        assert_eq!(list[0].client_address, "h:7001/7101");
        assert_eq!(list[0].peer_address, "h:17001");
        assert_eq!(list[1].client_address, "h:7002/7102");
        assert_eq!(list[1].peer_address, "h:9002");
        assert!(
            parse_list("", PEER_PORT_OFFSET)
                .expect("no node")
                .is_empty()
        );
        for wrong in [
            "1",
            "1=h",
            "0=h:1",
            "x=h:1",
            "1=h:0",
            "1=:1",
            "1=h:1:2:3",
            "1=h:60000",
            "1=h:1/",
            "1=h:1/0",
            "1=h:1/2/3",
            "1=h:1 1=h:2",
        ] {
            assert!(parse_list(wrong, PEER_PORT_OFFSET).is_err(), "{wrong}");
        }
    }
}
