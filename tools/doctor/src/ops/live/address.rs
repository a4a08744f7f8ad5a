//! Parses the URL of a server: `redis://[[user]:password@]host[:port][/database]`, or `rediss://`
//! for TLS. No message repeats the URL, since it may hold a password.

use std::fmt;

use percent_encoding::percent_decode_str;
use url::Url;

const DEFAULT_PORT: u16 = 6379;

/// What a URL says.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Address {
    /// A name or an IP address, without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) is_tls: bool,
    pub(crate) user: Option<Vec<u8>>,
    pub(crate) password: Option<Vec<u8>>,
    pub(crate) database: Option<u64>,
}

impl Address {
    /// # Errors
    /// What is wrong with the URL.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        const EXPECTED: &str = "expected redis://[[user]:password@]host[:port][/database], or \
                                rediss:// for TLS; percent-encode special characters in a password";
        let url = Url::parse(text).map_err(|error| format!("{error}; {EXPECTED}"))?;
        let is_tls = match url.scheme() {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => return Err(EXPECTED.to_owned()),
        };
        let host = url.host_str().filter(|host| !host.is_empty());
        let host = host.filter(|_| url.query().is_none() && url.fragment().is_none());
        let database = match url.path().trim_matches('/') {
            "" => None,
            digits => Some(digits.parse().map_err(|_| EXPECTED)?),
        };
        let decode = |text: &str| (!text.is_empty()).then(|| percent_decode_str(text).collect());
        let (user, password) = match url.password() {
            Some(password) => (decode(url.username()), decode(password)),
            // The parser drops an empty password, which leaves it to a file.
            None if text.contains(":@") => (decode(url.username()), None),
            // As in redis-cli, a single word before the @ is the password.
            None => (None, decode(url.username())),
        };
        Ok(Self {
            host: host.ok_or(EXPECTED)?.trim_matches(['[', ']']).to_owned(),
            port: url.port().unwrap_or(DEFAULT_PORT),
            is_tls,
            user,
            password,
            database,
        })
    }
}

/// The host and the port.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Address;

    fn parsed(text: &str) -> Address {
        Address::parse(text).expect(text)
    }

    #[test]
    fn each_part_of_a_url_is_read() {
        let full = parsed("rediss://app:p%40ss%2F@[::1]:7000/3");
        assert_eq!(full.to_string(), "[::1]:7000");
        assert_eq!((full.is_tls, full.database), (true, Some(3)));
        assert_eq!(full.user.as_deref(), Some(&b"app"[..]));
        assert_eq!(full.password.as_deref(), Some(&b"p@ss/"[..]));
        let bare = parsed("redis://db.example/");
        assert_eq!(bare.to_string(), "db.example:6379");
        assert_eq!((bare.is_tls, bare.database), (false, None));
        for text in ["redis://:secret@host", "redis://secret@host"] {
            let Address { user, password, .. } = parsed(text);
            assert_eq!((user, password), (None, Some(b"secret".to_vec())));
        }
    }

    #[test]
    fn a_wrong_url_is_refused_without_its_password() {
        for text in [
            "host:6379",
            "secret@host",
            "http://:secret@host",
            "redis://",
            "redis://:secret@host:65536",
            "redis://:secret@host/first",
            "redis://:secret#1@host",
            "redis://host?password=secret",
        ] {
            let error = Address::parse(text).err().expect(text);
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
