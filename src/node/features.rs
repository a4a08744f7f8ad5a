//! The only file through which `node` reaches the features. A feature also comes here for one that is
//! above it.
//!
//! These are plain functions, so the calls on a command's path are direct. `server` starts the features'
//! tasks, and `commands` lists their commands.

use std::cell::RefCell;
use std::io;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use holdfast_engine::CommandError;
use holdfast_engine::error::ClusterError;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_net::Address;
use holdfast_raft::{ClientLink, Status};

use crate::client::calls::Call;
use crate::client::refusal::Refusal;
use crate::client::registry::Registered;
use crate::client::requests::Wait;
use crate::client::session::{Requirements, Session, SessionId};
use crate::migration::state::migrating_keys::MigratingKeys;
use crate::migration::state::primary_link::{Failover, LinkState, Primary};
use crate::migration::state::queue::{Job, Jobs};
use crate::node::cluster::description::Finding;
use crate::node::core::{Core, Shared};
use crate::node::files::import_options::ImportOptions;
use crate::raft_group::RaftGroup;
use crate::raft_group::replication::ReplicationError;
use crate::{ledger, migration, monitoring, repair, sentinel, shards};

pub(crate) use crate::shards::events::ShardEvents;
pub(crate) use crate::shards::link::Answer;
pub(crate) use crate::shards::link::wire::Wire;
pub(crate) use crate::shards::relay::Shards;
pub(crate) use crate::shards::strangers::Objection;
pub(crate) use crate::shards::strict::Placement;

/// The state of each feature.
#[derive(Debug, Default)]
pub(crate) struct Features {
    pub(crate) ledgers: ledger::Ledgers,
    pub(crate) shards: shards::Sharding,
    pub(crate) sentinel: sentinel::Sentinel,
    pub(crate) repair: repair::RepairWork,
    pub(crate) migration: migration::state::MigrationState,
    pub(crate) monitoring: monitoring::Monitoring,
}

// Ledgers

pub(crate) use crate::ledger::alarm::on_error as on_command_error;
pub(crate) use crate::ledger::calls::{
    check as check_ledger_keys, end_recall, is_ahead_of_log, log_missing_route,
    may_hold as may_wait_for_ledger, name_sender, wait_for_moment,
};
pub(crate) use crate::ledger::journals::holds as waits_for_journals;
pub(crate) use crate::ledger::recall::{
    holds as waits_for_entries, holds_after as waits_for_entries_after,
};
pub(crate) use crate::ledger::rollbacks::{
    Payments, declares_ledger, end as end_payments, note as note_writes, settle_refusals,
};
pub(crate) use crate::ledger::volumes::{pace_replay, plan as plan_volumes};

// Shards

/// Whether cluster mode is on.
#[inline]
pub(crate) const fn is_sharded(core: &Core) -> bool {
    shards::is_on(core)
}

/// Whether the rules of Redis Cluster are enforced.
#[inline]
pub(crate) fn is_strict(core: &Core) -> bool {
    shards::is_strict(core)
}

/// Whether this leader refuses or holds commands on keys, because it may not own its slots.
#[inline]
pub(crate) fn may_withhold_keys(core: &Core) -> bool {
    shards::may_withhold_keys(core)
}

/// Called when this node starts to lead, before it serves.
#[inline]
pub(crate) fn start_leading_shard(core: &mut Core) {
    shards::start_leading(core);
}

/// Starts serving a connection of another shard.
#[inline]
pub(crate) fn accept_shard(shared: &Shared, link: ClientLink) -> io::Result<()> {
    shards::accept::start(shared, link)
}

/// How long the other side of a connection may make no progress.
#[inline]
pub(crate) fn link_timeout(core: &Core) -> Duration {
    shards::link::timeout(core)
}

/// Whether this is a command with one key that this leader serves, so that [`check_slots`] would pass.
#[inline]
pub(crate) fn is_plainly_local(
    core: &Core,
    session: &Session,
    command: &Registered,
    line: &[&[u8]],
) -> bool {
    shards::strict::is_plainly_local(core, session, command, line)
}

/// Checks an admitted command line of a client. For EXEC, that is the whole transaction.
///
/// # Errors
/// What strict mode answers instead of running it.
#[inline]
pub(crate) fn check_slots(
    core: &Core,
    session: &Session,
    call: &Call<'_>,
) -> Result<(), ClusterError> {
    shards::strict::check(core, session, call)
}

/// Checks a command that a script calls. `script` is the placement of the script's keys so far, or
/// `None` if its flags let it use several slots.
///
/// # Errors
/// What strict mode answers instead of running it.
#[inline]
pub(crate) fn check_slots_in_script(
    core: &Core,
    script: Option<&mut Placement>,
    command: &Registered,
    line: &[&[u8]],
) -> Result<(), ClusterError> {
    shards::strict::check_in_script(core, script, command, line)
}

/// In strict mode, returns a failed check. In open mode, counts it and lets the command run.
#[inline]
pub(crate) fn enforce_slot_check(
    core: &mut Core,
    checked: Result<(), ClusterError>,
) -> Result<(), ClusterError> {
    shards::strict::enforce(core, checked)
}

/// Counts a command that strict mode would have refused.
#[inline]
pub(crate) const fn count_slot_violation(core: &mut Core, error: &ClusterError) {
    shards::strict::count(core, error);
}

/// The error for a label query that could miss series of other shards.
#[inline]
pub(crate) fn label_query_refusal(core: &Core, command: &Registered) -> Option<CommandError> {
    shards::series::refusal(core, command)
}

/// Why an admitted command must not run on a node that may not be the shard that clients expect.
#[inline]
pub(crate) fn stranger_objection(
    core: &Core,
    session: &Session,
    call: &Call<'_>,
) -> Option<Objection> {
    shards::strangers::objection(core, session, call)
}

/// Whether this node leads a group that knows no other shard.
#[inline]
pub(crate) fn leads_alone(core: &Core) -> bool {
    shards::strangers::leads_alone(core)
}

/// The slots that take no writes now.
#[inline]
pub(crate) fn frozen_slots(core: &Core) -> Option<RangeInclusive<u16>> {
    shards::moves::frozen_slots(core)
}

/// Whether a move has frozen its slots and has not given them away yet. A change aborts it.
#[inline]
pub(crate) const fn is_deciding_move(core: &Core) -> bool {
    shards::moves::is_deciding(core)
}

/// Aborts the slot move that is not in the log. Called when this node stops leading or rolls back.
#[inline]
pub(crate) fn abort_unlogged_moves(core: &mut Core) {
    shards::moves::stop_leading(core);
}

/// The slot of a key or a shard channel, if it belongs to another shard.
#[inline]
pub(crate) fn foreign_slot(core: &Core, name: &[u8]) -> Option<u16> {
    shards::moves::clients::foreign_slot(core, name)
}

/// On the leader, ends a session's subscriptions to the shard channels of other shards.
#[inline]
pub(crate) fn end_foreign_subscriptions(core: &mut Core, session: &mut Session) {
    shards::moves::clients::end_foreign_subscriptions(core, session);
}

/// Whether there is another shard to relay to.
#[inline]
pub(crate) fn relays_messages(core: &Core) -> bool {
    shards::relay::is_needed(core)
}

/// On the leader, queues a message that a client has published.
#[inline]
pub(crate) fn relay_message(core: &mut Core, channel: &[u8], payload: &[u8]) {
    shards::relay::publish(core, channel, payload);
}

/// Whether this node may stand in the place of a lost shard, so that [`stranger_objection`] applies.
#[inline]
pub(crate) fn may_be_stranger(core: &Core) -> bool {
    core.features.shards.evidence.is_in_doubt()
}

/// Whether a command must wait for a slot move, on its source or its target. `checked` is the result
/// of [`check_slots`]. It is replaced by an error when the command has waited too long.
#[inline]
pub(crate) fn move_holds(
    core: &mut Core,
    session: &Session,
    call: &Call<'_>,
    checked: &mut Result<(), ClusterError>,
) -> bool {
    core.features.shards.moves.is_pausing()
        && shards::moves::clients::parks(core, session, call, checked)
        || core.group.keyspace().is_staging()
            && shards::moves::clients::parks_flush(core, session, call, checked)
}

/// Why a command that is blocked on this key must not time out during a slot move.
#[inline]
pub(crate) fn move_objection(core: &Core, key: &[u8]) -> Option<Objection> {
    shards::moves::clients::timeout_objection(core, key)
}

/// Wakes the requests to other shards that wait for a commit.
#[inline]
pub(crate) fn on_commit(core: &Core) {
    core.features.shards.links.note_commit();
}

/// Whether messages for other shards would be lost if this node stopped leading now.
pub(crate) fn relay_needs_leadership(core: &Core) -> bool {
    core.features.shards.relay.needs_leadership()
}

/// The shards that have yet to get messages of this term or an earlier one.
pub(crate) fn shards_owed_messages(core: &Core, term: u64) -> Shards {
    core.features.shards.relay.owed(..=term)
}

/// Notes which shards the leader of `term` still owes messages.
pub(crate) fn follow_relay(core: &mut Core, term: u64, owed: &Rc<RefCell<Shards>>) {
    core.features.shards.relay.follow(term, owed);
}

// Sentinel

/// Whether a SUBSCRIBE or UNSUBSCRIBE affects only Sentinel channels, and so is not forwarded.
#[inline]
pub(crate) fn is_for_sentinel(session: &Session, arguments: &[&[u8]]) -> bool {
    sentinel::is_for_sentinel(session, arguments)
}

/// Whether a session is subscribed to anything that the leader publishes.
#[inline]
pub(crate) fn is_subscribed_elsewhere(session: &Session) -> bool {
    sentinel::is_subscribed_elsewhere(session)
}

/// Whether a session could miss a message between two leaders. A Sentinel client cannot, because
/// its own node publishes the events. It must stay connected to hear of the next leader.
#[inline]
pub(crate) fn needs_leaders_messages(session: &Session) -> bool {
    sentinel::needs_leaders_messages(session)
}

/// Whether a client of this node would hear of a new leader.
#[inline]
pub(crate) fn has_sentinel_listeners(core: &Core) -> bool {
    sentinel::has_listeners(core)
}

/// Publishes on `+switch-master` if the leader has changed since the last call.
#[inline]
pub(crate) fn announce_leader(core: &mut Core) {
    sentinel::announce_leader(core);
}

/// Publishes Sentinel's events for everything that has changed since the last call.
#[inline]
pub(crate) fn announce_members(core: &mut Core, status: &Status) {
    sentinel::events::announce_changes(core, status);
}

/// How long the election must wait after the last reply.
#[inline]
pub(crate) fn quiet_period_before_election(core: &Core) -> Duration {
    sentinel::handover::quiet_period(core)
}

/// Starts to hold the writes of Sentinel clients, just before a planned election.
#[inline]
pub(crate) fn begin_sentinel_hold(core: &mut Core) {
    sentinel::handover::begin_if_needed(core);
}

/// What the command must wait for, if it is such a held write.
#[inline]
pub(crate) fn sentinel_wait(core: &mut Core, session: &Session, call: &Call<'_>) -> Option<Wait> {
    sentinel::handover::wait_of(core, session, call)
}

/// Whether any client's writes would still be held.
#[inline]
pub(crate) fn has_sentinel_hold(core: &Core) -> bool {
    sentinel::handover::is_holding(core)
}

/// Starts the timer of that hold. If this node still leads, nobody has a reason to leave.
#[inline]
pub(crate) fn on_transfer_ended(core: &mut Core) {
    sentinel::handover::on_transfer_ended(core);
}

/// Closes the connections that take this node for a replica. Called when it starts to lead.
#[inline]
pub(crate) fn begin_promotion(core: &mut Core) {
    sentinel::promotion::begin(core);
}

/// Tells those clients of the new role, once they have had time to reconnect.
#[inline]
pub(crate) fn finish_promotion_if_due(core: &mut Core) {
    sentinel::promotion::finish_if_due(core);
}

// Repair

/// Whether node `id` would become a member again by itself.
#[inline]
pub(crate) fn has_open_repair(core: &Core, id: u64) -> bool {
    repair::is_open(core, id)
}

/// Handles the failure of a node that lacks entries which it has acknowledged. Its next start asks
/// for a repair in place of opening the log. A node that has more than its leader waits for an operator.
pub(crate) async fn on_replication_failure(shared: &Shared, error: &ReplicationError) {
    repair::applicant::on_failure(shared, error).await;
}

// Migration

/// Whether the log holds the state of the copy, in place of marker files.
#[inline]
pub(crate) fn is_source_logged(core: &Core) -> bool {
    migration::state::source::is_logged(core)
}

/// Whether the cluster waits for its initial import, as far as this node knows.
#[inline]
pub(crate) fn awaits_import(group: &RaftGroup) -> bool {
    migration::state::source::awaits_import(group)
}

/// Acts on a change of the users, the replicated state or this node's role.
#[inline]
pub(crate) fn sync_source(core: &mut Core) {
    migration::state::source::sync(core);
}

/// Does the leader's part of an initial import or a REPLICAOF. Called when a node starts to lead, and
/// on each cron tick.
#[inline]
pub(crate) fn lead_source(core: &mut Core) {
    migration::state::source::lead(core);
}

/// Ends this node's link to a primary. If the node leads, it opens one to `address`.
#[inline]
pub(crate) fn use_primary(core: &mut Core, address: Option<Address>) {
    migration::state::source::use_primary(core, address);
}

/// What this node has found at its backup location, for the other members.
#[inline]
pub(crate) fn backup_finding(core: &Core) -> Option<Finding> {
    migration::state::source::finding::announced(core)
}

/// The error for a command that needs the data of an unfinished import.
#[inline]
pub(crate) fn import_refusal(core: &Core) -> Refusal {
    migration::state::source::restore::refusal(core)
}

/// Checks a REPLICAOF that is about to be queued. A Sentinel sends it in one transaction with CONFIG
/// REWRITE and CLIENT KILL, and only a refusal at this point stops those too.
///
/// # Errors
/// It comes from a Sentinel, and the data is this group's own.
#[inline]
pub(crate) fn check_queued_replicaof(
    core: &Core,
    session: &Session,
    line: &[&[u8]],
) -> Result<(), CommandError> {
    migration::state::source::sentinels::check_order(core, session, line)
}

/// Whether an import is replacing all data, or has stopped halfway. Nothing is served meanwhile.
#[inline]
pub(crate) const fn is_loading_import(core: &Core) -> bool {
    core.features.migration.is_loading_import()
}

/// Whether only an interrupted HOLDFAST IMPORT keeps the data from being served.
#[inline]
pub(crate) const fn is_import_interrupted(core: &Core) -> bool {
    core.features.migration.is_import_interrupted()
}

/// Whether a command is refused while [`is_loading_import`].
#[inline]
pub(crate) fn must_await_import(core: &Core, command: &Registered, needs: Requirements) -> bool {
    migration::state::source::must_await_import(core, command, needs)
}

/// Whether HOLDFAST IMPORT is running, beside the clients' commands.
#[inline]
pub(crate) const fn is_import_running(core: &Core) -> bool {
    core.features.migration.is_import_running()
}

/// Starts an import. Returns `false` if an import or an export is running.
pub(crate) fn begin_import(core: &mut Core, options: ImportOptions) -> bool {
    core.features
        .migration
        .queue_mut()
        .begin(Job::Import(options))
}

/// The running import or export, and the results of the last ones.
#[inline]
pub(crate) const fn transfers(core: &Core) -> &Jobs {
    core.features.migration.queue()
}

/// Whether a command of an imported script may have had another result at the source. If so, the
/// import reports that it has stopped there.
#[inline]
pub(crate) fn stops_imported_script(
    core: &mut Core,
    caller: SessionId,
    database: DatabaseIndex,
    (command, arguments): (&Registered, &[&[u8]]),
) -> bool {
    if let Some(logged) = &mut core.features.migration.queue_mut().script
        && logged.session == caller
        && !logged
            .origin
            .agrees_in_script(core.group.keyspace(), database, arguments)
    {
        logged.stopped_at = Some(command.full_name);
        return true;
    }
    false
}

/// The link to the Redis server that this node replicates.
#[inline]
pub(crate) const fn primary(core: &Core) -> &Primary {
    core.features.migration.primary()
}

/// Makes the link to the primary start again.
pub(crate) fn restart_primary_link(core: &mut Core) {
    core.features.migration.primary_mut().restart();
}

/// Whether FAILOVER is telling a Redis replica to take over.
pub(crate) fn is_handing_over_to_replica(core: &Core) -> bool {
    *core.features.migration.failover() == Failover::Telling
}

/// Whether this node runs HOLDFAST RESTORE.
pub(crate) fn is_restoring(core: &Core) -> bool {
    core.features.migration.source().restores.is_running()
}

/// Notes whether any client could have set this node's password, which HOLDFAST RESTORE must know.
pub(crate) const fn note_password_set(core: &mut Core, was_open: bool) {
    core.features.migration.source_mut().restores.was_open |= was_open;
}

/// Closes a session. One that waits for HOLDFAST RESTORE gets its reply first.
pub(crate) fn close_session(features: &mut Features, session: &mut Session) {
    features.migration.source_mut().restores.close(session);
}

/// The keys that MIGRATE is sending.
#[inline]
pub(crate) const fn migrating_keys(core: &Core) -> &MigratingKeys {
    core.features.migration.migrating_keys()
}

#[inline]
pub(crate) const fn migrating_keys_mut(core: &mut Core) -> &mut MigratingKeys {
    core.features.migration.migrating_keys_mut()
}

/// Whether an import, a full sync or a reload may have brought only a part of the keys.
pub(crate) fn is_data_partial(core: &Core) -> bool {
    core.features.migration.is_import_running()
        || core.features.migration.is_loading_import()
        || core.group.is_reloading()
        || core.has_primary() && core.features.migration.primary().link != LinkState::Up
}

// Monitoring

/// Passes the options and the users to the HTTP thread. Called whenever either changes, so that a
/// password stops working for HTTP when it does for AUTH.
#[inline]
pub(crate) fn configure_http(core: &Core) {
    monitoring::configure(core);
}
