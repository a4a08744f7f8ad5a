//! `Watchers`: the Sentinels of the source's primary.
//!
//! Holdfast's note has their settings from before the first removal until the last Sentinel has them back.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::group::Group;
use super::peer::{Fields, Peer, host_and_port};
use super::{Options, POLL_INTERVAL, say};
use crate::base::report::printable;
use crate::ops::live::server::Endpoint;

/// What SENTINEL MASTER shows and SENTINEL SET takes.
const SETTINGS: [&str; 6] = [
    "quorum",
    "down-after-milliseconds",
    "failover-timeout",
    "parallel-syncs",
    "notification-script",
    "client-reconfig-script",
];

/// Sentinels greet each other every two seconds.
const MEETING_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Saved {
    name: String,
    pub(super) primary: (String, u16),
    /// The settings of each Sentinel, by its address.
    sentinels: BTreeMap<String, BTreeMap<String, String>>,
}

pub(super) struct Watchers {
    pub(super) entry: Peer,
    pub(super) name: String,
    /// How many Sentinels watch the name, according to the entry.
    pub(super) known_count: usize,
}

impl Watchers {
    pub(super) const fn new(entry: Peer) -> Self {
        Self {
            entry,
            name: String::new(),
            known_count: 0,
        }
    }

    /// Whether these are the settings of the entry, for its name.
    pub(super) fn is_among(&self, saved: &Saved) -> bool {
        self.name == saved.name && saved.has(&self.entry)
    }

    /// Returns the primary's address.
    pub(super) fn read(
        &mut self,
        options: &Options,
        group: &mut Group,
    ) -> Result<(String, u16), String> {
        if !group.has_answered() {
            group.read(options);
        }
        let saved = (group.note.sentinels.as_ref()).filter(|it| it.has(&self.entry));
        let masters = masters_at(&mut self.entry)?;
        self.name = match (&options.name, saved, &masters[..]) {
            (Some(name), ..) | (_, Some(Saved { name, .. }), _) => name.clone(),
            (.., [only]) => only.text("name").to_owned(),
            (.., []) => String::new(),
            _ => return Err("the Sentinel watches several primaries; give --name".to_owned()),
        };
        let master = masters.iter().find(|it| it.text("name") == self.name);
        let others_count = |it: &Fields| it.text("num-other-sentinels").parse().unwrap_or(0);
        self.known_count = master.map_or(0, |it| others_count(it) + 1);
        let was_watched = group.note.watchers.values().any(|it| *it == self.name);
        let address = match (master, saved.filter(|it| it.name == self.name)) {
            (Some(master), _) => address_in(master),
            (None, Some(saved)) => return Ok(saved.primary.clone()),
            (None, None) if !masters.is_empty() && !was_watched => {
                let names = Vec::from_iter(masters.iter().map(|it| it.text("name")));
                let text = format!(
                    "the Sentinel has no primary with the name {}; it watches {}",
                    self.name,
                    names.join(", ")
                );
                return Err(printable(text.as_bytes()));
            }
            (None, None) => group.leader().info.text("holdfast_copy_source").to_owned(),
        };
        let address = host_and_port(&address).map(|(host, port)| (host.to_owned(), port));
        address.ok_or_else(|| "the Sentinel watches no such primary".to_owned())
    }

    /// The addresses of the replicas that the entry knows. A former primary that is down is among them.
    pub(super) fn replicas(&mut self) -> Result<Vec<String>, String> {
        if self.known_count == 0 {
            return Ok(Vec::new());
        }
        let listing = self.entry.ask(&["SENTINEL", "REPLICAS", &self.name])?;
        Ok(records(&listing).iter().map(address_in).collect())
    }

    /// The addresses of the Sentinels that watch the name. The entry is the last.
    pub(super) fn sentinels(&mut self) -> Result<Vec<String>, String> {
        if self.known_count == 0 {
            return Ok(Vec::new());
        }
        let others = records(&self.entry.ask(&["SENTINEL", "SENTINELS", &self.name])?);
        let others = others.iter().map(address_in);
        Ok(others.chain([self.entry.name()]).collect())
    }

    /// Adds the settings of all Sentinels to those that are `saved`, and then removes the name from them.
    pub(super) fn remove(
        &mut self,
        mut saved: Saved,
        primary: &Endpoint,
        options: &Options,
        group: &mut Group,
    ) -> Result<(), String> {
        let address = primary.address();
        (saved.name, saved.primary) = (self.name.clone(), (address.host.clone(), address.port));
        let mut watching = Vec::new();
        // The entry comes last, so that another run still finds the others through it.
        for address in self.sentinels()? {
            let mut sentinel = sentinel_at(&self.entry.endpoint, &address)?;
            let masters = match masters_at(&mut sentinel) {
                Err(_) if options.ignores(&address) => continue,
                masters => masters?,
            };
            if let Some(Fields(mut settings)) =
                masters.into_iter().find(|it| it.text("name") == self.name)
            {
                settings.retain(|name, _| SETTINGS.contains(&name.as_str()));
                // Whoever loses Holdfast has to restore them by hand.
                let shown = Vec::from_iter(settings.iter().map(|it| format!("{} {}", it.0, it.1)));
                let line = format!("The Sentinel {address} has {}", shown.join(", "));
                say(&printable(line.as_bytes()));
                saved.sentinels.entry(address).or_insert(settings);
                watching.push(sentinel);
            }
        }
        group.note.sentinels = Some(saved);
        group.write_note()?;
        for sentinel in &mut watching {
            sentinel.ask(&["SENTINEL", "REMOVE", &self.name])?;
        }
        Ok(())
    }
}

impl Saved {
    pub(super) fn has(&self, sentinel: &Peer) -> bool {
        sentinel.is_among(self.sentinels.keys())
    }

    /// Makes them watch the primary again. They do not show their login there, so they get the source's.
    /// `login` is that for the Sentinels themselves.
    pub(super) fn restore(&self, login: &Endpoint, primary: &Peer) -> Result<(), String> {
        let (name, own) = (self.name.as_str(), primary.endpoint.address());
        let (host, port) = (own.host.as_str(), own.port.to_string());
        let mut restored = Vec::new();
        for (address, settings) in &self.sentinels {
            let mut sentinel = sentinel_at(login, address)?;
            let quorum = settings.get("quorum").map_or("", String::as_str);
            let mut all = Vec::from_iter(settings.iter().map(|it| (&it.0[..], it.1.as_bytes())));
            match sentinel.try_ask(&["SENTINEL", "MASTER", name])? {
                Ok(words) => {
                    let watched = address_in(&Fields::of_pairs(&words));
                    if !host_and_port(&watched).is_some_and(|it| primary.is_at(it.0, it.1)) {
                        return Err(format!(
                            "the Sentinel {address} has that name for another primary; send it SENTINEL REMOVE"
                        ));
                    }
                }
                Err(_) => _ = sentinel.ask(&["SENTINEL", "MONITOR", name, host, &port, quorum])?,
            }
            all.extend(own.user.as_deref().map(|it| ("auth-user", it)));
            all.extend(own.password.as_deref().map(|it| ("auth-pass", it)));
            for (setting, value) in all {
                let words = ["SENTINEL", "SET", name, setting].map(str::as_bytes);
                match sentinel.exchange(&[&words[..], &[value]].concat())? {
                    // Sentinels accept scripts only from their own file, by default.
                    Err(_) if setting.ends_with("-script") => say(&format!(
                        "note: set {setting} at {address} to {} yourself",
                        printable(value)
                    )),
                    Err(error) => return Err(sentinel.refusal("SENTINEL SET", &error)),
                    Ok(_) => {}
                }
            }
            restored.push(sentinel);
        }
        if let Some(user) = own.user.as_deref().filter(|it| *it != b"default") {
            say(&format!(
                "warning: the Sentinels now log in as {}. Before you delete that user, give each its own \
                 auth-user and auth-pass again, with SENTINEL SET",
                printable(user)
            ));
        }
        self.await_meeting(&mut restored)
    }

    /// A cut-over that follows at once finds the other Sentinels only through its entry. If they have not
    /// met in time, it still counts their connections to the primary.
    fn await_meeting(&self, sentinels: &mut [Peer]) -> Result<(), String> {
        let (began, others) = (Instant::now(), ["SENTINEL", "SENTINELS", &self.name]);
        for sentinel in sentinels {
            while records(&sentinel.ask(&others)?).len() + 1 < self.sentinels.len()
                && began.elapsed() < MEETING_MAX
            {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }
}

pub(super) fn sentinel_at(login: &Endpoint, address: &str) -> Result<Peer, String> {
    let (host, port) = host_and_port(address).ok_or("a Sentinel has an invalid address")?;
    Ok(Peer::new(login.recalled(host, port)))
}

pub(super) fn masters_at(sentinel: &mut Peer) -> Result<Vec<Fields>, String> {
    Ok(records(&sentinel.ask(&["SENTINEL", "MASTERS"])?))
}

/// How many Sentinels watch a server. Each subscribes to the channel on which they find each other.
pub(super) fn connected_count(node: &mut Peer) -> Result<usize, String> {
    let reply = node.try_ask(&["PUBSUB", "NUMSUB", "__sentinel__:hello"])?;
    let count = reply.ok().and_then(|it| it.last()?.parse().ok());
    Ok(count.unwrap_or(0))
}

/// Splits a flattened list of servers, each of which begins with its name.
fn records(words: &[String]) -> Vec<Fields> {
    let (pairs, _) = words.as_chunks::<2>();
    let records = pairs.chunk_by(|_, [field, _]| field != "name");
    records
        .map(|it| Fields::of_pairs(it.as_flattened()))
        .collect()
}

fn address_in(record: &Fields) -> String {
    format!("{}:{}", record.text("ip"), record.text("port"))
}
