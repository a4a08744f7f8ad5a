//! FAILOVER TO a Redis replica: pauses writes until it has them all, and then changes roles with it.
//!
//! The group stops taking writes before the replica is told, and its data stays its own until the
//! replica has agreed. So a change of leader leaves at most one primary, and replaces no data.

use std::io;
use std::time::{Duration, Instant};

use holdfast_engine::CommandError;
use holdfast_engine::copies::Stage;
use holdfast_engine::origin::Origin;
use holdfast_engine::source::{Contents, Source};
use holdfast_net::{Address, blocking};
use tracing::{info, warn};

use super::apply::Resumption;
use super::refusal;
use super::remote::{Dialer, Remote, field, located, number};
use crate::client::replicas::position::Position;
use crate::client::replicas::replconf::listening_address;
use crate::client::replicas::replica::Replica;
use crate::client::session::SessionId;
use crate::migration::import::execute::write;
use crate::migration::import::{POLL_INTERVAL, in_directory, wait_until};
use crate::migration::state::primary_link::{Failover, FailoverRequest};
use crate::migration::state::source;
use crate::node::core::{Core, Shared};
use crate::node::exec::pause;
use crate::node::push::replicas;
use crate::node::settings;
use crate::platform::thread;
use crate::raft_group::role::Space;
use crate::shards;
use crate::storage::marker::Marker;

/// Why a hand-over has failed. It is only ever shown.
type Failure = Box<dyn std::error::Error + Send + Sync>;

const IN_DOUBT: &str =
    "the target may not have taken over; if its ROLE is still slave, run REPLICAOF NO ONE here";

/// The Redis replica that INFO lists under this address.
pub(crate) fn replica_at(core: &Core, address: &Address) -> Option<SessionId> {
    let address_of = |id| listening_address(core.clients.sessions().get(id)?);
    let mut ids = core.clients.replicas().sessions().iter().copied();
    ids.rfind(|id| address_of(*id).as_ref() == Some(address))
}

/// Starts a hand-over.
///
/// # Errors
/// This group cannot become a replica, or the replica cannot have all its data.
pub(crate) fn request(
    core: &mut Core,
    replica: SessionId,
    address: Address,
    timeout: Option<Duration>,
) -> Result<(), CommandError> {
    end_of_stream(core, replica).map_err(refusal)?;
    core.features
        .migration
        .set_failover(Failover::Waiting(FailoverRequest {
            replica,
            address,
            began: Instant::now(),
            timeout: timeout.unwrap_or(core.config.redis_replication.timeout),
        }));
    core.features.migration.primary_mut().restart();
    Ok(())
}

/// The replica, and the position from which it may take over. A leader that steps down loses its replicas.
fn end_of_stream(core: &Core, id: SessionId) -> Result<(&Replica, Position), &'static str> {
    if core.has_primary() {
        return Err("FAILOVER is not valid when server is a replica.");
    } else if core.features.migration.is_import_running()
        || core.features.migration.is_loading_import()
        || shards::is_strict(core)
    {
        return Err(
            "FAILOVER to a Redis replica is not allowed during an import or in strict mode",
        );
    }
    if replicas::has_volumes(core) {
        return Err(
            "FAILOVER target lacks the volumes of a ledger, which replication cannot carry",
        );
    }
    let replica = core
        .clients
        .sessions()
        .get(id)
        .and_then(|it| it.replica.as_deref());
    let replica = replica.ok_or("the target has disconnected")?;
    Ok((replica, core.clients.replicas().end_for(id, replica)?))
}

/// Carries out a requested hand-over. If it succeeds, returns from where to follow the new primary.
pub(super) async fn run_if_requested(shared: &Shared) -> Option<Resumption> {
    let Failover::Waiting(request) = shared.borrow().features.migration.failover().clone() else {
        return None;
    };
    let result = hand_over(shared, &request).await;
    let core = &mut *shared.borrow_mut();
    pause::end_for_failover(core);
    let state = match &result {
        Ok(_) => {
            info!(took = ?request.began.elapsed(), "the Redis replica has taken over");
            Failover::None
        }
        Err(error) => {
            warn!(%error, "FAILOVER to a Redis replica has failed");
            Failover::Failed(located(&request.address, error))
        }
    };
    // Another request may have followed FAILOVER ABORT.
    if !matches!(core.features.migration.failover(), Failover::Waiting(next) if *next != request) {
        core.features.migration.set_failover(state);
    }
    result.ok()
}

async fn hand_over(shared: &Shared, request: &FailoverRequest) -> Result<Resumption, Failure> {
    let mut target = Target::new(&shared.borrow(), request);
    // A wrong address or password shows before any writer waits.
    let asked = target.clone();
    let mut origin = thread::run("failover", move || asked.origin()).await??;
    if end_of_stream(&shared.borrow(), request.replica)?
        .0
        .is_native()
    {
        origin = Origin::NATIVE;
    }
    let position = await_replica(shared, request).await?;
    target.keys_count = shared.borrow().group.keyspace().keys_count();
    let term = stop_writes(&mut shared.borrow_mut(), request.address.clone());
    let is_deposed = |core: &Core| core.group.leading_term() != term;
    wait_until(shared, |core| is_deposed(core) || is_all_committed(core)).await;
    if is_deposed(&shared.borrow()) {
        return Err(IN_DOUBT.into());
    }
    // Redis may take writes only once the file thread has recorded the new role of a single node.
    in_directory(shared, |_| ()).await;
    let told = position.clone();
    let answer = thread::run("failover", move || target.tell(&told)).await;
    let answer = answer
        .flatten()
        .map_err(|error| format!("{error}; {IN_DOUBT}"))?;
    if answer.is_ok() && !source::is_logged(&shared.borrow()) {
        in_directory(shared, |dir| Marker::COPY.set(dir)).await?;
    }
    pause::end_for_failover(&mut shared.borrow_mut());
    write(shared, |core| {
        if answer.is_ok() && !is_deposed(core) {
            core.features.migration.primary_mut().copy.stage = Stage::Complete;
            source::copy::note_position(core, position.clone());
        }
        match (&answer, source::is_logged(core)) {
            // Another leader may have taken writes meanwhile.
            _ if is_deposed(core) => {}
            (Ok(()), true) => source::log_contents(core, Contents::Copy),
            (Ok(()), false) => {}
            (Err(_), true) => {
                source::log(core, Source::default());
                settings::forget_primary_login(core);
            }
            (Err(_), false) => source::use_primary(core, None),
        }
        Ok(())
    })
    .await?;
    answer.map(|()| Resumption { position, origin })
}

/// Pauses writes, and waits until the replica has acknowledged them all.
async fn await_replica(shared: &Shared, request: &FailoverRequest) -> Result<Position, Failure> {
    let earlier_end = {
        let core = &*shared.borrow();
        let (replica, _) = end_of_stream(core, request.replica)?;
        replica.acknowledged + core.clients.replicas().lag_bytes(replica)
    };
    replicas::request_acknowledgements(&mut shared.borrow_mut());
    // The end of the stream when its last command was GETACK.
    let mut asked_at = None;
    while request.began.elapsed() < request.timeout {
        tokio::time::sleep(POLL_INTERVAL).await;
        let core = &mut *shared.borrow_mut();
        if !matches!(core.features.migration.failover(), Failover::Waiting(it) if it == request) {
            return Err("it was aborted".into());
        }
        let (replica, end) = end_of_stream(core, request.replica)?;
        let lag_bytes = core.clients.replicas().lag_bytes(replica);
        // Writers do not wait for a replica that is still loading, or far behind.
        if replica.acknowledged < earlier_end {
            continue;
        }
        pause::begin_for_failover(core);
        if asked_at != Some(end.offset) {
            replicas::request_acknowledgements(core);
            asked_at = Some(end_of_stream(core, request.replica)?.1.offset);
        } else if lag_bytes <= replicas::GETACK.len() as u64 && is_at_rest(core) {
            return Ok(end);
        }
    }
    Err("the target has not caught up in time".into())
}

/// Whether all writes that began before the pause have ended, and the leader may log.
fn is_at_rest(core: &Core) -> bool {
    is_all_committed(core)
        && !core.execution.scripts().is_busy()
        && core.features.migration.migrating_keys().is_idle()
        && core.group.may_serve()
        && core.group.has_space(Space::Ordinary)
        && !core.group.leadership().is_transferring()
        && !core.process.is_exiting()
}

fn is_all_committed(core: &Core) -> bool {
    core.group
        .replication()
        .is_all_committed(core.group.keyspace())
}

/// Makes the group a replica whose data no full sync may replace. Returns the leader's term.
fn stop_writes(core: &mut Core, address: Address) -> Option<u64> {
    core.features.migration.set_failover(Failover::Telling);
    if source::is_logged(core) {
        source::log_primary(core, address, Contents::Own);
    } else {
        source::unblock_clients(core);
        source::use_primary(core, Some(address));
    }
    core.group.leading_term()
}

/// The replica, as a server to connect to.
#[derive(Clone)]
struct Target {
    dialer: Dialer,
    address: Address,
    /// How many keys it must have.
    keys_count: u64,
}

impl Target {
    fn new(core: &Core, request: &FailoverRequest) -> Self {
        Self {
            dialer: Dialer::new(&core.config),
            address: request.address.clone(),
            keys_count: 0,
        }
    }

    /// What its RDB file would say about it.
    fn origin(&self) -> io::Result<Origin> {
        let info = self
            .dialer
            .connect(&self.address)?
            .text(&["INFO", "server"])?;
        let mut origin = Origin::default();
        for (name, rdb_name) in [
            ("valkey_version", "valkey-ver"),
            ("redis_version", "redis-ver"),
        ] {
            if let Some(version) = field(&info, name) {
                origin.note_field(rdb_name.as_bytes(), version.as_bytes());
            }
        }
        Ok(origin)
    }

    /// Tells it to take over. After the inner error it is still a replica, and after the outer one that is unknown.
    fn tell(&self, Position { id, offset }: &Position) -> io::Result<Result<(), Failure>> {
        let mut remote = match self.connect_and_check() {
            Ok(remote) => remote,
            Err(error) => return Ok(Err(error)),
        };
        let next_offset = offset.saturating_add(1).to_string();
        remote.send(&["PSYNC", id, &next_offset, "FAILOVER"])?;
        // An empty line precedes a full sync, which only a server that has agreed would start.
        let answer = blocking::line(&mut remote.client.stream)?;
        if !answer.starts_with(b"-") {
            return Ok(Ok(()));
        }
        // Redis takes over first, and may fail after that.
        let answer = format!("it has answered {}", String::from_utf8_lossy(&answer));
        match field(&remote.text(&["INFO", "replication"])?, "role") {
            Some("slave") if !answer.contains("-UNKNOWN") => Ok(Err(answer.into())),
            _ => Err(io::Error::other(answer)),
        }
    }

    /// Redis acknowledges the commands that it cannot run too, such as those of a module that it lacks.
    fn connect_and_check(&self) -> Result<Remote, Failure> {
        let mut remote = self.dialer.connect(&self.address)?;
        let info = remote.text(&["INFO", "keyspace"])?;
        let count_in = |line: &str| line.split_once(":keys=")?.1.split(',').next()?.parse().ok();
        let count = info
            .lines()
            .filter_map(count_in)
            .fold(0, u64::saturating_add);
        if count < self.keys_count {
            return Err(format!("it has only {count} of {} keys", self.keys_count).into());
        }
        check_memory(&remote.text(&["INFO", "memory"])?)?;
        Ok(remote)
    }
}

/// A replica ignores `maxmemory`. As the primary it would evict keys, here too, or refuse writes.
fn check_memory(info: &str) -> Result<(), Failure> {
    let bytes = |name| number(info, name).unwrap_or(0);
    let used = bytes("used_memory").saturating_sub(bytes("mem_not_counted_for_evict"));
    match bytes("maxmemory") {
        limit @ 1.. if used > limit => Err(format!(
            "it uses {used} bytes and its maxmemory is {limit}; raise that first"
        )
        .into()),
        _ => Ok(()),
    }
}
