//! The MEMORY command: memory usage of keys and of the process.

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags, Group, KeySpec, Needs};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::{Args, CommandError, Keyspace};
use holdfast_lua::Kind;
use holdfast_resp::Reply;

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{no_subcommand, write_help};
use crate::platform::allocator::{self, Footprint, Resident};
use crate::platform::clock;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[MEMORY];

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Server, run)
        .arity(Exactly(2))
        .flags(Flags::LOCAL)
}

const MEMORY: Command<ServerHandler> =
    Command::<ServerHandler>::new("memory", Group::Server, no_subcommand)
        .arity(AtLeast(2))
        .needs(Needs::Nothing)
        .doc(
            "4.0.0",
            "Depends on the subcommand",
            "Reports memory usage.",
            &[],
        )
        .subcommands(&[USAGE, STATS, DOCTOR, PURGE, MALLOC_STATS, HELP]);

const USAGE: Command<ServerHandler> = Command::<ServerHandler>::new("usage", Group::Server, usage)
    .arity(AtLeast(3))
    .flags(Flags::READONLY)
    .keys(&[KeySpec::PEEK.index(2)])
    .doc(
        "4.0.0",
        "O(N) where N is the number of nodes or table segments of the value",
        "Returns the bytes that a key and its value use.",
        &[
            Argument::key("key"),
            Argument::integer("count").token("SAMPLES").optional(),
        ],
    );

const STATS: Command<ServerHandler> = command("stats", stats)
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_shards",
        "response_policy:special",
    ])
    .doc("4.0.0", "O(1)", "Returns a breakdown of memory usage.", &[]);

const DOCTOR: Command<ServerHandler> = command("doctor", doctor)
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_shards",
        "response_policy:special",
    ])
    .doc(
        "4.0.0",
        "O(1)",
        "Returns a readable report on memory problems.",
        &[],
    );

const PURGE: Command<ServerHandler> = command("purge", purge)
    .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
    .doc(
        "4.0.0",
        "O(1)",
        "Does nothing: the allocator returns free pages by itself.",
        &[],
    );

const MALLOC_STATS: Command<ServerHandler> = command("malloc-stats", malloc_stats)
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_shards",
        "response_policy:special",
    ])
    .doc("4.0.0", "O(1)", "Returns the allocator's statistics.", &[]);

const HELP: Command<ServerHandler> = command("help", help)
    .flags(Flags::LOADING.with(Flags::STALE))
    .doc("4.0.0", "O(1)", "Lists the subcommands.", &[]);

/// MEMORY DOCTOR reports nothing until usage has grown by this much since startup, because the
/// ratios would be noise.
const REPORT_BYTES_MIN: usize = 5 << 20;
/// MEMORY DOCTOR warns when resident memory exceeds used memory by this factor.
const FRAGMENTATION_MAX: f64 = 1.4;
/// MEMORY DOCTOR warns when peak memory exceeds used memory by this factor.
const PEAK_MAX: f64 = 1.5;

fn signed(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn usage(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let key = args.next()?;
    while !args.is_done() {
        if args.remaining() < 2 || !args.accept("SAMPLES") {
            return Err(CommandError::Syntax);
        }
        // Sizes are exact, so the sample count is only validated.
        if args.next_i64()? < 0 {
            return Err(CommandError::Syntax);
        }
    }
    let key = core.group.keyspace().key(key);
    let reply = &mut session.out.reply;
    match core.group.keyspace().peek(session.database, key) {
        Some(entry) => reply.integer(signed(entry.allocated_bytes())),
        None => reply.null(),
    }
    Ok(())
}

/// The figures behind MEMORY STATS and MEMORY DOCTOR.
struct Usage {
    used: usize,
    peak: usize,
    resident: usize,
    at_start: usize,
    clients: usize,
    keys: usize,
}

impl Usage {
    fn of(core: &Core, session: &Session) -> Self {
        let databases = 0..core.group.keyspace().served_databases_count();
        let used = allocator::used_bytes();
        let census = core.clients.sessions().census(session, clock::now());
        Self {
            used,
            peak: allocator::peak_bytes().max(used),
            resident: Resident::read().bytes,
            at_start: core.stats.used_at_start_bytes,
            clients: census.buffered_bytes,
            keys: databases
                .map(|number| core.group.keyspace().len(DatabaseIndex(number)))
                .sum(),
        }
    }

    /// Memory that does not belong to any key.
    const fn overhead(&self) -> usize {
        self.at_start + self.clients
    }

    const fn dataset(&self) -> usize {
        self.used.saturating_sub(self.overhead())
    }
}

fn ratio(part: usize, whole: usize) -> f64 {
    part as f64 / whole.max(1) as f64
}

fn stats(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    core.group.keyspace().observe_all(); // The reply includes key counts.
    let usage = Usage::of(core, session);
    let databases: Vec<_> = (0..core.group.keyspace().served_databases_count())
        .map(DatabaseIndex)
        .filter(|&database| core.group.keyspace().len(database) > 0)
        .collect();
    session.out.reply.map_of(|reply| {
        let mut fields = Fields { reply, count: 0 };
        fields.bytes("peak.allocated", usage.peak);
        fields.bytes("total.allocated", usage.used);
        fields.bytes("startup.allocated", usage.at_start);
        fields.bytes("replication.backlog", 0);
        fields.bytes("clients.slaves", 0);
        fields.bytes("clients.normal", usage.clients);
        fields.bytes("clients.normal.shared", 0);
        fields.bytes("clients.normal.unshared", usage.clients);
        fields.bytes("cluster.links", 0);
        fields.bytes("aof.buffer", core.group.replication().uncommitted_bytes());
        fields.bytes("lua.caches", 0);
        fields.bytes("functions.caches", 0);
        let vms =
            [Kind::Eval, Kind::Function].map(|kind| core.execution.scripts().used_bytes(kind));
        fields.bytes("script.VMs", vms.iter().sum());
        for database in databases {
            fields.database(core.group.keyspace(), database);
        }
        write_totals(&mut fields, &usage);
        fields.count
    });
    Ok(())
}

fn write_totals(fields: &mut Fields<'_>, usage: &Usage) {
    let resident_over = usage.resident.saturating_sub(usage.used);
    fields.bytes("overhead.total", usage.overhead());
    fields.bytes("keys.count", usage.keys);
    let per_key = usage.dataset().checked_div(usage.keys).unwrap_or(0);
    fields.bytes("keys.bytes-per-key", per_key);
    fields.bytes("dataset.bytes", usage.dataset());
    let net = usage.used.saturating_sub(usage.at_start);
    fields.number("dataset.percentage", 100.0 * ratio(usage.dataset(), net));
    fields.number("peak.percentage", 100.0 * ratio(usage.used, usage.peak));
    let footprint = Footprint::measure();
    let (allocated, active) = (footprint.allocated_bytes, footprint.active_bytes());
    fields.bytes("allocator.allocated", allocated);
    // The allocator does not report active and resident pages separately.
    fields.bytes("allocator.active", active);
    fields.bytes("allocator.resident", active);
    fields.number("allocator-fragmentation.ratio", ratio(active, allocated));
    fields.bytes("allocator-fragmentation.bytes", footprint.waste_bytes);
    fields.number("allocator-rss.ratio", 1.0);
    fields.bytes("allocator-rss.bytes", 0);
    fields.number("rss-overhead.ratio", ratio(usage.resident, active));
    fields.bytes("rss-overhead.bytes", usage.resident.saturating_sub(active));
    fields.number("fragmentation", ratio(usage.resident, usage.used));
    fields.bytes("fragmentation.bytes", resident_over);
}

/// Writes the pairs of a map and counts them.
struct Fields<'r> {
    reply: &'r mut Reply,
    count: usize,
}

impl Fields<'_> {
    fn bytes(&mut self, name: &str, bytes: usize) {
        self.reply.bulk(name.as_bytes());
        self.reply.integer(signed(bytes));
        self.count += 1;
    }

    fn number(&mut self, name: &str, number: f64) {
        self.reply.bulk(name.as_bytes());
        self.reply.double(number);
        self.count += 1;
    }

    /// Writes the overhead of one database: the table slots and the expiry index.
    fn database(&mut self, keyspace: &Keyspace, database: DatabaseIndex) {
        const EXPIRY_ENTRY_BYTES: usize = 16;
        let keys = keyspace.len(database);
        let volatile = keyspace.volatile_len(database);
        self.reply.bulk(format!("db.{}", database.0).as_bytes());
        self.count += 1;
        self.reply.map(3);
        for (name, bytes) in [
            ("overhead.hashtable.main", keys * size_of::<usize>()),
            ("overhead.hashtable.expires", volatile * EXPIRY_ENTRY_BYTES),
            ("overhead.hashtable.slot-to-keys", 0),
        ] {
            self.reply.bulk(name.as_bytes());
            self.reply.integer(signed(bytes));
        }
    }
}

fn doctor(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let usage = Usage::of(core, session);
    let mut text = String::new();
    if usage.used.saturating_sub(usage.at_start) < REPORT_BYTES_MIN {
        text.push_str("Too little memory is in use for a meaningful report.\n");
    } else {
        if ratio(usage.peak, usage.used) > PEAK_MAX {
            text.push_str(
                "Peak memory is far above current usage: the process may keep more memory from the \
                 operating system than it needs.\n",
            );
        }
        if ratio(usage.resident, usage.used) > FRAGMENTATION_MAX {
            text.push_str(
                "Resident memory is far above used memory: the allocator's pages are fragmented.\n",
            );
            text.push_str(defrag_advice(core));
        }
        if text.is_empty() {
            text.push_str("No problem was found.\n");
        }
    }
    session.out.reply.verbatim(*b"txt", text.as_bytes());
    Ok(())
}

fn defrag_advice(core: &Core) -> &'static str {
    if !core.config.defrag.is_enabled {
        "Turn defragmentation on with CONFIG SET activedefrag yes.\n"
    } else if core.defrag.cpu_percent() > 0 {
        "Defragmentation is running.\n"
    } else {
        "Defragmentation is idle: what remains is below its thresholds, or cannot be moved.\n"
    }
}

fn purge(
    _core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    // The allocator returns free pages to the operating system by itself.
    session.out.reply.ok();
    Ok(())
}

fn malloc_stats(
    _core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let text = format!(
        "mimalloc\nallocated: {}\npeak: {}\nresident: {}\n",
        allocator::used_bytes(),
        allocator::peak_bytes(),
        Resident::read().bytes
    );
    session.out.reply.verbatim(*b"txt", text.as_bytes());
    Ok(())
}

fn help(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    write_help(
        session,
        "MEMORY",
        &[
            "DOCTOR",
            "    Returns a readable report on memory problems.",
            "MALLOC-STATS",
            "    Returns the allocator's statistics.",
            "PURGE",
            "    Does nothing: the allocator returns free pages by itself.",
            "STATS",
            "    Returns a breakdown of memory usage.",
            "USAGE <key> [SAMPLES <count>]",
            "    Returns the bytes that a key and its value use. SAMPLES is ignored: the size is exact.",
        ],
    );
    Ok(())
}
