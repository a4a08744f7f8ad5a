//! Writes into the data directory where this node runs, so that a backup can tell it from a copy.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;

use holdfast_config::Config;
use holdfast_files::Addresses;
use holdfast_wal::durable;
use tracing::warn;

use super::start::Claim;

const BOOT_ID_PATH: &str = "/proc/sys/kernel/random/boot_id";

/// Must precede this process's first entry.
pub(super) fn record(config: &Config, claim: &Claim) {
    if let Err(error) = write(config, &of_node(config, claim)) {
        warn!(%error, "cannot write the file {}; after a move, a backup may refuse this node", Addresses::FILE_NAME);
    }
}

fn of_node(config: &Config, claim: &Claim) -> Addresses {
    let system = rustix::system::uname();
    let (host, id) = (system.nodename().to_string_lossy(), claim.identity.node_id);
    let mut addresses = BTreeMap::new();
    for listed in claim.peers.iter().flat_map(|it| &it.list) {
        let address = match &listed.peer_address {
            local if is_loopback(local) => format!("{local} on {host}"),
            address => address.clone(),
        };
        // A backup merges these by key, and one node's outdated list must not replace another's.
        addresses.insert(format!("node {} as listed by {id}", listed.id), address);
    }
    if addresses.is_empty() {
        let listener = match (config.client_port(), &config.unix_socket) {
            (0, Some(path)) => path.display().to_string(),
            (port, _) => format!("port {port} of {}", config.bind.join(" ")),
        };
        addresses.insert(format!("node {id}"), format!("{listener} on {host}"));
    }
    // Until the machine restarts, this outlasts a new port, and the new host name of a new container.
    if let (Ok(boot), Ok(dir)) = (fs::read_to_string(BOOT_ID_PATH), config.dir.metadata()) {
        let place = format!("{} {} {}", boot.trim(), dir.dev(), dir.ino());
        addresses.insert(format!("directory {id}"), place);
    }
    Addresses(addresses)
}

/// Whether every machine has this address.
fn is_loopback(address: &str) -> bool {
    let parsed = address.parse::<SocketAddr>();
    address.starts_with("localhost:") || parsed.is_ok_and(|it| it.ip().is_loopback())
}

/// Overwrites the file in place, which needs no free disk space.
fn write(config: &Config, addresses: &Addresses) -> io::Result<()> {
    if Addresses::read(&config.dir)?.as_ref() == Some(addresses) {
        return Ok(());
    }
    let (path, bytes) = (config.dir.join(Addresses::FILE_NAME), addresses.to_bytes());
    let mut options = File::options();
    let mut file = options
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    file.write_all(&bytes)?;
    file.set_len(bytes.len() as u64)?;
    durable::sync(&file)
}
