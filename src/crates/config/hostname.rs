//! `node-id-from-hostname`: finds this node in `cluster` by the machine's host name, so that all nodes can share one
//! configuration.

use holdfast_net::{Address, Port};

use crate::Config;
use crate::nodes::parse_list;

/// Sets the node id if the option asks for that. The text of `node-id` stays 0, so `CONFIG REWRITE` keeps the file shareable.
///
/// # Errors
/// Not exactly one entry of `cluster` names this host.
pub(super) fn set_node_id(config: &mut Config) -> Result<(), String> {
    if config.has_id_from_hostname && config.node_id.is_none() {
        let system = rustix::system::uname();
        let cluster = config.settings.text("cluster").unwrap_or_default();
        let hostname = system.nodename().to_string_lossy();
        config.node_id = Some(id_of(&hostname, &String::from_utf8_lossy(cluster))?);
    }
    Ok(())
}

fn id_of(hostname: &str, cluster: &str) -> Result<u64, String> {
    let mut entries = parse_list(cluster, 0)?;
    entries.retain(|entry| {
        let host = Address::parse(&entry.client_address, Port::Plain).host;
        is_same_host(&host, hostname)
    });
    let found = match &entries[..] {
        [only] => return Ok(only.id),
        [] => "no entry",
        _ => "more than one entry",
    };
    Err(format!(
        "node-id-from-hostname: `cluster` has {found} for the host name {hostname:?}; correct `cluster`, or set `node-id`"
    ))
}

/// Whether the names are equal, or one is the other with a domain added.
fn is_same_host(one: &str, other: &str) -> bool {
    let mut labels = one.split('.').zip(other.split('.'));
    labels.all(|(one, other)| one.eq_ignore_ascii_case(other))
}
