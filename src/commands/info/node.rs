//! The INFO sections `server`, `tls`, `clients`, `memory`, `modules`, `scriptingengines` and `cluster`.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use holdfast_lua::Kind;

use super::leader_counts::LeaderCounts;
use crate::client::info_text::{Text, human};
use crate::client::pause::PauseScope;
use crate::client::replicas;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::memory::eviction;
use crate::node::exec::memory::process_memory;
use crate::node::greeting::{MODULE_VERSION, module_names};
use crate::platform::systemd;
use crate::platform::{allocator, clock, process_info};
use crate::shards;

/// The path of the program, and the machine's memory. Reading either costs more than its section.
static EXECUTABLE: LazyLock<PathBuf> =
    LazyLock::new(|| std::env::current_exe().unwrap_or_default());
static MACHINE_BYTES: LazyLock<usize> = LazyLock::new(process_info::machine_bytes);

/// `# Server`.
pub(super) fn server(core: &Core, _: &Session, text: &mut Text) {
    let system = rustix::system::uname();
    let parts = [system.sysname(), system.release(), system.machine()];
    let parts: Vec<_> = parts.iter().map(|word| word.to_string_lossy()).collect();
    let uptime = core.uptime_seconds();
    let config = &core.config;
    text.line("redis_version", core.compatibility().redis_version());
    text.line("redis_git_sha1", "00000000");
    text.line("redis_git_dirty", 0);
    text.line("redis_build_id", format_args!("holdfast-{}", version()));
    text.line("holdfast_version", version());
    text.line("holdfast_commit", config.commit.unwrap_or_default());
    text.line("redis_mode", shards::server_mode(core));
    text.line("server_mode", shards::server_mode(core));
    text.line("os", parts.join(" "));
    text.line("arch_bits", usize::BITS);
    text.line("monotonic_clock", "POSIX clock_gettime");
    text.line("multiplexing_api", "epoll");
    text.line("atomicvar_api", "std");
    // Redis reports this value when it is not compiled with GCC.
    text.line("gcc_version", "0.0.0");
    text.line("process_id", std::process::id());
    let socket = systemd::socket_name(config);
    text.line("process_supervised", socket.map_or("no", |_| "systemd"));
    text.line("run_id", core.process.run_id());
    text.line("tcp_port", config.client_port());
    text.line(
        "server_time_usec",
        crate::platform::clock::wall_ms().saturating_mul(1000),
    );
    text.line(
        "clock_distance_ms",
        crate::raft_group::clock::distance_ms(&core.group),
    );
    text.line("uptime_in_seconds", uptime);
    text.line("uptime_in_days", uptime / 86_400);
    text.line("hz", config.hz);
    text.line("configured_hz", config.hz);
    text.line(
        "lru_clock",
        (core.group.keyspace().now_ms() / 1000) & 0xff_ffff,
    );
    text.line("executable", EXECUTABLE.display());
    let file = config.file.clone().unwrap_or_default();
    text.line("config_file", file.display());
    let has_io_threads = core.clients.io_threads().are_running();
    text.line("io_threads_active", u8::from(has_io_threads));
    listeners(core, text);
}

/// One line for each kind of client socket. The numbers are fixed, as in Redis.
fn listeners(core: &Core, text: &mut Text) {
    let config = &core.config;
    let binds: Vec<_> = config.bind.iter().map(|it| format!(",bind={it}")).collect();
    let tcp = |name: &str, port: u16| {
        (port != 0).then(|| format!("name={name}{},port={port}", binds.concat()))
    };
    let socket = config.unix_socket.as_ref();
    let unix = socket.map(|path| format!("name=unix,bind={}", path.display()));
    let kinds = [tcp("tcp", config.port), unix, tcp("tls", config.tls.port)];
    for (number, line) in kinds.into_iter().enumerate() {
        if let Some(line) = line {
            text.line(&format!("listener{number}"), line);
        }
    }
}

/// `# TLS`: the certificates in use. `ca` is the trusted issuer of the server's certificate.
pub(super) fn tls(core: &Core, _: &Session, text: &mut Text) {
    let certificates = core.config.tls.credentials.certificates();
    let now_seconds = u64::try_from(clock::wall_ms() / 1000).unwrap_or(0);
    for role in ["server", "client", "ca"] {
        let found = certificates.iter().find(|it| it.role == role);
        let serial = found.map_or("none", |it| it.serial.as_str());
        let left = found.map_or(0, |it| it.expiry.as_secs().saturating_sub(now_seconds));
        text.line(&format!("tls_{role}_cert_serial"), serial);
        text.line(&format!("tls_{role}_cert_expires_in_seconds"), left);
    }
}

/// Holdfast's version.
const fn version() -> &'static str {
    env!("CARGO_PKG_VERSION")
}

/// `# Clients`.
pub(super) fn clients(core: &Core, session: &Session, text: &mut Text) {
    let census = core.clients.sessions().census(session, clock::now());
    text.line("connected_clients", census.connected_count);
    text.line("cluster_connections", 0);
    text.line("maxclients", core.config.clients_max);
    text.line("client_recent_max_input_buffer", census.input_bytes_max);
    text.line("client_recent_max_output_buffer", census.output_bytes_max);
    let blocked = core.group.blocked().sessions_count()
        + core.clients.pause().waiting_count()
        + census.blocked_elsewhere_count;
    text.line("blocked_clients", blocked);
    let counts = LeaderCounts::shown_to(core, session);
    text.line("tracking_clients", counts.tracking_clients);
    text.line("pubsub_clients", census.subscribers_count);
    text.line("watching_clients", census.watchers_count);
    text.line("clients_in_timeout_table", census.deadlines_count);
    text.line("active_clients", census.active_count);
    text.line("total_watched_keys", counts.total_watched_keys);
    text.line("total_blocking_keys", counts.total_blocking_keys);
    text.line(
        "total_blocking_keys_on_nokey",
        counts.total_blocking_keys_on_nokey,
    );
    pause(core, text);
}

/// Why commands are held, and which. Only CLIENT PAUSE has a known end.
fn pause(core: &Core, text: &mut Text) {
    let pause = core.clients.pause();
    let (reason, actions, left) = match pause.remaining() {
        Some((PauseScope::All, left)) => ("client_pause", "all", left),
        Some((PauseScope::Writes, left)) => ("client_pause", "write", left),
        None if core.group.leadership().is_transferring() => {
            ("failover_in_progress", "write", Duration::ZERO)
        }
        None if pause.is_only_for_backup() => ("backup_in_progress", "write", Duration::ZERO),
        None => ("none", "none", Duration::ZERO),
    };
    text.line("paused_reason", reason);
    text.line("paused_actions", actions);
    text.line("paused_timeout_milliseconds", left.as_millis());
}

/// `# Memory`.
pub(super) fn memory(core: &Core, session: &Session, text: &mut Text) {
    // The difference of the two fields is what eviction sees, whatever other threads allocate meanwhile.
    let counted = eviction::counted_bytes(core);
    let (used, peak) = (allocator::used_bytes(), allocator::peak_bytes());
    let uncounted = used.saturating_sub(counted);
    let resident = allocator::Resident::read().bytes;
    let census = core.clients.sessions().census(session, clock::now());
    let buffers = census.buffered_bytes;
    let replica_bytes = replicas::delivery::queued_bytes(&core.clients);
    let overhead = buffers + replica_bytes + core.process.startup_bytes();
    let dataset = used.saturating_sub(overhead);
    let fraction = |part: usize, whole: usize| part as f64 / whole.max(1) as f64;
    text.bytes("used_memory", used);
    text.bytes("used_memory_rss", resident);
    text.bytes("used_memory_peak", peak);
    text.line("used_memory_peak_time", core.process.memory_peak_seconds());
    text.line(
        "used_memory_peak_perc",
        format_args!("{:.2}%", fraction(used, peak) * 100.0),
    );
    text.line("used_memory_overhead", overhead);
    text.line("used_memory_startup", core.process.startup_bytes());
    text.line("used_memory_dataset", dataset);
    let grown = used.saturating_sub(core.process.startup_bytes());
    text.line(
        "used_memory_dataset_perc",
        format_args!("{:.2}%", fraction(dataset, grown).min(1.0) * 100.0),
    );
    let footprint = allocator::Footprint::measure();
    let active = footprint.active_bytes();
    text.line("allocator_allocated", footprint.allocated_bytes);
    text.line("allocator_active", active);
    text.line("allocator_resident", active);
    text.bytes("total_system_memory", *MACHINE_BYTES);
    scripts(core, text);
    text.line("maxmemory", core.config.maxmemory);
    text.line("maxmemory_human", human(core.config.maxmemory));
    let policy = core.config.settings.text("maxmemory-policy");
    let policy = String::from_utf8_lossy(policy.unwrap_or_default());
    text.line("maxmemory_policy", policy);
    for (name, whole, part) in [
        ("allocator_frag", active, footprint.allocated_bytes),
        ("allocator_rss", active, active),
        ("rss_overhead", resident, active),
        ("mem_fragmentation", resident, used),
    ] {
        let ratio = fraction(whole, part);
        text.line(&format!("{name}_ratio"), format_args!("{ratio:.2}"));
        text.line(&format!("{name}_bytes"), whole as i128 - part as i128);
    }
    text.line("mem_not_counted_for_evict", uncounted);
    text.line("mem_replication_backlog", 0);
    text.line("mem_total_replication_buffers", replica_bytes);
    text.line("mem_clients_slaves", replica_bytes);
    text.line("mem_clients_normal", buffers);
    // Replies are copied into each client's buffer, so none of it is shared with the keyspace.
    text.line("mem_clients_normal_shared", 0);
    text.line("mem_clients_normal_unshared", buffers);
    text.line("mem_cluster_links", 0);
    text.line(
        "mem_aof_buffer",
        core.group.replication().uncommitted_bytes(),
    );
    allocation(core, text);
}

/// The process's limit, the allocator, and the freeing of large values in the background.
fn allocation(core: &Core, text: &mut Text) {
    let limit_bytes = core.process_memory.bytes_max();
    text.line("process_memory_max", limit_bytes.unwrap_or(0));
    let data_bytes_max = core.process_memory.data_bytes_max();
    text.line("process_memory_data_max", data_bytes_max.unwrap_or(0));
    let is_full = process_memory::refuses_writes(core);
    text.line("process_memory_full", u8::from(is_full));
    text.line("mem_allocator", "mimalloc");
    text.line("active_defrag_running", core.defrag.cpu_percent());
    text.line(
        "unfinished_uploads",
        core.group.keyspace().uploads.values().count(),
    );
    text.line("lazyfree_pending_objects", core.lazy_free.pending_count());
    text.line("lazyfreed_objects", core.lazy_free.freed_count());
}

/// The memory use of scripts and functions.
fn scripts(core: &Core, text: &mut Text) {
    let store = &core.group.keyspace().scripts;
    let (eval, functions) = (
        core.execution.scripts().used_bytes(Kind::Eval),
        core.execution.scripts().used_bytes(Kind::Function),
    );
    let (evaluated, evaluated_bytes) = core.execution.scripts().evaluated(store);
    let loaded_bytes: usize = store.scripts().map(|(_, body)| body.len()).sum();
    let libraries_bytes: usize = store.libraries().map(|library| library.code.len()).sum();
    let scripts_bytes = evaluated_bytes + loaded_bytes;
    text.bytes("used_memory_lua", eval);
    text.line("used_memory_vm_eval", eval);
    text.line("used_memory_scripts_eval", scripts_bytes);
    text.line(
        "number_of_cached_scripts",
        evaluated + store.scripts().len(),
    );
    text.line(
        "number_of_functions",
        core.execution.scripts().libraries.functions_count(),
    );
    text.line("number_of_libraries", store.libraries().len());
    text.line("used_memory_vm_functions", functions);
    text.bytes("used_memory_vm_total", eval + functions);
    text.line("used_memory_functions", libraries_bytes);
    text.bytes("used_memory_scripts", scripts_bytes + libraries_bytes);
}

/// `# Modules`: those of MODULE LIST.
pub(super) fn modules(core: &Core, _: &Session, text: &mut Text) {
    for name in module_names(&core.config) {
        let rest = "api=1,filters=0,usedby=[],using=[],options=[]";
        text.line(
            "module",
            format_args!("name={name},ver={MODULE_VERSION},{rest}"),
        );
    }
}

/// `# Scripting Engines`. Lua is the only one.
pub(super) fn engines(core: &Core, _: &Session, text: &mut Text) {
    let scripts = core.execution.scripts();
    let used = scripts.used_bytes(Kind::Eval) + scripts.used_bytes(Kind::Function);
    text.line("engines_count", 1);
    text.line("engines_total_used_memory", used);
    text.line("engine_0", format_args!("name=LUA,used_memory={used}"));
}
