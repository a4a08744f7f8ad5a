//! Keeps the node's configuration in step with the replicated settings in the Raft log, and reports
//! where it differs from the leader's. `holdfast_config::layers` defines the precedence, and
//! `change` implements CONFIG SET, and `edits` logs the edits of the configuration. `members` compares the
//! options that must agree, and `compatibility` keeps the mode with the data. `renewal` reloads
//! the certificates, and `access` reports a password that is not in force. `network` switches
//! sockets and certificates for `change`, and for `undo`, which takes a change back. `memory_limit`
//! compares `maxmemory` with the memory that the node has, and `user_limits` reports memory limits
//! that apply to nobody. `provisional` undoes the changes of logins that turn out to be invalid, and
//! `foreign_state` logs users, rules and settings that come from outside the group.
//!
//! A single node neither logs settings nor uses logged ones: as with Redis, its file and command
//! line decide at each start. Only its compatibility mode is logged.

pub(crate) mod access;
pub(crate) mod change;
pub(crate) mod compatibility;
pub(crate) mod edits;
pub(crate) mod foreign_state;
pub(crate) mod inputs;
pub(crate) mod members;
pub(crate) mod memory_limit;
mod network;
pub(crate) mod password;
pub(crate) mod provisional;
pub(crate) mod reconfigure;
pub(crate) mod renewal;
mod undo;
mod user_limits;

use std::time::{Duration, Instant};

use holdfast_config::Config;
use holdfast_config::layers::{Layers, Replay};
use holdfast_config::options::PRIMARY_LOGIN;
use holdfast_config::sealed;
use holdfast_engine::settings::{self, Change, Values};
use tracing::{info, warn};

use crate::node::cluster::topology::leader_id;
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::node::exec::memory::eviction;
use crate::node::push::tracking;
use crate::node::settings::provisional::UndoLog;
use crate::platform::clock;
use crate::raft_group::replication::Phase;
use crate::raft_group::role::Space;

/// How long a difference lasts before it is logged. A new leader announces its values sooner.
const REPORT_DELAY: Duration = Duration::from_secs(2);

const RISK: &str = "a failover would change how commands behave; CONFIG SET sets a replicated option on \
    all nodes, and any other must be set on each";

/// The sources of the replicated options, and what follows from them.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) layers: Layers,
    pub(crate) provisional: UndoLog,
    access: access::Findings,
    edits: edits::Progress,
    pub(crate) memory_limit: memory_limit::MemoryLimit,
    /// The users without an effective memory limit that the server log last named.
    idle_user_limits: String,
    replay: Replay,
    /// What this node announces while it leads.
    leader_values: Values,
    differing: Vec<&'static str>,
    /// The options that differ between any members, as last seen, and since when.
    differences: Vec<&'static str>,
    differing_since: Instant,
    /// The differences that the server log last named.
    reported: Vec<&'static str>,
    mode: compatibility::Mode,
}

impl Settings {
    pub(crate) fn new(config: &Config) -> Self {
        let layers = Layers::new(config);
        Self {
            provisional: UndoLog::start(config),
            access: access::Findings::default(),
            edits: edits::Progress::default(),
            memory_limit: memory_limit::MemoryLimit::read(config),
            idle_user_limits: String::new(),
            replay: Replay::Running,
            differences: Vec::new(),
            leader_values: layers.leader_values(),
            differing: layers.differing_from_leader(),
            differing_since: clock::now(),
            reported: Vec::new(),
            mode: compatibility::Mode::read(config),
            layers,
        }
    }
}

/// Whether CONFIG SET replicates options, given a quorum.
pub(crate) fn are_replicated(core: &Core) -> bool {
    !core.config.cluster.is_empty()
}

/// The options whose values differ from the leader's.
pub(crate) fn differing(core: &Core) -> Vec<&'static str> {
    let (leader, mut names) = (leader_id(core), replicated_differing(core).to_vec());
    let mut others = core.cluster.probes.options();
    if let Some((_, leader)) = others.find(|(id, _)| Some(*id) == leader) {
        names.extend(leader.disagreements(core));
    }
    names
}

/// The replicated ones among them.
fn replicated_differing(core: &Core) -> &[&'static str] {
    if are_replicated(core) && !core.group.is_leading() {
        &core.settings.differing
    } else {
        &[]
    }
}

/// Applies the replicated settings if they have changed: by a log entry, a rollback or a snapshot.
pub(crate) fn sync(core: &mut Core) {
    if !core.config.cluster.is_empty() {
        follow_log(core);
    }
    compatibility::track(core);
}

fn follow_log(core: &mut Core) {
    let replay = match core.group.phase() {
        Phase::Leading => Replay::Done,
        _ if core.group.replication().has_replayed_log() => Replay::Done,
        _ => core.settings.replay,
    };
    let (store, own) = (&core.group.keyspace().settings, &mut core.settings);
    if own.replay != replay || own.layers.store() != store {
        own.replay = replay;
        own.layers.follow(store, replay);
        refresh(core, core.config.maxmemory);
    }
}

/// Makes the running node use the values that win now. `maxmemory_before` is the limit that
/// eviction knows.
fn refresh(core: &mut Core, maxmemory_before: usize) {
    let own = &mut core.settings;
    own.layers.resolve(&mut core.config);
    own.leader_values = own.layers.leader_values();
    own.differing = own.layers.differing_from_leader();
    reconfigure::apply(core);
    compatibility::track(core);
    if core.config.maxmemory != maxmemory_before {
        eviction::on_limit_changed(core);
    }
    tracking::limit_tracking(core);
}

/// Notes that CONFIG REWRITE has saved these values.
pub(crate) fn note_saved(core: &mut Core, saved: &holdfast_config::options::Settings) {
    core.settings.layers.note_saved(saved);
    refresh(core, core.config.maxmemory);
    edits::note_rewrite(core, saved);
    edits::submit_between_commands(core);
}

/// On the leader, logs a change and applies it.
pub(crate) fn log(core: &mut Core, mut change: Change) {
    if let Change::Set(values) = &mut change {
        sealed::seal(values, &core.config);
    }
    let engine = core.group.engine();
    settings::log(engine.keyspace, engine.effects, change);
    sync(core);
}

/// The options of this node's login for a primary that have no replicated value.
pub(crate) fn unshared_primary_login(core: &Core) -> Values {
    let own = |name: &str| {
        let value = core.config.settings.text(name)?;
        let is_news = !value.is_empty() && !is_replicated(core, name);
        is_news.then(|| (name.as_bytes().into(), value.into()))
    };
    PRIMARY_LOGIN.into_iter().filter_map(own).collect()
}

/// On the leader, replicates the login for the primary if only this node has one.
pub(crate) fn share_primary_login(core: &mut Core) {
    let values = unshared_primary_login(core);
    if !values.is_empty() && are_replicated(core) {
        log(core, Change::Set(values));
    }
}

/// On the leader, removes the login for the primary, so that later snapshots do not hold it.
pub(crate) fn forget_primary_login(core: &mut Core) {
    let names = PRIMARY_LOGIN
        .into_iter()
        .filter(|name| is_replicated(core, name));
    let names: Vec<_> = names.map(|name| name.as_bytes().into()).collect();
    if !names.is_empty() {
        log(core, Change::Unset(names));
    }
}

fn is_replicated(core: &Core, name: &str) -> bool {
    let setting = core.group.keyspace().settings.get(name.as_bytes());
    setting.is_some_and(|setting| setting.value.is_some())
}

/// On the leader, logs its own values unless the log has them. Returns whether it did.
fn announce(core: &mut Core) -> bool {
    if !are_replicated(core) {
        return compatibility::log_if_due(core);
    }
    let mut values = core.settings.leader_values.clone();
    compatibility::add_to(core, &mut values);
    let is_due = values != *core.group.keyspace().settings.leader_values();
    if is_due {
        log(core, Change::Leader(values));
    }
    is_due
}

/// Announces the leader's values, and reports differences. Called on each
/// cron tick.
pub(crate) fn compare_with_leader(core: &mut Core) {
    // The keyspace is empty while a snapshot is being installed.
    if core.group.is_loading() {
        return;
    }
    sync(core);
    provisional::advance(core);
    if core.may_log_in_background(Space::Reserve) && announce(core) {
        completion::propagate(core);
    }
    report_differences(core);
    access::report(core);
    user_limits::report(core);
}

fn report_differences(core: &mut Core) {
    let (differences, leader) = (members::differences(core), leader_id(core));
    let own_options = differing(core);
    let own = &mut core.settings;
    // A new leader needs a moment to announce its values.
    if own.differences != differences || leader.is_none() {
        (own.differences, own.differing_since) = (differences, clock::now());
    }
    if own.reported == own.differences || clock::elapsed(own.differing_since) < REPORT_DELAY {
        return;
    }
    own.reported.clone_from(&own.differences);
    if own.reported.is_empty() {
        info!("the settings of the nodes no longer differ");
    } else if own_options.is_empty() {
        warn!(
            options = own.reported.join(" "),
            "another node's settings differ from this node's, so {RISK}"
        );
    } else {
        warn!(
            options = own_options.join(" "),
            "this node's settings differ from the leader's, so {RISK}"
        );
    }
}
