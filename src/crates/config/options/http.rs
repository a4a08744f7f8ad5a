//! The options of the HTTP port.

use std::time::Duration;

use super::{Definition, INT_MAX, integer, memory, yes_no};

/// The options of the HTTP port.
#[derive(Clone, Debug, Default)]
pub struct HttpOptions {
    /// `http-port`; 0 for none.
    pub port: u16,
    /// `http-tls`.
    pub allows_tls: bool,
    /// `http-max-connections`.
    pub connections_max: usize,
    /// `http-max-header-bytes`.
    pub header_bytes_max: usize,
    /// `http-timeout-ms`.
    pub timeout: Duration,
    /// `http-stall-ms`.
    pub stall_max: Duration,
    /// `http-lag-ms`.
    pub lag_max: Duration,
}

pub(super) const OPTIONS: &[Definition] = &[
    integer("http-port", 0, 65_535, "0").at_start_unlike_redis().sets(
        "TCP port for `/health`, `/ready`, `/metrics` and the status page, on the addresses of `bind`; 0 disables it.",
        |config, value| {
            config.http.port = value.unsigned(u16::MAX);
            Ok(())
        },
    ),
    yes_no("http-tls", "yes").sets("Whether the HTTP port uses TLS when `tls-port` is set.", |config, value| {
        config.http.allows_tls = value.is_yes();
        Ok(())
    }),
    integer("http-max-connections", 1, 10_000, "64").at_start_unlike_redis().sets(
        "Most open HTTP connections. A further one closes the oldest, so that idle connections cannot keep a probe out.",
        |config, value| {
            config.http.connections_max = value.unsigned(usize::MAX);
            Ok(())
        },
    ),
    memory("http-max-header-bytes", 1024, 1 << 20, "32kb").sets(
        "Largest request line and headers of an HTTP request.",
        |config, value| {
            config.http.header_bytes_max = value.unsigned(usize::MAX);
            Ok(())
        },
    ),
    integer("http-timeout-ms", 100, INT_MAX, "30000").sets(
        "Milliseconds in which an HTTP client must finish its TLS handshake, or read a response and send its next request.",
        |config, value| {
            config.http.timeout = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    integer("http-stall-ms", 200, INT_MAX, "1000").sets(
        "Milliseconds for which a command, a script or the leader's fsync may hold the node up before `/ready` fails.",
        |config, value| {
            config.http.stall_max = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    integer("http-lag-ms", 1000, 3_600_000, "5000").sets(
        "Milliseconds by which a follower may trail the leader before `/ready` fails. It is ready again within a fifth of that.",
        |config, value| {
            config.http.lag_max = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
];
