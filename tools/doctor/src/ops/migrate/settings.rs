//! Compares the options that clients can notice, and copies those that a cluster's log keeps. Any other
//! would be lost in a restart of Holdfast, so the user has to put it into the configuration.

use holdfast_config::kind::Origin;
use holdfast_config::options::{self, Definition, Meaning, PRIMARY_LOGIN};

use super::peer::Fields;
use super::{Migration, say};
use crate::base::report::printable;

/// The options with which clients get other replies, errors or messages.
const BEHAVIOR: &str = "notify-keyspace-events maxmemory maxmemory-policy maxmemory-clients timeout \
                        client-output-buffer-limit busy-reply-threshold acl-pubsub-default stream-idmp-duration \
                        stream-idmp-maxsize lua-enable-insecure-api locale-collate";
/// More such options, of which a higher value harms no client.
const LIMITS: &str = "databases maxclients proto-max-bulk-len client-query-buffer-limit";

/// What a difference calls for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remedy {
    Copy,
    Stop,
    /// It is only a matter of tuning, or someone has chosen Holdfast's value over a default.
    Note,
}

struct Difference {
    name: &'static str,
    /// The source's value.
    value: String,
    remedy: Remedy,
}

impl Migration<'_> {
    pub(super) fn of_settings(&mut self) -> Result<Vec<String>, String> {
        let mut findings = Vec::new();
        for Difference {
            name,
            value,
            remedy,
        } in self.differences()?
        {
            let value = printable(value.as_bytes());
            let text = format!("the source has `{name} \"{value}\"`, unlike Holdfast");
            match remedy {
                Remedy::Copy => {}
                Remedy::Note => say(&format!("note: {text}")),
                Remedy::Stop => {
                    let text = format!("{text}; set that on every node, also in its configuration");
                    findings.extend(self.options.finding(name, &text));
                }
            }
        }
        // The limit on open files lowers Holdfast's, without anyone's choice.
        let counts = self
            .source
            .masters()
            .map(|it| it.info.number("connected_clients"));
        let (count, room) = (
            counts.max().unwrap_or(0),
            self.group.leader().info.number("maxclients"),
        );
        if count > room {
            let text = format!(
                "the source has {count} clients, but Holdfast takes only {room}; raise that and its limit on open files"
            );
            findings.extend(self.options.finding("maxclients", &text));
        }
        if self.source.is_cluster() && self.group.leader().info.number("cluster_enabled") == 0 {
            say("note: cluster clients need a Holdfast with `cluster-enabled yes`");
        }
        Ok(findings)
    }

    pub(super) fn copy_settings(&mut self) -> Result<(), String> {
        for Difference {
            name,
            value,
            remedy,
        } in self.differences()?
        {
            if remedy == Remedy::Copy {
                let reply = self
                    .group
                    .leader_mut()
                    .ask(&["CONFIG", "SET", name, &value]);
                reply.map_err(|error| format!("{error}; to do without, give --ignore {name}"))?;
                say(&format!("Copied the setting {name}"));
            }
        }
        Ok(())
    }

    /// Any member may lead, or serve clients. One that is down has no say.
    fn differences(&mut self) -> Result<Vec<Difference>, String> {
        let source = self.source.nodes[0].all_options()?;
        let mut members = vec![self.group.leader_mut().all_options()?];
        let others = self.group.members[1..].iter_mut();
        members.extend(others.filter_map(|it| it.all_options().ok()));
        let compared =
            options::all().filter(|it| is_compared(it) && !self.options.ignores(it.name));
        let difference = |option: &Definition| {
            let value = source.0.get(option.name)?.clone();
            let remedies =
                Vec::from_iter(members.iter().filter_map(|it| remedy(option, &source, it)));
            let remedy = [Remedy::Stop, Remedy::Copy, Remedy::Note]
                .into_iter()
                .find(|it| remedies.contains(it))?;
            let name = option.name;
            Some(Difference {
                name,
                value,
                remedy,
            })
        };
        Ok(compared.filter_map(difference).collect())
    }
}

fn is_in(names: &str, option: &Definition) -> bool {
    names.split(' ').any(|it| it == option.name)
}

/// A replicated option decides what commands do. Those for replication mean something else in Holdfast.
fn is_compared(option: &Definition) -> bool {
    let is_for_replication =
        PRIMARY_LOGIN.contains(&option.name) || option.name.starts_with("min-replicas");
    is_in(BEHAVIOR, option)
        || is_in(LIMITS, option)
        || option.is_replicated() && !is_for_replication
}

/// `None` if the clients miss nothing at this member.
fn remedy(option: &Definition, source: &Fields, member: &Fields) -> Option<Remedy> {
    let name = option.name;
    let default = canonical(option, option.default);
    let theirs = canonical(option, source.text(name));
    let own = match option.meaning {
        Meaning::Applied(_) => canonical(option, member.0.get(name)?),
        Meaning::Ignored { .. } => default.clone(),
    };
    let evicts = source.number("maxmemory") > 0 && source.text("maxmemory-policy") != "noeviction";
    let is_logged = option.is_replicated() && !member.text("cluster").is_empty();
    Some(match name {
        _ if theirs == own => return None,
        _ if is_in(LIMITS, option) && member.number(name) > source.number(name) => return None,
        // Only a person may let Holdfast delete keys. Without that, writes would get OOM instead.
        "maxmemory" => return (evicts && own == default).then_some(Remedy::Stop),
        "maxmemory-policy" if evicts => Remedy::Stop,
        "maxmemory-policy" => Remedy::Note,
        _ if theirs == default => Remedy::Note,
        _ if is_logged && own == default => Remedy::Copy,
        _ if is_in(BEHAVIOR, option) || is_in(LIMITS, option) => Remedy::Stop,
        _ => Remedy::Note,
    })
}

/// A value as Holdfast spells it, without the buffer limit for replicas, which no client notices.
fn canonical(option: &Definition, text: &str) -> String {
    let value = option.kind.read(b"", &[text.as_bytes()], Origin::Command);
    let text = value.map_or_else(|_| text.to_owned(), |it| it.string());
    let words = Vec::from_iter(text.split(' '));
    let classes = words.chunks(4).filter(|it| it[0] != "slave");
    Vec::from_iter(classes).concat().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(line: &str) -> Fields {
        Fields::of_pairs(&Vec::from_iter(line.split(',').map(str::to_owned)))
    }

    #[test]
    fn the_lists_name_options() {
        for name in BEHAVIOR.split(' ').chain(LIMITS.split(' ')) {
            let found = options::find(name.as_bytes());
            assert_eq!(found.map(|(_, it)| it.name), Some(name));
        }
    }

    #[test]
    fn a_difference_is_copied_where_that_lasts_and_stops_the_move_where_clients_notice() {
        // The option, its values at the source and at Holdfast, what the two are, and the remedy.
        let table = "
            notify-keyspace-events|gxE|Exg||None
            notify-keyspace-events|xE|||Some(Stop)
            notify-keyspace-events|xE||cluster|Some(Copy)
            notify-keyspace-events|xE|gK|cluster|Some(Stop)
            notify-keyspace-events||gK|cluster|Some(Note)
            timeout|60|0|cluster|Some(Stop)
            databases|64|16||Some(Stop)
            databases|1|16||None
            hash-max-listpack-entries|1|512||Some(Note)
            maxmemory|9|0|cache cluster|Some(Stop)
            maxmemory|9|99|cache|None
            maxmemory|9|0||None
            maxmemory-policy|allkeys-lru|noeviction|cache cluster|Some(Stop)
            maxmemory-policy|allkeys-lru|noeviction|cluster|Some(Note)
            lua-enable-insecure-api|yes|yes||Some(Stop)
            client-output-buffer-limit|normal 0 0 0 slave 1 1 1|normal 0 0 0 slave 2 2 2||None
            client-output-buffer-limit|pubsub 1 1 1|pubsub 2 2 2||Some(Stop)";
        for row in table.lines().skip(1) {
            let cells = Vec::from_iter(row.trim().split('|'));
            let [name, theirs, own, kinds, want] = cells[..].try_into().expect(row);
            let source = match kinds.contains("cache") {
                true => "maxmemory,9,maxmemory-policy,allkeys-lru",
                false => "maxmemory-policy,noeviction",
            };
            let cluster = if kinds.contains("cluster") {
                "1=a:1"
            } else {
                ""
            };
            let source = fields(&format!("{source},{name},{theirs}"));
            let member = fields(&format!("cluster,{cluster},{name},{own}"));
            let (_, option) = options::find(name.as_bytes()).expect(name);
            let found = remedy(option, &source, &member);
            assert_eq!(format!("{found:?}"), want, "{row}");
        }
    }
}
