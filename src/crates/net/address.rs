//! Where clients reach a node: its host and its plain or TLS port.

/// A host and port that clients connect to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Address {
    /// A host name or an IP address. IPv6 addresses have no brackets.
    pub host: String,
    /// 0 if unknown.
    pub port: u16,
}

impl Address {
    /// Parses `host:port` or `host:port/tls-port`, and keeps the port of the given kind.
    pub fn parse(text: &str, kind: Port) -> Self {
        let (host, ports) = text.rsplit_once(':').unwrap_or((text, ""));
        let port = match (ports.split_once('/'), kind) {
            (None, _) => ports,
            (Some((plain, _)), Port::Plain) => plain,
            (Some((_, tls)), Port::Tls) => tls,
        };
        Self {
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.parse().unwrap_or(0),
        }
    }
}

/// One of a node's two client ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    /// `port`.
    Plain,
    /// `tls-port`.
    Tls,
}

impl Port {
    /// The name of the option that sets it.
    pub const fn option(self) -> &'static str {
        match self {
            Self::Plain => "port",
            Self::Tls => "tls-port",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_with_and_without_brackets() {
        let is = |text, told, host: &str, port| {
            let host = host.to_owned();
            let address = Address::parse(text, told);
            assert_eq!(address, Address { host, port }, "{text} {told:?}");
        };
        is("10.0.0.1:7001", Port::Plain, "10.0.0.1", 7001);
        is("10.0.0.1:7001", Port::Tls, "10.0.0.1", 7001);
        is("[::1]:7002", Port::Plain, "::1", 7002);
        is("[::1]:7002/7102", Port::Plain, "::1", 7002);
        is("[::1]:7002/7102", Port::Tls, "::1", 7102);
        is("node-a", Port::Plain, "node-a", 0);
    }
}
