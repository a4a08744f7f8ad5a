//! Options for listeners, clients and their limits.

use super::{
    Definition, INT_MAX, LONG_MAX, UINT_MAX, choice, integer, memory, text, words, yes_no,
};
use crate::ClientsBound;
use crate::kind::Kind;
use crate::{Permission, parsers};

pub(super) const OPTIONS: &[Definition] = &[
    words("bind", parsers::bind, "127.0.0.1 -::1").sets(
        "Addresses to listen on, for clients and peers. `*` means all IPv4 addresses and `::*` all IPv6 addresses. An address \
         with a leading `-` is skipped if it is unavailable. By default, a member listens on its address in `cluster` too.",
        |config, value| {
            let text = value.string();
            let addresses = text.split(' ').filter(|address| !address.is_empty());
            config.bind = addresses.map(str::to_owned).collect();
            Ok(())
        },
    ),
    integer("port", 0, 65_535, "6379").sets("TCP port for clients without TLS; 0 disables it.", |config, value| {
        config.port = value.unsigned(u16::MAX);
        Ok(())
    }),
    integer("balancer-port", 0, 65_535, "0").sets(
        "TCP port for clients behind a load balancer, at which a follower also calls itself a master; 0 disables it. It uses TLS \
         if `tls-port` is set. It may be the same as `port` or `tls-port`.",
        |config, value| {
            config.balancer_port = value.unsigned(u16::MAX);
            Ok(())
        },
    ),
    text("unixsocket", "").at_start().sets(
        "Path of a Unix socket for clients; empty disables it.",
        |config, value| {
            config.unix_socket = (!value.text.is_empty()).then(|| value.string().into());
            Ok(())
        },
    ),
    Definition::new("unixsocketperm", Kind::Octal, "0")
        .at_start()
        .sets(
            "Permissions of the Unix socket, in octal; 0 leaves them to the umask.",
            |config, value| {
                config.unix_socket_mode = Some(value.unsigned(0o777)).filter(|mode| *mode != 0);
                Ok(())
            },
        ),
    integer("tcp-backlog", 0, INT_MAX, "511").at_start().sets(
        "Length of the queue of connections that wait to be accepted.",
        |config, value| {
            config.tcp_backlog = value.unsigned(u32::MAX);
            Ok(())
        },
    ),
    integer("tcp-keepalive", 0, INT_MAX, "300").sets(
        "Seconds of silence before TCP keepalive probes are sent to a client; 0 disables them.",
        |config, value| {
            config.tcp_keepalive_seconds = value.unsigned(u32::MAX);
            Ok(())
        },
    ),
    integer("timeout", 0, INT_MAX, "0").sets(
        "Seconds after which an idle client is disconnected; 0 means never.",
        |config, value| {
            config.timeout_seconds = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    integer("maxclients", 1, UINT_MAX, "10000").sets(
        "Maximum number of connected clients.",
        |config, value| {
            config.clients_max = value.size();
            Ok(())
        },
    ),
    yes_no("protected-mode", "yes").sets(
        "While the default user has no password, accept only loopback and Unix socket connections.",
        |config, value| {
            config.protected_mode = value.is_yes();
            Ok(())
        },
    ),
    text("requirepass", "").sets(
        "Password of the default user; empty means none.",
        |config, value| {
            config.passwords = match &*value.text {
                [] => Vec::new(),
                password => vec![password.into()],
            };
            Ok(())
        },
    ),
    memory("proto-max-bulk-len", 1 << 20, LONG_MAX, "512mb").replicated().sets(
        "Maximum size of an argument or a string value. Values above 2 GiB are treated as 2 GiB.",
        |config, value| {
            // Keys, fields and members with their values stand behind lengths of 32 bits.
            config.bulk_bytes_max = value.size().min(i32::MAX as usize);
            Ok(())
        },
    ),
    memory("client-query-buffer-limit", 1 << 20, LONG_MAX, "1gb").sets(
        "Maximum size of the unprocessed input of one client.",
        |config, value| {
            config.query_buffer_bytes_max = value.size();
            Ok(())
        },
    ),
    words(
        "client-output-buffer-limit",
        parsers::output_limits,
        "normal 0 0 0 slave 256mb 64mb 60 pubsub 32mb 8mb 60",
    )
    .sets(
        "For each client class: hard limit, soft limit and soft seconds. A client is disconnected when its unread replies reach \
         the hard limit, or stay above the soft limit for that long. 0 disables a limit.",
        |config, value| {
            config.output_limits = parsers::parse_output_limits(&value.text);
            Ok(())
        },
    ),
    Definition::new("maxmemory-clients", Kind::MemoryOrPercent, "0").sets(
        "Memory limit for all client buffers together, in bytes or as a percentage of `maxmemory`. Above it, the largest \
         clients are disconnected; 0 means no limit.",
        |config, value| {
            config.clients_bound = ClientsBound::of(value);
            Ok(())
        },
    ),
    choice("enable-debug-command", PERMISSIONS, "no")
        .at_start()
        .sets("Who may run DEBUG: nobody, everybody, or local clients only.", |config, value| {
            config.debug_command = permission(value.number);
            Ok(())
        }),
    choice("enable-protected-configs", PERMISSIONS, "no")
        .at_start()
        .sets(
            "Who may change protected options with CONFIG SET: nobody, everybody, or local clients only.",
            |config, value| {
                config.protected_configs = permission(value.number);
                Ok(())
            },
        ),
    choice("enable-module-command", PERMISSIONS, "no")
        .at_start()
        .only_default("Modules are not supported."),
    text("bind-source-addr", "").sets(
        "Local address for the connection to the `replicaof` primary; empty lets the system choose.",
        |config, value| {
            config.redis_replication.source = (!value.text.is_empty()).then(|| value.string());
            Ok(())
        },
    ),
    integer("io-threads", 0, 256, "0").at_start().sets(
        "Number of threads that serve clients, including the command thread; 1 disables I/O threads. 0 chooses by the available \
         cores: 1 with fewer than four, and otherwise three quarters of them, up to 8.",
        |config, value| {
            config.io_threads = value.size();
            Ok(())
        },
    ),
    yes_no("io-threads-do-reads", "no")
        .at_start()
        .sets("Has no effect: I/O threads always read and write.", |_, _| Ok(())),
    integer("socket-mark-id", 0, UINT_MAX, "0")
        .at_start()
        .only_default("Sockets are not marked."),
    integer("tracking-table-max-keys", 0, LONG_MAX, "1000000").replicated().sets(
        "Maximum number of keys tracked for client-side caching; 0 means no limit.",
        |config, value| {
            config.tracking_keys_count_max = value.size();
            Ok(())
        },
    ),
    memory("holdfast-transaction-bytes-max", 1 << 10, LONG_MAX, "256mb").replicated().sets(
        "Maximum size of the commands queued in one MULTI.",
        |config, value| {
            config.transactions.queued_bytes_max = value.size();
            Ok(())
        },
    ),
    memory("holdfast-transaction-effects-max", 1 << 20, LONG_MAX, "1gb").replicated().sets(
        "Maximum size of what one transaction writes to the Raft log.",
        |config, value| {
            config.transactions.effects_bytes_max = value.size();
            Ok(())
        },
    ),
    memory("holdfast-once-reply-bytes-max", 0, 256 << 20, "1mb").replicated().sets(
        "Maximum size of a reply that ONCE keeps. After a larger reply, a retry gets `-ONCEUSED`.",
        |config, value| {
            config.once_reply_bytes_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-migrations-max", 1, 10_000, "64").replicated().sets(
        "Maximum number of concurrent MIGRATE commands. Each uses a thread.",
        |config, value| {
            config.transfers.migrations_count_max = value.size();
            Ok(())
        },
    ),
];

const PERMISSIONS: &[&str] = &["no", "yes", "local"];

const fn permission(index: i64) -> Permission {
    match index {
        1 => Permission::Yes,
        2 => Permission::Local,
        _ => Permission::No,
    }
}
