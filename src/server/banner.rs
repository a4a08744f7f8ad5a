//! The first line of the server log: which build runs as which node, on which addresses and data.
//!
//! It is written before anything can warn or fail, so it shows the configured addresses. They are
//! not open yet.

use holdfast_config::Config;
use tracing::{Level, event};

use super::validation::node_id;
use crate::platform::version::TEST_BUILD_WARNING;
use crate::raft_group::peer_options;

/// No `loglevel` hides the line of a test build.
const LEVEL: Level = match TEST_BUILD_WARNING {
    Some(_) => Level::WARN,
    None => Level::INFO,
};

/// Logs the build, node id, addresses and data directory. Disabled listeners are left out.
pub fn log(config: &Config) {
    let node_id = node_id(config);
    let peer_port = node_id.and_then(|id| peer_options::peer_port_of(config, id).ok());
    let dir = std::path::absolute(&config.dir).unwrap_or_else(|_| config.dir.clone());
    let unix_socket = config.unix_socket.as_deref();
    event!(
        LEVEL,
        version = env!("CARGO_PKG_VERSION"),
        commit = config.commit,
        warning = TEST_BUILD_WARNING,
        pid = std::process::id(),
        node_id,
        clients = addresses(&config.bind, config.port),
        tls_clients = addresses(&config.bind, config.tls.port),
        unix_socket = unix_socket.map(|path| path.display().to_string()),
        peers = peer_port.and_then(|port| addresses(&config.bind, port)),
        dir = dir.display().to_string(),
        "starting Holdfast"
    );
}

/// The `bind` addresses with a port, or `None` if the port is disabled.
fn addresses(bind: &[String], port: u16) -> Option<String> {
    let with_port = |host: &String| match host.trim_prefix('-') {
        host if host.contains(':') => format!("[{host}]:{port}"),
        host => format!("{host}:{port}"),
    };
    (port != 0).then(|| bind.iter().map(with_port).collect::<Vec<_>>().join(" "))
}
