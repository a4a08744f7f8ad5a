//! SHARD ADD: makes empty groups shards of this deployment.
//!
//! 1. Every group is inspected, so that a wrong address changes nothing.
//! 2. This shard logs strict mode and its own record.
//! 3. The registrar logs an id for the group.
//! 4. The group logs that it has joined. From then on it polls the others, which so learn of it.
//! 5. The command waits for the first polls, which tell the nodes what the group announces.
//!
//! For a group that is a shard already, the command only records addresses that are wholly new. That
//! is all that a fenced shard may do, and how shards that were restored at new addresses find each other.
//!
//! After a failure at any step, the same command continues with the same ids. The exception is a
//! group that turns out to belong elsewhere: see [`ask_group`].

use std::time::Duration;

use bytes::BytesMut;
use holdfast_config::nodes::parse_listed;
use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{Argument, Command, Databases};
use holdfast_engine::error::ClusterError;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::slots::members::{ShardNode, ShardRecord, ShardState};
use holdfast_engine::slots::{SlotMap, SlotMode};
use holdfast_engine::{Args, CommandError};
use holdfast_net::Stream;
use holdfast_raft::Presence;

use super::{ASKS_OTHERS, check_may_log, command, join};
use crate::client::acl::shared_password;
use crate::client::session::Session;
use crate::node::core::{Core, Shared};
use crate::node::handlers::ServerHandler;
use crate::platform::{clock, simulation};
use crate::raft_group::peer_options;
use crate::shards;
use crate::shards::link::copies::has_directory;
use crate::shards::link::wire::{Destination, Wire};
use crate::shards::link::{Answer, LinkError};
use crate::shards::peers::maps;
use crate::shards::{background, strangers};
use crate::shards::{link, plans};
use crate::shards::{members, peers};

pub(super) const ADD: Command<ServerHandler> = command("add", add)
    .arity(AtLeast(3))
    .flags(ASKS_OTHERS)
    .databases(Databases::None)
    .doc(
        "0.2.0",
        "O(N) in the groups",
        "Makes empty groups shards of this deployment, and starts a rebalance.",
        &[
            Argument::string("address").multiple(),
            Argument::word("norebalance", "NOREBALANCE").optional(),
        ],
    );

/// In this many poll periods another shard learns of a new one, logs it, and polls it.
const SPREAD_POLLS: u32 = 3;

/// One node of a group, as the operator has named it.
struct Target {
    /// `host:port`.
    address: String,
    /// The peer address, if it was given too.
    named: Option<String>,
    /// The peer address at this node's distance from the client port.
    usual: Option<String>,
}

/// What a group has turned out to be.
enum Inspected {
    Member(i64),
    Empty {
        peer_address: String,
        record: String,
    },
}

fn add(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let (words, rebalances) = match args.take_rest() {
        [words @ .., last] if last.eq_ignore_ascii_case(b"norebalance") => (words, false),
        words => (words, true),
    };
    let offset = peer_options::peer_port_offset(&core.config, core.group.raft().id());
    let targets = words.iter().map(|word| Target::parse(word, offset));
    let targets = targets.collect::<Result<Vec<_>, _>>()?;
    if targets.is_empty() {
        return Err(CommandError::Syntax);
    }
    let deployment = prepared_map(core)?.deployment;
    // Restored shards keep the slots that they had.
    let rebalances = rebalances && !shards::is_fenced(core);
    background::start(core, session, move |shared| async move {
        let ids = add_all(&shared, deployment, &targets).await?;
        await_polls(&shared, &ids).await;
        if rebalances {
            plans::rebalance_after_add(&mut shared.borrow_mut());
        }
        Ok(Answer::Array(
            ids.into_iter().map(Answer::Integer).collect(),
        ))
    });
    Ok(())
}

/// The map with which this shard can take others in.
fn prepared_map(core: &mut Core) -> Result<SlotMap, ClusterError> {
    if core.config.cluster.is_empty() {
        return Err(ClusterError::NoPeerPort);
    }
    check_may_log(core)?;
    let keyspace = core.group.keyspace();
    keyspace.observe_all();
    join::check_no_indexes(keyspace)?;
    let logged = keyspace.slots.clone();
    let mut map = logged.unwrap_or_else(|| shards::first_map(&core.group));
    if map.mode == SlotMode::Open && keyspace.keys_count() > 0 {
        return Err(match shards::is_on(core) {
            true => ClusterError::AddNeeds("SHARD MODE STRICT"),
            false => ClusterError::AddNeeds("SHARD INIT and SHARD MODE STRICT"),
        });
    } else if shards::is_retired(&map) {
        return Err(ClusterError::Retired);
    } else if strangers::mistaken_for(core).is_some() {
        return Err(ClusterError::Fenced);
    }
    map.mode = SlotMode::Strict;
    if map.shards.get(map.shard).is_none() {
        let record = maps::own_record(core, ShardState::Active);
        map.shards.put(map.shard, record);
    }
    Ok(map)
}

async fn add_all(
    shared: &Shared,
    deployment: u128,
    targets: &[Target],
) -> Result<Vec<i64>, String> {
    let failure = |target: &Target, reason: String| {
        let reason = reason.trim_prefix("ERR ");
        format!("ERR cannot add {}: {reason}", target.address)
    };
    let mut groups = Vec::new();
    for target in targets {
        let inspected = inspect(shared, deployment, target).await;
        groups.push(inspected.map_err(|reason| failure(target, reason))?);
    }
    let mut ids = Vec::new();
    for (target, group) in targets.iter().zip(groups) {
        ids.push(match group {
            Inspected::Member(id) => id,
            Inspected::Empty {
                peer_address,
                record,
            } => admit(shared, &peer_address, &record)
                .await
                .map_err(|error| failure(target, error.to_string()))?,
        });
    }
    Ok(ids)
}

/// Waits until the nodes can redirect clients to these shards. Until its first poll, a node knows
/// only their addresses in `cluster`, which clients may be unable to use.
async fn await_polls(shared: &Shared, ids: &[i64]) {
    let limit = shared.borrow().config.sharding.link_timeout;
    let is_known =
        |core: &Core, id: &i64| u32::try_from(*id).is_ok_and(|id| peers::has_answered(core, id));
    let began = clock::now();
    while clock::elapsed(began) < limit && !ids.iter().all(|id| is_known(&shared.borrow(), id)) {
        tokio::time::sleep(peers::POLL_PERIOD).await;
    }
    tokio::time::sleep((peers::POLL_PERIOD * SPREAD_POLLS).min(limit)).await;
}

async fn inspect(shared: &Shared, deployment: u128, target: &Target) -> Result<Inspected, String> {
    let (peer_address, presence) = target.find_peer_port(shared).await?;
    let deployment = deployment.to_string();
    let words: [&[u8]; 2] = [b"INSPECT", deployment.as_bytes()];
    let answer = ask_group(shared, &peer_address, &words).await;
    let answer = answer.map_err(|error| error.to_string())?;
    if let Some(id) = answer.integer() {
        if let Ok(shard) = u32::try_from(id) {
            record_move(shared, shard, &peer_address, &presence).await?;
        }
        return Ok(Inspected::Member(id));
    } else if shards::is_fenced(&shared.borrow()) {
        return Err(NOT_RESTORED.to_owned());
    }
    check_no_original(&shared.borrow())?;
    let (record, level) = record_and_level(&answer).ok_or(MALFORMED)?;
    let ShardRecord { group, nodes, .. } = ShardRecord::parse(&record).ok_or(MALFORMED)?;
    if group == shards::group_id(&shared.borrow().group) {
        return Err("it is a node of this group".to_owned());
    }
    // The group gets this shard's users and libraries, which may need this shard's level.
    let needed = shared.borrow().group.keyspace().format_level();
    if level < needed {
        return Err(format!(
            "it is at format level {level}, and this shard is at {needed}; upgrade its nodes, then run RAFT UPGRADE there"
        ));
    }
    check_passwords(shared, &nodes).await?;
    Ok(Inspected::Empty {
        peer_address,
        record,
    })
}

/// Exchanges maps with a shard whose list names none of its known addresses, unless it runs there too.
async fn record_move(
    shared: &Shared,
    shard: u32,
    address: &str,
    peer: &Presence,
) -> Result<(), String> {
    let failed = |error: LinkError| error.to_string();
    let known = members::addresses(&shared.borrow(), shard);
    let check = shared.borrow().group.raft().peer_check();
    let Some(check) = check.filter(|_| !peer.lists_any(&known)) else {
        return Ok(());
    };
    let map = maps::committed_map(shared).await.map_err(failed)?;
    if shard == map.shard {
        return (peer.cluster.map(|it| it.id) == check.presence().cluster.map(|it| it.id))
            .ok_or_else(|| format!("it has the data of shard {shard}, like this group"));
    }
    check.admit_move(peer, &known).await?;
    check_is_gone(shared, &map, shard, peer).await?;
    let text = map.common_part(map.shard).to_string();
    let answer = link::call_group(shared, address, &[b"EXCHANGE", text.as_bytes()]).await;
    let answer = answer.map_err(failed)?;
    if let Some(theirs) = answer.bytes().and_then(SlotMap::parse) {
        check_is_gone(shared, &theirs, map.shard, &check.presence()).await?;
    }
    maps::merge_answer(shared, &answer).map_err(failed)?;
    match peer.lists_any(&members::addresses(&shared.borrow(), shard)) {
        true => Ok(()),
        false => Err(format!(
            "it is shard {shard}, and has not logged its new addresses yet; repeat this command"
        )),
    }
}

/// Keeps a second restore of a shard, on `node`, from replacing the group that `map` knows as that shard.
async fn check_is_gone(
    shared: &Shared,
    map: &SlotMap,
    shard: u32,
    node: &Presence,
) -> Result<(), String> {
    let deployment = map.deployment;
    let record = map.shards.get(shard).filter(|it| !has_directory(it, node));
    let nodes = record.into_iter().flat_map(|it| &it.nodes);
    let addresses = Vec::from_iter(nodes.map(|it| it.peer_address.clone()));
    for address in addresses.iter().filter(|_| !node.lists_any(&addresses)) {
        if link::belongs_to(shared, address, Destination { deployment, shard }).await {
            return Err(format!("shard {shard} still has a node at {address}"));
        }
    }
    Ok(())
}

/// A new shard is not marked as a copy, so it would connect to the old addresses in a copy's map.
fn check_no_original(core: &Core) -> Result<(), String> {
    let is_copy = (core.group.raft().peer_check()).is_some_and(|it| it.presence().is_copy);
    let mut others = (core.group.keyspace().slots.iter()).flat_map(shards::other_shards);
    match others.find(|shard| is_copy && !peers::has_answered(core, *shard)) {
        Some(shard) => Err(format!(
            "this shard is a copy, and its map has the original's addresses of shard {shard}"
        )),
        None => Ok(()),
    }
}

/// Refuses nodes that would serve this shard's keys without a password.
async fn check_passwords(shared: &Shared, nodes: &[ShardNode]) -> Result<(), String> {
    let relies_on_option = {
        let core = shared.borrow();
        let user = core.clients.users().default_user();
        // The group gets a default user that is in the log, but no option.
        !user.is_passwordless()
            && !shared_password::is_logged_as(&core.group.keyspace().users, &user.permissions())
    };
    for node in nodes {
        if relies_on_option && link::lacks_password(shared, &node.peer_address).await {
            return Err(format!(
                "its node {} would serve the keys without a password; give all its nodes this shard's `requirepass`",
                node.id
            ));
        }
    }
    Ok(())
}

/// Sends a request to a group that is being added, and frees its id if it belongs elsewhere. A
/// reserved id keeps this group from joining another, so two that add each other would both be stuck.
async fn ask_group(shared: &Shared, address: &str, words: &[&[u8]]) -> Result<Answer, LinkError> {
    let answer = link::call_group(shared, address, words).await;
    let elsewhere = ClusterError::OtherDeployment.to_string();
    if matches!(&answer, Err(LinkError::Refused(text)) if text.starts_with(&elsewhere)) {
        release(&mut shared.borrow_mut(), words, address);
    }
    answer
}

/// Retires the id that a refused request was about. No slot can have moved to it, because no other
/// shard is live, and this one has not seen it join.
fn release(core: &mut Core, request: &[&[u8]], address: &str) {
    let map = core.group.keyspace().slots.clone();
    let Some(mut map) = map.filter(|_| shards::may_log(core)) else {
        return;
    };
    let offered = match request {
        [b"JOIN", map, ..] => SlotMap::parse(map).map(|map| map.shard),
        _ => None,
    };
    let is_meant = |(id, record): &(u32, &ShardRecord)| {
        offered == Some(*id) || record.nodes.iter().any(|it| it.peer_address == address)
    };
    let reserved = join::first_reservations(&map).find(is_meant);
    if let Some((id, _)) = reserved {
        map.shards.set_state(id, ShardState::Retired);
        shards::log_and_propagate(core, map);
    }
}

/// Parses the answer of an empty group.
fn record_and_level(answer: &Answer) -> Option<(String, FormatLevel)> {
    let [record, level] = answer.items()? else {
        return None;
    };
    let level = u32::try_from(level.integer()?).ok()?;
    Some((record.text()?.to_owned(), FormatLevel(level)))
}

const MALFORMED: &str = "its reply is malformed";
const NOT_RESTORED: &str =
    "it is empty, and this shard was recovered and takes no new one until all others have answered";

/// Steps 2 to 4. Returns the group's id.
async fn admit(shared: &Shared, peer_address: &str, record: &str) -> Result<i64, LinkError> {
    let refused = |error: ClusterError| LinkError::Refused(error.to_string());
    prepare(&mut shared.borrow_mut()).map_err(refused)?;
    let registrar = join::registrar(&maps::committed_map(shared).await?).map_err(refused)?;
    let enrolled = link::call(shared, registrar, &[b"ENROLL", record.as_bytes()]).await?;
    let Some([Answer::Integer(id), map]) = enrolled.items() else {
        return Err(LinkError::Unknown(MALFORMED.to_owned()));
    };
    let shard = u32::try_from(*id).map_err(|_| LinkError::Unknown(MALFORMED.to_owned()))?;
    maps::merge_answer(shared, map)?;

    let definitions = join::definitions(shared.borrow().group.keyspace());
    let map = maps::committed_map(shared).await?;
    // A shard that is added after a recovery was not left out of it.
    let map = map
        .common_part(shard)
        .with_recovery(map.recovery())
        .to_string();
    let mut arguments: Vec<&[u8]> = vec![b"JOIN", map.as_bytes()];
    arguments.extend(definitions.iter().map(Vec::as_slice));
    let joined = ask_group(shared, peer_address, &arguments).await?;
    if shards::is_retired(&maps::merge_answer(shared, &joined)?) {
        return Err(refused(ClusterError::ShardsChanged));
    }
    Ok(*id)
}

fn prepare(core: &mut Core) -> Result<(), ClusterError> {
    if !shards::may_log(core) {
        return Err(ClusterError::NotWritable("this node cannot write now"));
    } else if shards::is_fenced(core) {
        return Err(ClusterError::Fenced);
    }
    let map = prepared_map(core)?;
    shards::log_and_propagate(core, map);
    shards::strict::refuse_blocked(core);
    core.clients.wake_pending();
    Ok(())
}

impl Target {
    /// Parses `host:port[:peer-port]`.
    fn parse(word: &[u8], offset: i32) -> Result<Self, ClusterError> {
        let text = String::from_utf8_lossy(word);
        let with = |offset| parse_listed(&format!("1={text}"), offset).ok();
        let listed = with(0).ok_or_else(|| ClusterError::Address(text.as_ref().into()))?;
        let address = listed.client_address.split('/').next().unwrap_or_default();
        let is_named = with(1).is_some_and(|other| other == listed);
        Ok(Self {
            address: address.to_owned(),
            usual: with(offset).map(|listed| listed.peer_address),
            named: is_named.then_some(listed.peer_address),
        })
    }

    /// The peer address of the node. A client port is asked for it. One that does not tell, because
    /// it needs a password or TLS, is assumed to have the usual one.
    async fn find_peer_port(&self, shared: &Shared) -> Result<(String, Presence), String> {
        let limit = shared.borrow().config.sharding.link_timeout;
        let candidates = match &self.named {
            Some(named) => vec![named.clone()],
            None => match read_info(&self.address, limit).await {
                Some(info) => vec![self.peer_address_in(&info)?],
                None => [self.address.clone()]
                    .into_iter()
                    .chain(self.usual.clone())
                    .collect(),
            },
        };
        let mut failures = Vec::new();
        for address in candidates {
            match link::knock(shared, &address).await {
                Ok(presence) => return Ok((address, presence)),
                Err(error) => failures.push(format!("{address}: {error}")),
            }
        }
        Err(format!("no peer port answers ({})", failures.join("; ")))
    }

    fn peer_address_in(&self, info: &str) -> Result<String, &'static str> {
        let port = info
            .lines()
            .find_map(|it| it.strip_prefix("raft_peer_port:"));
        let port = port.ok_or("it has no peer port; start this release there with `cluster`")?;
        let host = self.address.rsplit_once(':').map_or("", |(host, _)| host);
        Ok(format!("{host}:{port}"))
    }
}

/// The reply to INFO, if `address` is a client port that gives one.
async fn read_info(address: &str, limit: Duration) -> Option<String> {
    if simulation::is_running() {
        return None;
    }
    let connecting = tokio::time::timeout(limit, tokio::net::TcpStream::connect(address));
    let mut wire = Wire {
        stream: Stream::Tcp(connecting.await.ok()?.ok()?),
        input: BytesMut::new(),
        silence_max: limit,
    };
    let request = b"*3\r\n$4\r\nINFO\r\n$11\r\nreplication\r\n$4\r\nraft\r\n";
    wire.send(request).await.ok()?;
    Some(wire.receive().await.ok()?.text()?.to_owned())
}
