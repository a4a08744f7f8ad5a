//! `Peer`: one server, its connection, and what it said when it was last read.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs as _};

use crate::base::report::printable;
use crate::ops::live::server::{Endpoint, Server};

const CLIENT_NAME: &str = "holdfast-doctor-migrate";

/// Named values: the fields of INFO, or options.
#[derive(Default)]
pub(super) struct Fields(pub(super) BTreeMap<String, String>);

impl Fields {
    pub(super) fn of_pairs(words: &[String]) -> Self {
        let pairs = words.as_chunks().0.iter().cloned();
        Self(pairs.map(|[name, value]| (name, value)).collect())
    }

    /// Empty if it is absent.
    pub(super) fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(super) fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or(0)
    }

    /// The values of the fields with a numbered name, such as `db0`.
    pub(super) fn numbered(&self, prefix: &str) -> impl Iterator<Item = (u64, &str)> {
        let number = move |name: &str| name.strip_prefix(prefix)?.parse().ok();
        (self.0.iter()).filter_map(move |(name, value)| Some((number(name)?, value.as_str())))
    }

    pub(super) fn keys_count(&self) -> u64 {
        let counts = self.numbered("db").filter_map(|(_, it)| part(it, "keys"));
        counts.filter_map(|it| it.parse::<u64>().ok()).sum()
    }
}

/// One value of a list such as `ip=10.0.0.1,port=6379`.
fn part<'l>(list: &'l str, name: &str) -> Option<&'l str> {
    (list.split(',')).find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
}

/// Splits `host:port`.
pub(super) fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

/// The state of a replica in its primary's INFO.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Listed {
    Online,
    Syncing,
}

pub(super) struct Peer {
    pub(super) endpoint: Endpoint,
    server: Option<Server>,
    is_claimed: bool,
    pub(super) info: Fields,
    /// Empty if the server refuses CONFIG GET.
    pub(super) options: Fields,
}

impl Peer {
    pub(super) fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            server: None,
            is_claimed: false,
            info: Fields::default(),
            options: Fields::default(),
        }
    }

    pub(super) fn name(&self) -> String {
        self.endpoint.address().to_string()
    }

    pub(super) fn disconnect(&mut self) {
        self.server = None;
    }

    /// The inner error is the server's refusal. After the outer one, the command may have run.
    pub(super) fn exchange(
        &mut self,
        command: &[&[u8]],
    ) -> Result<Result<Vec<Vec<u8>>, String>, String> {
        let name = self.name();
        let located = |error| format!("{name}: {error}");
        let mut server = match self.server.take() {
            Some(server) => server,
            None => {
                self.is_claimed = false;
                self.endpoint.connect().map_err(located)?
            }
        };
        let reply = server.ask(command).map_err(located)?;
        self.server = Some(server);
        // The error for an unknown command repeats its arguments, which may be a password.
        Ok(reply.map_err(|error| error.split(", with args").take(1).collect()))
    }

    /// Like `exchange`, with text.
    pub(super) fn try_ask(
        &mut self,
        command: &[&str],
    ) -> Result<Result<Vec<String>, String>, String> {
        let reply = self.exchange(&Vec::from_iter(command.iter().map(|it| it.as_bytes())))?;
        let text = |word: &Vec<u8>| String::from_utf8_lossy(word).into_owned();
        Ok(reply.map(|words| words.iter().map(text).collect()))
    }

    /// Sends a command that must succeed.
    pub(super) fn ask(&mut self, command: &[&str]) -> Result<Vec<String>, String> {
        let reply = self.try_ask(command)?;
        reply.map_err(|error| self.refusal(command[0], &error))
    }

    pub(super) fn refusal(&self, command: &str, error: &str) -> String {
        format!("{} refuses {command}: {error}", self.name())
    }

    /// Sets the login with which it connects to a primary.
    pub(super) fn set_login(&mut self, user: &[u8], password: &[u8]) -> Result<(), String> {
        let words: [&[u8]; 6] = [
            b"CONFIG",
            b"SET",
            b"masteruser",
            user,
            b"masterauth",
            password,
        ];
        let reply = self.exchange(&words)?.map(drop);
        reply.map_err(|error| self.refusal("CONFIG SET", &error))
    }

    /// Whether this program has a password for the primary, and this server has another login or none.
    pub(super) fn lacks_login_for(&self, primary: &Self) -> bool {
        let address = primary.endpoint.address();
        let user = address.user.as_deref().unwrap_or_default();
        let own = ["masteruser", "masterauth"].map(|name| self.options.text(name).as_bytes());
        (address.password.as_deref()).is_some_and(|password| own != [user, password])
    }

    pub(super) fn read_info(&mut self) -> Result<(), String> {
        let text = self.ask(&["INFO"])?.concat();
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        let field = |(name, value): (&str, &str)| (name.to_owned(), printable(value.as_bytes()));
        self.info = Fields(fields.map(field).collect());
        Ok(())
    }

    pub(super) fn read_options(&mut self) -> Result<(), String> {
        let names = "CONFIG GET min-replicas-* replica-announce-* replica-priority replica-read-only tls-replication \
                     tls-port tls-auth-clients masteruser masterauth holdfast-accept-failover holdfast-psync-command \
                     holdfast-import-* databases";
        let reply = self.try_ask(&Vec::from_iter(names.split(' ')))?;
        self.options = Fields::of_pairs(&reply.unwrap_or_default());
        Ok(())
    }

    /// Every option. Empty if the server refuses CONFIG GET.
    pub(super) fn all_options(&mut self) -> Result<Fields, String> {
        let reply = self.try_ask(&["CONFIG", "GET", "*"])?;
        Ok(Fields::of_pairs(&reply.unwrap_or_default()))
    }

    /// Closes the earlier connections of this program. A command that got no reply on one of them
    /// can then no longer take effect, so what is read afterwards stays true.
    pub(super) fn claim(&mut self) -> Result<(), String> {
        if self.is_claimed && self.server.is_some() {
            return Ok(());
        }
        // The check reports a server that refuses these commands.
        let clients = self.try_ask(&["CLIENT", "LIST"])?.unwrap_or_default();
        let name = format!(" name={CLIENT_NAME} ");
        for client in clients.concat().lines().filter(|it| it.contains(&name)) {
            if let Some(id) = client.split(' ').find_map(|it| it.strip_prefix("id=")) {
                self.ask(&["CLIENT", "KILL", "ID", id])?;
            }
        }
        drop(self.try_ask(&["CLIENT", "SETNAME", CLIENT_NAME])?);
        self.is_claimed = true;
        Ok(())
    }

    /// Whether another server means this one by that address.
    pub(super) fn is_at(&self, host: &str, port: u16) -> bool {
        let own = self.endpoint.address();
        (port == own.port || u64::from(port) == self.announced_port())
            && (host == own.host
                || host == self.options.text("replica-announce-ip")
                || ips_of(host).iter().any(|it| ips_of(&own.host).contains(it)))
    }

    pub(super) fn is_among<'a>(&self, addresses: impl IntoIterator<Item = &'a String>) -> bool {
        let mut addresses = addresses.into_iter().filter_map(|it| host_and_port(it));
        addresses.any(|(host, port)| self.is_at(host, port))
    }

    fn announced_port(&self) -> u64 {
        match self.options.number("replica-announce-port") {
            0 if self.options.text("tls-replication") == "yes" => self.options.number("tls-port"),
            0 => self.info.number("tcp_port"),
            port => port,
        }
    }

    pub(super) fn replicas(&self, listed: Listed) -> impl Iterator<Item = (&str, u16)> {
        (self.info.numbered("slave").map(|(_, it)| it))
            .filter(move |it| (part(it, "state") == Some("online")) == (listed == Listed::Online))
            .filter_map(|it| Some((part(it, "ip")?, part(it, "port")?.parse().ok()?)))
    }

    /// Whether this primary has yet to notice that the replica's full sync has ended.
    pub(super) fn is_syncing(&self, replica: &Self) -> bool {
        self.may_list(replica, Listed::Syncing)
    }

    /// Whether this primary lists the replica under no address of its own, but has others with its port.
    pub(super) fn may_list(&self, replica: &Self, listed: Listed) -> bool {
        let is_its = |(_, port): (&str, u16)| u64::from(port) == replica.announced_port();
        self.address_of(replica, &[]).is_none() && self.replicas(listed).any(is_its)
    }

    /// Whether a client needs neither a password nor a certificate.
    pub(super) fn is_open(&self) -> bool {
        let needs_certificate =
            self.endpoint.is_tls() && self.options.text("tls-auth-clients") == "yes";
        !needs_certificate && self.endpoint.with_login("", "").connect().is_ok()
    }

    /// The address under which this primary lists an online replica, which is none of the `others`.
    pub(super) fn address_of(&self, replica: &Self, others: &[Self]) -> Option<(&str, u16)> {
        let (exact, mut rest): (Vec<_>, Vec<_>) = self
            .replicas(Listed::Online)
            .partition(|(host, port)| replica.is_at(host, *port));
        // The replica may connect from another of its addresses.
        rest.retain(|(_, port)| u64::from(*port) == replica.announced_port());
        rest.retain(|(host, port)| !others.iter().any(|it| it.is_at(host, *port)));
        match (&exact[..], &rest[..]) {
            ([address, ..], _) | ([], [address]) => Some(*address),
            _ => None,
        }
    }
}

pub(super) fn ips_of(host: &str) -> Vec<IpAddr> {
    let addresses = (host, 0).to_socket_addrs().into_iter().flatten();
    addresses.map(|it| it.ip()).collect()
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches as _};

    use super::*;
    use crate::ops::live::server::Login;

    fn peer(port: u16, info: &[&str]) -> Peer {
        let matches = Login::augment_args(Command::new("test")).get_matches_from(["test"]);
        let login = Login::from_arg_matches(&matches).unwrap();
        let url = format!("redis://127.0.0.1:{port}");
        let mut peer = Peer::new(Endpoint::new("a URL", &url, &login).unwrap());
        peer.info = Fields::of_pairs(&Vec::from_iter(info.iter().map(|it| (*it).to_owned())));
        peer
    }

    #[test]
    fn a_replica_is_syncing_until_its_primary_lists_it_as_online() {
        let replica = peer(7001, &["tcp_port", "7001"]);
        let other = "ip=127.0.0.2,port=7001,state=send_bulk";
        for (listed, is_syncing) in [
            (["ip=127.0.0.1,port=7001,state=wait_bgsave", ""], true),
            (["ip=127.0.0.1,port=7001,state=online", ""], false),
            (["ip=127.0.0.1,port=7001,state=online", other], false),
            (["ip=127.0.0.1,port=7002,state=wait_bgsave", ""], false),
        ] {
            let primary = peer(7000, &["slave0", listed[0], "slave1", listed[1]]);
            assert_eq!(primary.is_syncing(&replica), is_syncing, "{listed:?}");
        }
    }
}
