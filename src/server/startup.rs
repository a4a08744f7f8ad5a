//! The steps between claiming the data directory and serving: opening the log, and building the
//! node's state.

use holdfast_config::Config;
use holdfast_config::layers::replicated_encodings;
use holdfast_engine::Keyspace;
use holdfast_engine::values::encodings::Encodings;
use holdfast_raft::{ArchiveOptions, Events, Loss, Options, Raft, RaftError, StartNotice};
use holdfast_wal::mutants::{Mutant, has};
use tracing::warn;

use super::start::{Claim, Stage};
use super::{ServerError, addresses};
use crate::client::acl::configured::ConfiguredUsers;
use crate::commands;
use crate::migration::state::source;
use crate::node::core::Core;
use crate::node::exec::state::Execution;
use crate::node::settings::{edits, reconfigure};
use crate::node::tasks::load::StartupLoad;
use crate::platform::allocator;
use crate::platform::rare::Rare;
use crate::raft_group::RaftGroup;
use crate::raft_group::replication::Replication;
use crate::storage::history::{self, History, records};
use crate::storage::identity::Identity;
use crate::storage::marker::Marker;
use crate::storage::snapshot::files::{self, Generation};
use crate::storage::snapshot::reader;
use crate::storage::{data_files, first_log};

/// The stored data that a node starts from.
#[derive(Clone, Debug, Default)]
pub(super) struct StartPoint {
    /// The snapshot to load. Without one, the keyspace starts empty.
    pub(super) generation: Option<Generation>,
    /// The part of the log that may be abandoned.
    pub(super) loss: Loss,
    /// Why the newest snapshot was skipped, for INFO.
    pub(super) fallback_reason: Option<String>,
}

impl StartPoint {
    pub(super) fn with(generation: Option<&Generation>, loss: Loss) -> Self {
        Self {
            generation: generation.cloned(),
            loss,
            fallback_reason: None,
        }
    }
}

/// Opens the log and starts Raft. A missing log is recreated only if its loss was accepted.
pub(super) fn start_raft(
    config: &Config,
    claim: &Claim,
    options: Options,
) -> Result<(Raft, Events), ServerError> {
    let (covered, loss) = (options.covered(), options.loss);
    let open_log = |wal| history::open_log(config, wal, covered);
    let open = |wal| match loss {
        Loss::Nothing => first_log::open(&config.dir, claim.markers(), wal, open_log),
        _ => open_log(wal),
    };
    with_consent(config, claim, |consent| {
        let _notice = options.peers.as_ref().and_then(StartNotice::post);
        Raft::start_with(options, open, |last| {
            consent(last).inspect(|()| addresses::record(config, claim))
        })
    })
}

/// Decides whether Raft may take over a log that ends with this term and index.
type Consent<'a> = &'a mut dyn FnMut((u64, u64)) -> Result<(), RaftError>;

/// Starts Raft with `start`, which asks before it changes the log.
pub(super) fn with_consent<T>(
    config: &Config,
    claim: &Claim,
    start: impl FnOnce(Consent<'_>) -> Result<T, RaftError>,
) -> Result<T, ServerError> {
    let mut refusal = None;
    let started = start(&mut |last| {
        let reached = claim.reach(config, Stage::Read(last)).map(drop);
        reached.map_err(|error| RaftError::Options(refusal.insert(error).to_string()))
    });
    let started = started.map_err(|source| refusal.unwrap_or_else(|| error_of(config, source)))?;
    if config.once.force_new_cluster {
        Rare::ClusterForced.note();
    }
    claim.reach(config, Stage::Opened)?;
    Ok(started)
}

/// The error for a Raft node that has not started.
fn error_of(config: &Config, source: RaftError) -> ServerError {
    if source.is_damage() {
        let path = config.dir.join(data_files::LOG_DIRECTORY);
        ServerError::Log { path, source }
    } else {
        ServerError::Raft(source)
    }
}

/// Prepares the directory for this start point, and returns the options of Raft and its log.
pub(super) fn raft_options(
    config: &Config,
    claim: &Claim,
    start_point: &StartPoint,
) -> Result<Options, ServerError> {
    let (identity, peers, loss) = (&claim.identity, claim.peers.as_ref(), start_point.loss);
    let is_alone = peers.is_none() || config.once.force_new_cluster;
    assert!(
        loss == Loss::Nothing || config.once.accept_data_loss && is_alone,
        "only a single or forced node with --accept-data-loss may abandon a part of its log"
    );
    claim.reach(config, Stage::Opening(loss))?;
    let mut options = Options::new(identity.node_id, config.dir.clone(), identity.log_id);
    options.peers = peers.cloned();
    options.force_alone = config.once.force_new_cluster;
    options.loss = loss;
    options.heartbeat_interval = config.heartbeat_interval;
    options.election_timeout_min = config.election_timeout * 2 / 3;
    options.election_timeout_max = config.election_timeout;
    options.lagging_log_bytes_max = config.laggards.lagging_log_bytes_max;
    options.wal.tail_bytes_max = config.buffer_bytes();
    options.wal.frame_bytes_max = config.buffer_bytes() / 2;
    // A replay fills the queue, and the command thread holds as much again.
    options.events_bytes_max = config.buffer_bytes() / 4;
    if config.process_bytes_max(config.container_bytes).is_some() {
        // The allocator would keep a page of 4 MiB for each size of entry that the thread has read.
        options.trim_memory = Some(allocator::collect);
    }
    options.wal.method = config.log_files.method;
    options.wal.segment_bytes = config.log_files.segment_bytes;
    let recycled_count = config.log_files.recycled_bytes / config.log_files.segment_bytes;
    options.wal.recycled_max = usize::try_from(recycled_count).unwrap_or(usize::MAX);
    let archive = config.log_archive.dir.as_ref();
    options.wal.archive = archive.map(|directory| ArchiveOptions {
        directory: config.dir.join(directory),
        // The history prunes it, base by base.
        bytes_max: None,
    });
    if let Some(generation) = &start_point.generation {
        let damaged = |source| ServerError::Snapshot {
            path: generation.path.clone(),
            source,
        };
        let stored = files::position_of(generation).map_err(damaged)?;
        // The load would find damage only after the log has been forced.
        if options.force_alone && loss == Loss::Nothing {
            reader::check(&generation.path, reader::ReadMode::Start).map_err(damaged)?;
        }
        options.snapshot = Some(stored.position);
    }
    Ok(options)
}

/// Builds the state of a node that has loaded no data yet.
pub(super) fn build_core(
    config: &Config,
    users: ConfiguredUsers,
    claim: &Claim,
    raft: &Raft,
    keyspace: Keyspace,
) -> Core {
    let Claim {
        identity, peers, ..
    } = claim;
    let replication = Replication::new(
        raft.clone(),
        config.replication_limits(),
        config.dir.clone(),
        claim.owner(),
    );
    let group = RaftGroup::new(keyspace, replication);
    let mut core = Core::new(config.clone(), group, Execution::new(commands::FAMILIES));
    if let Some(peers) = peers {
        core.clients
            .sessions_mut()
            .use_id_range_of(identity.node_id);
        core.group.clock_mut().set_peer_clocks(peers.clocks.clone());
    }
    core.group.clock_mut().keep_distance_in(&config.dir);
    crate::raft_group::clock::keep_up(&mut core.group);
    core.group.set_format_levels(claim.format_levels.clone());
    core.group.set_initial_import(claim.initial_import.clone());
    source::start(&mut core);
    core.group.snapshots_mut().set_anchor(claim.anchor.clone());
    core.group.volumes().watch(claim.anchor.clone());
    crate::node::files::thread(&core).watch(claim.anchor.clone());
    core.group
        .snapshots_mut()
        .set_log_start(raft.wal().first_lsn());
    let markers = claim.markers();
    let has_users = markers.has(Marker::USERS);
    core.clients.users_mut().is_loading = has_users;
    core.clients.users_mut().has_marker_file = has_users;
    core.recovery.is_rewound = markers.has(Marker::REWOUND);
    core.features.repair.must_invite = markers.has(Marker::INVITATION_DUE);
    edits::start(&mut core, users);
    reconfigure::apply(&mut core);
    crate::node::settings::compatibility::track(&mut core);
    core
}

/// Records in the directory that the node has opened its log and its listeners.
pub(super) fn record_start(core: &Core, claim: &Claim) -> Result<(), ServerError> {
    if claim.reach(&core.config, Stage::Listening)?.protects_copy {
        warn!(
            "this node was a replica and starts as a primary, so it lacks any later writes of its former primary"
        );
        core.eviction.protect_copy();
    }
    Ok(())
}

/// Gives the node the history of its log.
pub(super) fn open_history(core: &mut Core, claim: &Claim, start_point: &StartPoint) {
    let Some(control) = core.group.raft().wal().archive() else {
        return;
    };
    let start_index = start_point.generation.as_ref().map(|it| it.index);
    let history = History::open(
        &core.config,
        claim.anchor.clone(),
        claim.identity.log_id,
        &control,
        start_index,
    );
    core.group.snapshots_mut().set_history(history);
    core.group.purges_mut().completed_ms = records::last_purge_ms(&core.config.dir);
}

/// Makes the empty keyspace, and begins to read its snapshot if there is one.
pub(super) fn begin_load(
    config: &Config,
    identity: &Identity,
    start_point: &StartPoint,
) -> (Keyspace, Option<StartupLoad>) {
    let encodings = Encodings {
        seed: holdfast_engine::hashing::HashSeed(identity.hash_seed),
        ..config.encodings
    };
    let mut keyspace = Keyspace::new(
        config.databases_count,
        encodings,
        crate::platform::random::random_u64(),
    );
    reconfigure::apply_to_keyspace(config, &mut keyspace);
    if !config.cluster.is_empty() {
        keyspace.use_replicated_thresholds(encodings, replicated_encodings);
        if !has(Mutant::MemberLacksDatabase) {
            keyspace.allow_more_databases();
        }
    }

    let begin = |generation| StartupLoad::begin(generation, &keyspace, identity.owner());
    let load = start_point.generation.clone().map(begin);
    (keyspace, load)
}

/// Disables transparent huge pages. The first touch of a huge page zeroes 2 MiB, which stalls all
/// commands for milliseconds; small pages cost microseconds (`docs/internals/performance.md`).
pub(super) fn disable_huge_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        warn!(%error, "cannot disable transparent huge pages; memory growth may stall commands");
    }
}
