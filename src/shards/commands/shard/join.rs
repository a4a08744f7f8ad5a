//! The requests by which a group joins a deployment; `add` sends them. Each may be repeated.
//!
//! Ids come from one shard, the *registrar*: the lowest that has not retired. Maps spread as a
//! whole, so a shard that knows of the registrar's retirement also knows every id that it gave out.

use std::cmp::Ordering;

use holdfast_engine::changes::{self, Rules};
use holdfast_engine::error::ClusterError;
use holdfast_engine::search::SearchError;
use holdfast_engine::slots::members::{ShardRecord, ShardState};
use holdfast_engine::slots::{LAST_SLOT, SlotMap};
use holdfast_engine::state::{Entries, Field, Kind, Route};
use holdfast_engine::users::split_field;
use holdfast_engine::{Args, CommandError, Keyspace};
use tracing::info;

use super::check_may_log;
use super::peer::reply_with_map;
use crate::client::acl::shared_password;
use crate::client::session::Session;
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::effects::internal;
use crate::node::settings::foreign_state;
use crate::shards;
use crate::shards::moves::clients;
use crate::shards::peers::maps;

/// What JOIN calls these kinds of state. Any other kind goes by the name of its field.
const KIND_WORDS: [(Kind, &[u8]); 4] = [
    (Kind::Users, b"user"),
    (Kind::Libraries, b"library"),
    (Kind::Scripts, b"script"),
    (Kind::ChangeRules, b"changes"),
];

/// `INSPECT deployment`: replies with this group's id if it is a shard of that
/// deployment. If it could join, replies with its record and its format level.
pub(super) fn inspect(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let deployment = args.next()?;
    let is_member = |map: &&SlotMap| {
        map.deployment.to_string().as_bytes() == deployment
            && map.shards.live().any(|(id, _)| id == map.shard)
    };
    if let Some(map) = core.group.keyspace().slots.as_ref().filter(is_member) {
        session.out.reply.integer(map.shard.into());
        return Ok(());
    }
    check_may_join(core)?;
    let record = maps::own_record(core, ShardState::Joining).to_string();
    let reply = &mut session.out.reply;
    reply.array(2);
    reply.bulk(record.as_bytes());
    reply.integer(core.group.keyspace().format_level().0.into());
    Ok(())
}

fn check_may_join(core: &mut Core) -> Result<(), ClusterError> {
    check_may_log(core)?;
    let keyspace = core.group.keyspace();
    let is_bound = |map: &SlotMap| !shards::is_retired(map) && !shards::is_alone(map);
    if let Some(map) = keyspace.slots.as_ref().filter(|map| is_bound(map)) {
        let error = ClusterError::OtherDeployment;
        let Some((id, _)) = first_reservations(map).next() else {
            return Err(error);
        };
        let text = format!(
            "{error}: it has begun a SHARD ADD of its own. Repeat only one of the two, or end that one with SHARD FORGET {id} DATALOSS there"
        );
        return Err(ClusterError::Refused(text.into()));
    }
    check_no_indexes(keyspace)?;
    match keyspace.keys_count() {
        0 => Ok(()),
        count => Err(ClusterError::GroupNotEmpty(count)),
    }
}

/// A search would miss the keys of other shards. FT.CREATE checks the reverse.
pub(super) fn check_no_indexes(keyspace: &Keyspace) -> Result<(), SearchError> {
    match keyspace.has_indexes() {
        true => Err(SearchError::Sharded),
        false => Ok(()),
    }
}

/// The groups that are joining, if none has joined yet.
pub(super) fn first_reservations(map: &SlotMap) -> impl Iterator<Item = (u32, &ShardRecord)> {
    let is_first = shards::other_shards(map).next().is_none();
    let records = map.shards.iter();
    records.filter(move |(_, record)| is_first && record.state == ShardState::Joining)
}

/// The shard that gives out ids.
pub(super) fn registrar(map: &SlotMap) -> Result<u32, ClusterError> {
    let mut records = map.shards.iter();
    match records.find(|(_, record)| record.state != ShardState::Retired) {
        Some((id, record)) if record.state == ShardState::Joining => {
            Err(ClusterError::StillJoining(id))
        }
        Some((id, _)) => Ok(id),
        None => Err(ClusterError::Retired),
    }
}

/// `ENROLL record`: reserves an id for a group unless it has one. Replies with the id and the map.
pub(super) fn enroll(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let text = std::str::from_utf8(args.next()?).ok();
    let record = text.and_then(ShardRecord::parse);
    let record = record.ok_or(CommandError::Syntax)?;
    check_may_log(core)?;
    check_no_indexes(core.group.keyspace())?;
    let map = core.group.keyspace().slots.clone();
    let mut map = map.ok_or(ClusterError::NoShard)?;
    if shards::is_fenced(core) {
        return Err(ClusterError::Fenced.into());
    } else if registrar(&map)? != map.shard {
        return Err(ClusterError::ShardsChanged.into());
    }
    let is_same = |(_, known): &(u32, &ShardRecord)| {
        known.group == record.group && known.state != ShardState::Retired
    };
    let known = map.shards.iter().find(is_same).map(|(id, _)| id);
    let highest = map.shards.iter().map(|(id, _)| id).max();
    let id = known.unwrap_or(highest.unwrap_or(map.shard) + 1);
    if known.is_none() {
        map.shards.put(id, record);
        shards::log(&mut core.group, map);
    }
    session.out.reply.array(2);
    session.out.reply.integer(id.into());
    reply_with_map(core, session)
}

/// `JOIN map [kind name text ...]`: makes this group the shard that the map is for, with the state
/// of [`definitions`]. Replies with its map.
pub(super) fn join(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let mut map = SlotMap::parse(args.next()?).ok_or(CommandError::Syntax)?;
    let (definitions, []) = args.take_rest().as_chunks::<3>() else {
        return Err(CommandError::Syntax);
    };
    let current = core.group.keyspace().slots.as_ref();
    let current = current.filter(|current| current.deployment == map.deployment);
    match current.map(|current| current.shard.cmp(&map.shard)) {
        Some(Ordering::Equal) => return reply_with_map(core, session),
        // A late request must not bring a retired id back.
        Some(Ordering::Greater) => return Err(ClusterError::ShardsChanged.into()),
        Some(Ordering::Less) | None => check_may_join(core)?,
    }
    let mut record = maps::own_record(core, ShardState::Active);
    let reserved = map.shards.get(map.shard);
    let is_ours = |it: &&ShardRecord| it.group == record.group && it.state == ShardState::Joining;
    let reserved = reserved
        .filter(is_ours)
        .ok_or(ClusterError::ShardsChanged)?;
    record.version = reserved.version + 1;
    map.shards.put(map.shard, record);
    let fields: Option<Vec<_>> = definitions.iter().map(parse_definition).collect();
    let entries = Entries::in_fields(&fields.ok_or(CommandError::Syntax)?);
    remove_definitions(core)?;
    info!(shard = map.shard, "this group joins a deployment");
    shards::log(&mut core.group, map);
    // After the map, so that the rules get no streams before the shard has slots.
    entries
        .iter()
        .try_for_each(|it| foreign_state::record(core, it))?;
    users::refresh_users(core, None);
    core.features.shards.is_fenced = false;
    clients::on_give(core, 0..=LAST_SLOT);
    clients::on_done(core);
    reply_with_map(core, session)
}

/// The state that a new shard gets, as the arguments of JOIN.
pub(super) fn definitions(keyspace: &Keyspace) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for kind in Kind::all().filter(|kind| kind.takes(Route::ShardAdd)) {
        let known = KIND_WORDS.iter().find(|(known, _)| *known == kind);
        let word = known.map_or(kind.field().as_bytes(), |(_, word)| *word);
        for field in kind.fields(keyspace) {
            let user = split_field(field.value()).filter(|_| kind == Kind::Users);
            let (name, text) = user.unwrap_or((b"", field.value()));
            all.extend([word, name, text].map(<[u8]>::to_vec));
        }
    }
    all
}

fn parse_definition(&[word, name, text]: &[&[u8]; 3]) -> Option<Field> {
    let known = KIND_WORDS.iter().find(|(_, known)| *known == word);
    match known.map(|(kind, _)| *kind).or(Kind::of_field(word))? {
        Kind::Users => Field::parse(Kind::Users, &[name, text].join(&b' ')),
        kind => Field::parse(kind, text),
    }
}

/// Removes what must be the same on all shards.
fn remove_definitions(core: &mut Core) -> Result<(), CommandError> {
    let users = core.group.keyspace().users.iter();
    let users = users.filter(|(name, rules)| !shared_password::is_shared(name, rules));
    let former: Vec<Box<[u8]>> = users.map(|(name, _)| name.into()).collect();
    for name in former {
        users::record_removal(core, &name)?;
    }
    internal::record(&mut core.group, &[b"FUNCTION", b"FLUSH"])?;
    changes::replace(&mut core.group.engine(), &Rules::default());
    Ok(())
}
