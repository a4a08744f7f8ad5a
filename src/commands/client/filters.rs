//! Parses the filters that CLIENT LIST and CLIENT KILL share.

use std::collections::BTreeMap;

use holdfast_engine::command::Argument;
use holdfast_engine::error::AdminError;
use holdfast_engine::{Args, CommandError, number};

use crate::client::filter::{ClientFilter, ClientType, Property};
use crate::client::forwarding::survey::Action;
use crate::node::core::Core;

const TYPES: &[Argument] = &[
    Argument::word("normal", "NORMAL"),
    Argument::word("master", "MASTER"),
    Argument::word("primary", "PRIMARY"),
    Argument::word("slave", "SLAVE"),
    Argument::word("replica", "REPLICA"),
    Argument::word("pubsub", "PUBSUB"),
];

const YES_NO: &[Argument] = &[Argument::word("yes", "YES"), Argument::word("no", "NO")];

/// The filters, for COMMAND DOCS.
pub(super) const ARGUMENTS: &[Argument] = &[
    Argument::integer("client-id")
        .token("ID")
        .optional()
        .multiple(),
    Argument::one_of("client-type", TYPES)
        .token("TYPE")
        .optional(),
    Argument::string("username").token("USER").optional(),
    Argument::string("addr").token("ADDR").optional(),
    Argument::string("laddr").token("LADDR").optional(),
    Argument::string("ip").token("IP").optional(),
    Argument::string("name").token("NAME").optional(),
    Argument::string("lib-name").token("LIB-NAME").optional(),
    Argument::string("lib-ver").token("LIB-VER").optional(),
    Argument::integer("db").token("DB").optional(),
    Argument::string("flags").token("FLAGS").optional(),
    Argument::string("capa").token("CAPA").optional(),
    Argument::integer("maxage").token("MAXAGE").optional(),
    Argument::integer("idle").token("IDLE").optional(),
    Argument::one_of("skipme", YES_NO)
        .token("SKIPME")
        .optional(),
    Argument::string("node").token("NODE").optional(),
    Argument::integer("not-client-id")
        .token("NOT-ID")
        .optional()
        .multiple(),
    Argument::one_of("not-client-type", TYPES)
        .token("NOT-TYPE")
        .optional(),
    Argument::string("not-username")
        .token("NOT-USER")
        .optional(),
    Argument::string("not-addr").token("NOT-ADDR").optional(),
    Argument::string("not-laddr").token("NOT-LADDR").optional(),
    Argument::string("not-ip").token("NOT-IP").optional(),
    Argument::string("not-name").token("NOT-NAME").optional(),
    Argument::string("not-lib-name")
        .token("NOT-LIB-NAME")
        .optional(),
    Argument::string("not-lib-ver")
        .token("NOT-LIB-VER")
        .optional(),
    Argument::integer("not-db").token("NOT-DB").optional(),
    Argument::string("not-flags").token("NOT-FLAGS").optional(),
    Argument::string("not-capa").token("NOT-CAPA").optional(),
];

/// The letters of `flags=` in Valkey. Some never appear here.
const FLAG_LETTERS: &[u8] = b"OSMPxbtRBdcuAUreTIiEN";
const CAPABILITY_LETTERS: &[u8] = b"r";

/// The arguments of CLIENT LIST, or of the new form of CLIENT KILL.
#[derive(Debug)]
pub(super) struct Filters {
    pub(super) filter: ClientFilter,
    /// Whether NODE was given.
    pub(super) names_node: bool,
    pub(super) includes_caller: bool,
}

/// Whether a filter selects connections, or has the prefix `NOT-`.
#[derive(Clone, Copy, Debug)]
enum Sense {
    Wanted,
    Excluded,
}

impl Sense {
    /// Chooses the name under which an error mentions the filter.
    const fn pick(self, wanted: &'static str, excluded: &'static str) -> &'static str {
        match self {
            Self::Wanted => wanted,
            Self::Excluded => excluded,
        }
    }
}

impl Filters {
    /// Reads all remaining arguments.
    pub(super) fn read(
        core: &Core,
        action: Action,
        args: &mut Args<'_>,
    ) -> Result<Self, CommandError> {
        let mut filters = Self {
            filter: ClientFilter::default(),
            names_node: false,
            includes_caller: action == Action::List,
        };
        // A repeated filter replaces the earlier one, apart from ID and NOT-ID.
        let mut excluded_by_name = BTreeMap::new();
        while !args.is_done() {
            if args.remaining() < 2 {
                return Err(CommandError::Syntax);
            }
            let name = args.next()?.to_ascii_lowercase();
            let filter = &mut filters.filter;
            match name.as_slice() {
                b"id" => filter
                    .ids
                    .get_or_insert_default()
                    .extend(read_ids(action, args)?),
                b"not-id" if args.peek().and_then(number::parse_i64).is_none() => {
                    return Err(CommandError::Syntax);
                }
                b"not-id" => filter.excluded.push(ClientFilter {
                    ids: Some(read_ids(Action::Kill, args)?),
                    ..ClientFilter::default()
                }),
                b"maxage" => filter.age_seconds_min = Some(read_age(args.next()?)?),
                b"idle" => filter.require(Property::IdleSecondsMin(read_idle(args.next()?)?)),
                b"node" => {
                    (filter.node, filters.names_node) = (read_node(core, args.next()?)?, true);
                }
                b"skipme" if args.accept("YES") => filters.includes_caller = false,
                b"skipme" if args.accept("NO") => filters.includes_caller = true,
                [b'n', b'o', b't', b'-', name @ ..] => {
                    let mut excluded = ClientFilter::default();
                    add(core, &mut excluded, Sense::Excluded, name, args.next()?)?;
                    excluded_by_name.insert(name.to_vec(), excluded);
                }
                name => add(core, filter, Sense::Wanted, name, args.next()?)?,
            }
        }
        filters
            .filter
            .excluded
            .extend(excluded_by_name.into_values());
        Ok(filters)
    }
}

/// Adds a filter that has one value and a `NOT-` form.
fn add(
    core: &Core,
    filter: &mut ClientFilter,
    sense: Sense,
    name: &[u8],
    value: &[u8],
) -> Result<(), CommandError> {
    match name {
        b"type" => filter.kind = Some(read_type(value)?),
        b"addr" => filter.address = Some(value.to_vec()),
        b"laddr" => filter.local_address = Some(value.to_vec()),
        b"user" if core.clients.users().named(value).is_none() => {
            let name = String::from_utf8_lossy(value);
            return Err(CommandError::NoSuchUser(name.into()));
        }
        b"user" => filter.user = Some(value.to_vec()),
        b"ip" => filter.require(Property::Ip(value.to_vec())),
        b"name" => filter.require(Property::Name(value.to_vec())),
        b"lib-name" => filter.require(Property::LibraryName(value.to_vec())),
        b"lib-ver" => filter.require(Property::LibraryVersion(value.to_vec())),
        b"db" => filter.require(Property::Database(read_database(core, sense, value)?)),
        b"flags" => {
            let names = ("flags", sense.pick("provided", "NOT-FLAGS"));
            filter.require(Property::Flags(read_letters(names, FLAG_LETTERS, value)?));
        }
        b"capa" => {
            let names = ("capa", sense.pick("provided", "NOT-CAPA"));
            let letters = read_letters(names, CAPABILITY_LETTERS, value)?;
            filter.require(Property::Capabilities(letters));
        }
        _ => return Err(CommandError::Syntax),
    }
    Ok(())
}

/// Reads one id or more, up to the next filter. The errors are those of Redis, where each command
/// has its own. NOT-ID has those of CLIENT KILL.
fn read_ids(action: Action, args: &mut Args<'_>) -> Result<Vec<u64>, CommandError> {
    let mut ids = Vec::new();
    while let Some(word) = args.peek() {
        let number = number::parse_i64(word);
        let is_filter = number.is_none() && (action == Action::Kill || args.remaining() > 1);
        if is_filter && !ids.is_empty() {
            break;
        }
        let id = number.and_then(|id| u64::try_from(id).ok());
        ids.push(match action {
            Action::List => id.ok_or(CommandError::InvalidClientId)?,
            Action::Kill => id
                .filter(|&id| id > 0)
                .ok_or(CommandError::ClientIdNotPositive)?,
        });
        args.next()?;
    }
    Ok(ids)
}

fn read_age(value: &[u8]) -> Result<u64, CommandError> {
    let age = number::parse_i64(value).ok_or(CommandError::AgeNotAnInteger)?;
    let age = u64::try_from(age).ok().filter(|&age| age > 0);
    age.ok_or(CommandError::AgeNotPositive)
}

fn read_idle(value: &[u8]) -> Result<u64, AdminError> {
    let idle = number::parse_i64(value).ok_or(AdminError::FilterNotAnInteger("idle"))?;
    let idle = u64::try_from(idle).ok().filter(|&idle| idle > 0);
    idle.ok_or(AdminError::IdleNotPositive)
}

fn read_database(core: &Core, sense: Sense, value: &[u8]) -> Result<u32, AdminError> {
    let filter = sense.pick("DB", "NOT-DB");
    let index = number::parse_i64(value).ok_or(AdminError::FilterNotAnInteger(filter))?;
    let last = core.group.keyspace().databases_count().saturating_sub(1);
    let index = u32::try_from(index).ok().filter(|&index| index <= last);
    index.ok_or(AdminError::FilterDatabase { filter, last })
}

fn read_letters(
    (what, filter): (&'static str, &'static str),
    known: &[u8],
    value: &[u8],
) -> Result<String, AdminError> {
    let letters = String::from_utf8_lossy(value).into_owned();
    if value.iter().all(|letter| known.contains(letter)) {
        return Ok(letters);
    }
    Err(AdminError::FilterLetters {
        what,
        filter,
        letters: letters.into(),
    })
}

/// Parses the value of TYPE.
fn read_type(name: &[u8]) -> Result<ClientType, CommandError> {
    match name.to_ascii_lowercase().as_slice() {
        b"normal" => Ok(ClientType::Normal),
        b"pubsub" => Ok(ClientType::PubSub),
        b"slave" | b"replica" => Ok(ClientType::Replica),
        b"master" | b"primary" => Ok(ClientType::Master),
        _ => Err(CommandError::UnknownClientType(
            String::from_utf8_lossy(name).into(),
        )),
    }
}

/// Parses the value of NODE: a node id, `LOCAL` or `ALL`. Returns `None` for all nodes.
fn read_node(core: &Core, value: &[u8]) -> Result<Option<u64>, CommandError> {
    match value.to_ascii_lowercase().as_slice() {
        b"all" => Ok(None),
        b"local" => Ok(Some(core.group.raft().id())),
        _ => {
            let id = number::parse_i64(value).and_then(|id| u64::try_from(id).ok());
            id.map(Some).ok_or(CommandError::Syntax)
        }
    }
}
