//! INFO on a Sentinel port. It says nothing about the data, which its clients may not see.

use holdfast_net::Address;

use super::{Asker, nodes};
use crate::client::stats::may_break_line;
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::sentinel;

/// The text of the named sections, or of all if `names` is empty.
pub(super) fn text(core: &Core, asker: Asker, names: &[&[u8]]) -> String {
    let is_named = |section: &str| {
        let mut names = names.iter();
        names.any(|name| name.eq_ignore_ascii_case(section.as_bytes()))
    };
    let shows_all = names.is_empty() || ["default", "all", "everything"].into_iter().any(is_named);
    let clients_count = core.features.sentinel.events.clients_count();
    let clients = vec![
        format!("connected_clients:{clients_count}"),
        format!("maxclients:{}", core.config.clients_max),
    ];
    let sections = [
        ("Server", server(core)),
        ("Clients", clients),
        ("Sentinel", masters(core, asker)),
    ];
    let shown: Vec<String> = sections
        .into_iter()
        .filter(|(title, _)| shows_all || is_named(title))
        .map(|(title, lines)| format!("# {title}\r\n{}\r\n", lines.join("\r\n")))
        .collect();
    shown.join("\r\n")
}

fn server(core: &Core) -> Vec<String> {
    let options = &core.config.sentinel;
    let port = match options.port {
        0 => options.tls_port,
        port => port,
    };
    let uptime = core.uptime_seconds();
    vec![
        format!("redis_version:{}", core.compatibility().redis_version()),
        format!("holdfast_version:{}", env!("CARGO_PKG_VERSION")),
        format!("holdfast_commit:{}", core.config.commit.unwrap_or_default()),
        "redis_mode:sentinel".to_owned(),
        format!("arch_bits:{}", usize::BITS),
        format!("process_id:{}", std::process::id()),
        format!("run_id:{}", core.process.run_id()),
        format!("tcp_port:{port}"),
        format!("uptime_in_seconds:{uptime}"),
        format!("uptime_in_days:{}", uptime / 86_400),
    ]
}

fn masters(core: &Core, asker: Asker) -> Vec<String> {
    let name = sentinel::master_name(&core.config).replace(may_break_line, " ");
    let status = match sentinel::is_master_down(core) {
        false => "ok",
        true => "odown",
    };
    let Address { host, port } = sentinel::last_leader(core, asker.port_kind).unwrap_or_default();
    let replicas = topology::other_members(core, asker.port_kind).len();
    let sentinels = nodes::other_sentinels(core, asker).len() + 1;
    vec![
        "sentinel_masters:1".to_owned(),
        "sentinel_tilt:0".to_owned(),
        "sentinel_tilt_since_seconds:-1".to_owned(),
        "sentinel_running_scripts:0".to_owned(),
        "sentinel_scripts_queue_length:0".to_owned(),
        "sentinel_simulate_failure_flags:0".to_owned(),
        format!(
            "master0:name={name},status={status},address={host}:{port},slaves={replicas},sentinels={sentinels}"
        ),
    ]
}
