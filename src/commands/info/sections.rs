//! The table of INFO sections. Field names match Redis's. A counter of something that cannot happen
//! in Holdfast is always zero.
//!
//! | module | sections |
//! |---|---|
//! | `node` | server, tls, clients, memory, modules, scriptingengines |
//! | `activity` | persistence, stats, cpu, hotkeys |
//! | `changes` | changes |
//! | `threads` | threads |
//! | `replication` | replication, raft |
//! | `counters` | commandstats, errorstats, latencystats, keyspace |
//! | `shards::info` | cluster |

use super::{activity, changes, counters, node, replication, threads};
use crate::client::info_text::Text;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::shards::info;

/// One section.
#[derive(Clone, Copy)]
struct Section {
    /// The argument of INFO that selects the section.
    name: &'static str,
    title: &'static str,
    shown: Shown,
    write: fn(&Core, &Session, &mut Text),
}

/// When a section is shown without being named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shown {
    ByDefault,
    WithAll,
}

const fn section(
    name: &'static str,
    title: &'static str,
    shown: Shown,
    write: fn(&Core, &Session, &mut Text),
) -> Section {
    Section {
        name,
        title,
        shown,
        write,
    }
}

/// All sections, in reply order.
const SECTIONS: &[Section] = &[
    section("server", "Server", Shown::ByDefault, node::server),
    section("tls", "TLS", Shown::ByDefault, node::tls),
    section("clients", "Clients", Shown::ByDefault, node::clients),
    section("memory", "Memory", Shown::ByDefault, node::memory),
    section(
        "persistence",
        "Persistence",
        Shown::ByDefault,
        activity::persistence,
    ),
    section("threads", "Threads", Shown::ByDefault, threads::threads),
    section("stats", "Stats", Shown::ByDefault, activity::stats),
    section(
        "replication",
        "Replication",
        Shown::ByDefault,
        replication::replication,
    ),
    section("cpu", "CPU", Shown::ByDefault, activity::cpu),
    section("hotkeys", "Hotkeys", Shown::ByDefault, activity::hot_keys),
    section("changes", "Changes", Shown::ByDefault, changes::changes),
    section("modules", "Modules", Shown::ByDefault, node::modules),
    section(
        "commandstats",
        "Commandstats",
        Shown::WithAll,
        counters::commands,
    ),
    section(
        "errorstats",
        "Errorstats",
        Shown::ByDefault,
        counters::errors,
    ),
    section(
        "latencystats",
        "Latencystats",
        Shown::WithAll,
        counters::latencies,
    ),
    section("cluster", "Cluster", Shown::ByDefault, info::cluster),
    section(
        "scriptingengines",
        "Scripting Engines",
        Shown::WithAll,
        node::engines,
    ),
    section("keyspace", "Keyspace", Shown::ByDefault, counters::keyspace),
    section("raft", "Raft", Shown::ByDefault, replication::raft),
];

/// Returns the text of the named sections, or of the default sections if `names` is empty.
pub(crate) fn text(core: &Core, session: &Session, names: &[&[u8]]) -> String {
    let mut text = Text(String::with_capacity(1024));
    for section in SECTIONS.iter().filter(|section| is_wanted(section, names)) {
        if !text.0.is_empty() {
            text.0.push_str("\r\n");
        }
        text.0.extend(["# ", section.title, "\r\n"]);
        (section.write)(core, session, &mut text);
    }
    text.0
}

/// Whether the reply to these arguments includes the section `name`.
pub(crate) fn shows(name: &str, names: &[&[u8]]) -> bool {
    SECTIONS
        .iter()
        .any(|section| section.name == name && is_wanted(section, names))
}

fn is_wanted(section: &Section, names: &[&[u8]]) -> bool {
    if names.is_empty() {
        return section.shown == Shown::ByDefault;
    }
    names.iter().any(|name| {
        let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        is(section.name)
            || is("all")
            || is("everything")
            || is("default") && section.shown == Shown::ByDefault
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_are_chosen_by_name_as_in_redis() {
        let chosen = |names: &[&[u8]]| -> Vec<&str> {
            let wanted = SECTIONS.iter().filter(|section| is_wanted(section, names));
            wanted.map(|section| section.name).collect()
        };
        assert!(!chosen(&[]).contains(&"commandstats"));
        assert_eq!(chosen(&[]), chosen(&[b"DEFAULT"]));
        assert_eq!(chosen(&[b"all"]).len(), SECTIONS.len());
        assert_eq!(chosen(&[b"cpu", b"Server", b"none"]), ["server", "cpu"]);
    }
}
