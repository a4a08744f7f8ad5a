//! The declaration of each kind of state. See "Adding a kind of state" in `docs/internals/extending.md`.

use std::str::FromStr;
use std::sync::Arc;

use super::Route::{
    Export, Import, ImportOverData, Recovery, Replica, ShardAdd, ShardImport, ShardImportOverData,
};
use super::{Declaration, Entry, Portable, Route, Update};
use crate::changes::{Rule, Rules};
use crate::clock::{self, ClockRecord, ClockRecords};
use crate::copies::CopyState;
use crate::imports::{self, Stage};
use crate::keyspace::Keyspace;
use crate::purge::Purge;
use crate::repairs::Repair;
use crate::scripts::{Header, ScriptSha};
use crate::search::{self, Build, Definition};
use crate::settings::{self, PRIMARY_LOGIN, SettingStore};
use crate::slots::{self, SlotMap};
use crate::source::{self, Source};
use crate::{changes, control, users};

/// A kind of replicated state other than keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// How the log's time relates to the wall clock. The doctor expects it first in a snapshot.
    ClockRecords,
    /// Loaded scripts.
    Scripts,
    /// How often SCRIPT FLUSH has run.
    ScriptFlushes,
    /// Function libraries. They have a record of their own in place of an auxiliary field.
    Libraries,
    /// ACL users.
    Users,
    /// The definitions of search indexes.
    Indexes,
    /// The digests of the configured users that were in force, and of the logins that were revoked.
    UserDigests,
    /// The time and the sender of the last purge of the history.
    LastPurge,
    /// The replicated settings.
    Settings,
    /// The leader's own values of replicated options.
    LeaderSettings,
    /// The rules of change streams.
    ChangeRules,
    /// The state of an initial import or of REPLICAOF.
    Source,
    /// The state of cluster mode.
    Slots,
    /// The self-repairs of the group's nodes.
    Repairs,
    /// The search indexes whose first build is unfinished or has failed.
    IndexBuilds,
    /// The stage of an unfinished import into a running group.
    ImportStage,
    /// How far the copy of another server has come.
    CopyState,
    /// What each member's configuration has last said.
    Configurations,
}

/// In the order of [`Kind`].
pub(super) static ALL: &[Declaration] = &[
    CLOCK_RECORDS,
    SCRIPTS,
    SCRIPT_FLUSHES,
    LIBRARIES,
    USERS,
    INDEXES,
    USER_DIGESTS,
    LAST_PURGE,
    SETTINGS,
    LEADER_SETTINGS,
    CHANGE_RULES,
    SOURCE,
    SLOTS,
    REPAIRS,
    INDEX_BUILDS,
    IMPORT_STAGE,
    COPY_STATE,
    CONFIGURATIONS,
];

const CLOCK_RECORDS: Declaration = Declaration {
    kind: Kind::ClockRecords,
    name: "clock records",
    field: clock::FIELD,
    encode: |from| text(Some(&from.clock_records).filter(|it| !it.as_slice().is_empty())),
    decode: |value| update(ClockRecords::parse(value), |to, it| to.clock_records = it),
    effect: Some((control::CLOCK, |arguments| {
        let record = ClockRecord::parse(only(arguments)?);
        update(record, |to, it| to.clock_records.apply(it))
    })),
    portable: None,
};

const SCRIPTS: Declaration = Declaration {
    kind: Kind::Scripts,
    name: "loaded scripts",
    field: "lua",
    encode: |from| values(from.scripts.scripts().map(|(_, body)| Arc::clone(body))),
    decode: |body| update(Some(body), |to, it| _ = to.scripts.put_script(it)),
    effect: None,
    portable: Some(Portable {
        routes: &[
            Recovery,
            Import,
            ImportOverData,
            ShardImport,
            ShardImportOverData,
            ShardAdd,
            Replica,
        ],
        entries: |body| one(Kind::Scripts, ScriptSha::of(body).as_str(), body),
        agree: <[u8]>::eq,
        loss: Some("a loaded script"),
    }),
};

const SCRIPT_FLUSHES: Declaration = Declaration {
    kind: Kind::ScriptFlushes,
    name: "script flushes",
    field: "hf-script-flushes",
    encode: |from| text(Some(from.scripts.flushes_count()).filter(|it| *it != 0)),
    decode: |value| update(number(value), |to, it| to.scripts.set_flushes_count(it)),
    effect: None,
    portable: None,
};

const LIBRARIES: Declaration = Declaration {
    kind: Kind::Libraries,
    name: "function libraries",
    field: "function",
    encode: |from| values(from.scripts.libraries().map(|it| Arc::clone(&it.code))),
    decode: |code| {
        library_name(code)?;
        update(Some(code), |to, it| _ = to.scripts.put_library(it))
    },
    effect: None,
    portable: Some(Portable {
        routes: &[
            Recovery,
            Import,
            ImportOverData,
            ShardImport,
            ShardImportOverData,
            ShardAdd,
            Replica,
            Export,
        ],
        entries: |code| one(Kind::Libraries, library_name(code)?, code),
        agree: <[u8]>::eq,
        loss: Some("a library of functions"),
    }),
};

/// Permission to replace data must not include permission to change who may log in.
const ROUTES_OF_USERS: &[Route] = &[Recovery, Import, ShardImport, ShardAdd];

const USERS: Declaration = Declaration {
    kind: Kind::Users,
    name: "ACL users",
    field: "hf-acl-user",
    encode: |from| values(from.users.iter().map(|(name, it)| [name, it].join(&b' '))),
    decode: |value| {
        update(users::split_field(value), |to, (name, rules)| {
            to.users.set(name, rules);
        })
    },
    effect: None,
    portable: Some(Portable {
        routes: ROUTES_OF_USERS,
        entries: |value| one(Kind::Users, users::split_field(value)?.0, value),
        agree: <[u8]>::eq,
        loss: Some("a user with its rights (ACL): a server without users lets everybody in"),
    }),
};

const INDEXES: Declaration = Declaration {
    kind: Kind::Indexes,
    name: "search indexes",
    field: search::FIELD,
    encode: |from| values(from.index_definitions().map(|it| it.encode().to_vec())),
    decode: |value| update(Definition::decode(value), Keyspace::create_index),
    effect: Some((control::INDEX, |arguments| {
        update(search::Change::parse(arguments), |to, it| it.apply(to))
    })),
    portable: Some(Portable {
        // Several shards refuse an index, and SHARD ADD refuses a group that has one.
        routes: &[
            Recovery,
            Import,
            ImportOverData,
            ShardImport,
            ShardImportOverData,
            Replica,
        ],
        entries: |value| one(Kind::Indexes, Definition::decode(value)?.name(), value),
        agree: |one, other| Definition::decode(one) == Definition::decode(other),
        loss: Some("the definition of a search index"),
    }),
};

const USER_DIGESTS: Declaration = Declaration {
    kind: Kind::UserDigests,
    name: "digests of configured users",
    field: "hf-acl-seeded",
    encode: |from| values(from.users.seeded()),
    decode: |digest| update(Some(digest), |to, it| _ = to.users.note_seeded(it)),
    effect: None,
    portable: Some(Portable {
        // Without them, the next leader would apply its outdated ACL file again.
        routes: ROUTES_OF_USERS,
        entries: |digest| one(Kind::UserDigests, digest, digest),
        agree: <[u8]>::eq,
        loss: Some("the note that a definition of users was taken over"),
    }),
};

const LAST_PURGE: Declaration = Declaration {
    kind: Kind::LastPurge,
    name: "purges of the history",
    field: "hf-purge",
    encode: |from| text(Purge::last_of(from)),
    decode: |value| update(Purge::parse(value), |to, it| it.store(to)),
    effect: Some((control::PURGE, |it| replace(Kind::LastPurge, it))),
    portable: None,
};

const SETTINGS: Declaration = Declaration {
    kind: Kind::Settings,
    name: "replicated settings",
    field: name_of(settings::SETTING_FIELD),
    encode: |from| encode_settings(settings::SETTING_FIELD, from),
    decode: |value| decode_setting(settings::SETTING_FIELD, value),
    effect: Some((control::CONFIG, |arguments| {
        update(settings::Change::parse(arguments), |to, it| {
            let changes_values = !matches!(it, settings::Change::Leader(_));
            to.settings.apply(it);
            if changes_values {
                to.update_thresholds();
            }
        })
    })),
    portable: Some(Portable {
        routes: &[Recovery],
        // Revisions, removed settings and the password for a primary stay in the group.
        entries: |value| {
            let (name, setting) = settings::parse_field(value)?;
            let is_secret = PRIMARY_LOGIN.iter().any(|it| it.as_bytes() == name);
            let value = setting.value.filter(|_| !is_secret)?;
            one(Kind::Settings, name, &[name, b"1", &value].join(&b' '))
        },
        agree: <[u8]>::eq,
        loss: None,
    }),
};

const LEADER_SETTINGS: Declaration = Declaration {
    kind: Kind::LeaderSettings,
    name: "settings of the leader",
    field: name_of(settings::LEADER_FIELD),
    encode: |from| encode_settings(settings::LEADER_FIELD, from),
    decode: |value| decode_setting(settings::LEADER_FIELD, value),
    effect: None,
    portable: None,
};

const CHANGE_RULES: Declaration = Declaration {
    kind: Kind::ChangeRules,
    name: "rules of change streams",
    field: name_of(changes::FIELD),
    encode: |from| values(Some(from.change_rules.encode()).filter(|it| !it.is_empty())),
    decode: |value| update(Rules::decode(value), |to, it| to.change_rules.extend(&it)),
    effect: Some((control::CHANGES, |arguments| {
        update(Rules::decode(only(arguments)?), |to, it| {
            to.change_rules = it;
        })
    })),
    portable: Some(Portable {
        // A replica gets the entries that its primary has made.
        routes: &[Recovery, ShardImport, ShardImportOverData, ShardAdd],
        entries: |value| Some(Rules::decode(value)?.iter().map(entry_of_rule).collect()),
        // Each shard has a stream of its own.
        agree: |one, other| {
            let unplaced = |value| Rules::decode(value).map(|rules| rules.unplaced());
            unplaced(one) == unplaced(other)
        },
        loss: Some("the rules of change streams"),
    }),
};

const SOURCE: Declaration = Declaration {
    kind: Kind::Source,
    name: "sources of data",
    field: name_of(source::FIELD),
    encode: |from| text(from.source.as_ref()),
    decode: |value| update(Source::parse(value), |to, it| to.source = Some(it)),
    effect: Some((control::SOURCE, |it| replace(Kind::Source, it))),
    portable: None,
};

const SLOTS: Declaration = Declaration {
    kind: Kind::Slots,
    name: "slots",
    field: name_of(slots::FIELD),
    encode: |from| text(from.slots.as_ref()),
    decode: |value| update(SlotMap::parse(value), |to, it| to.slots = Some(it)),
    effect: Some((control::SLOTS, |it| replace(Kind::Slots, it))),
    // Only a group that takes the place of a lost shard adopts them, by rules of its own.
    portable: None,
};

const REPAIRS: Declaration = Declaration {
    kind: Kind::Repairs,
    name: "self-repairs",
    field: "hf-repair",
    encode: |from| values(from.repairs.values().map(|it| it.to_string().into_bytes())),
    decode: |value| update(Repair::parse(value), |to, it| it.store(to)),
    effect: Some((control::REPAIR, |it| replace(Kind::Repairs, it))),
    portable: None,
};

const INDEX_BUILDS: Declaration = Declaration {
    kind: Kind::IndexBuilds,
    name: "builds of search indexes",
    field: search::build::FIELD,
    encode: |from| {
        let all = from.indexes();
        values(all.filter_map(|it| it.build.encode(it.definition.name())))
    },
    decode: |value| {
        update(Build::decode(value), |to, it| {
            to.set_index_build(it.0, it.1);
        })
    },
    effect: Some((control::BUILD, |arguments| {
        update(Build::parse(arguments), |to, it| {
            to.set_index_build(it.0, it.1);
        })
    })),
    // Another group has its own memory.
    portable: None,
};

const IMPORT_STAGE: Declaration = Declaration {
    kind: Kind::ImportStage,
    name: "unfinished imports",
    field: imports::FIELD,
    encode: |from| text(Some(from.import).filter(|it| it.is_partial())),
    decode: |value| update(Stage::parse(value), |to, it| to.import = it),
    effect: Some((control::IMPORT, |it| replace(Kind::ImportStage, it))),
    portable: None,
};

const COPY_STATE: Declaration = Declaration {
    kind: Kind::CopyState,
    name: "states of copies",
    field: "hf-copy",
    encode: |from| text(Some(&from.copy).filter(|it| **it != CopyState::default())),
    decode: |value| update(CopyState::parse(value), |to, it| to.copy = it),
    effect: Some((control::COPY, |it| replace(Kind::CopyState, it))),
    portable: None,
};

const CONFIGURATIONS: Declaration = Declaration {
    kind: Kind::Configurations,
    name: "configurations of members",
    field: "hf-configured",
    encode: |from| {
        values(
            from.users
                .histories()
                .map(|(name, it)| [name, it].join(&b' ')),
        )
    },
    decode: |value| update(users::split_field(value), |to, it| to.users.set_history(it)),
    effect: Some((control::CONFIGURED, |it| replace(Kind::Configurations, it))),
    // Another group has other members.
    portable: None,
};

fn library_name(code: &[u8]) -> Option<Vec<u8>> {
    Some(Header::read_library(code).ok()?.name?.to_ascii_lowercase())
}

fn encode_settings(field: &[u8], from: &Keyspace) -> Vec<Arc<[u8]>> {
    let all = from.settings.fields();
    values(all.filter_map(|(name, value)| (name == field).then_some(value)))
}

fn decode_setting<'a>(field: &'a [u8], value: &'a [u8]) -> Option<Update<'a>> {
    SettingStore::default().put_field(field, value)?;
    Some(Box::new(|to| _ = to.settings.put_field(field, value)))
}

fn entry_of_rule(rule: &Rule) -> Entry {
    let database = format!(" in database {}", rule.database.0);
    Entry {
        kind: Kind::ChangeRules,
        name: [&rule.name, database.as_bytes()].concat(),
        value: Rules::from_iter([rule.clone()]).encode(),
    }
}

const fn name_of(field: &'static [u8]) -> &'static str {
    match std::str::from_utf8(field) {
        Ok(name) => name,
        Err(_) => panic!("the name of a field is text"),
    }
}

fn values(all: impl IntoIterator<Item = impl Into<Arc<[u8]>>>) -> Vec<Arc<[u8]>> {
    all.into_iter().map(Into::into).collect()
}

fn text(value: Option<impl ToString>) -> Vec<Arc<[u8]>> {
    values(value.map(|it| it.to_string().into_bytes()))
}

fn number<T: FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

fn update<'a, T: 'a>(parsed: Option<T>, apply: fn(&mut Keyspace, T)) -> Option<Update<'a>> {
    let parsed = parsed?;
    Some(Box::new(move |keyspace| apply(keyspace, parsed)))
}

/// Parses an effect whose argument is the value of the kind's field.
fn replace<'a>(kind: Kind, arguments: &[&'a [u8]]) -> Option<Update<'a>> {
    (kind.declaration().decode)(only(arguments)?)
}

const fn only<'a>(arguments: &[&'a [u8]]) -> Option<&'a [u8]> {
    match arguments {
        [argument] => Some(*argument),
        _ => None,
    }
}

fn one(kind: Kind, name: impl Into<Vec<u8>>, value: &[u8]) -> Option<Vec<Entry>> {
    let (name, value) = (name.into(), value.to_vec());
    Some(vec![Entry { kind, name, value }])
}
