//! Predicts what each server does with an RDB file. The rules were found by testing those servers.

use holdfast_formats::FormatError;
use holdfast_formats::rdb::{
    BAD_BITMAP, BAD_PATH_HASH, BAD_SIZE, BAD_ZIPLIST, BAD_ZIPMAP, Dialect,
};

use super::library::VALKEY_LIBRARY;
use super::survey::{OWN_SERIES, Survey, SurveyError, TYPE_MODULE};
use crate::base::target::{Action, Target, Verdict};

/// The default number of databases in a server.
pub(crate) const DATABASES: u64 = 16;
pub(super) const FAILING_LIBRARY: &str = "a function library that fails to load";
/// Modules that are part of Redis 8.
const BUILT_INTO_REDIS_8: &[&str] = &["vectorset"];

/// Each server's verdict on a file that parses to its end.
pub(crate) fn of_good(survey: &Survey) -> Vec<Verdict> {
    let verdict = |target| Verdict {
        target,
        action: action(target, survey),
    };
    servers().map(verdict).collect()
}

/// Each server's verdict on a file that does not parse.
pub(crate) fn of_broken(reason: &str) -> Vec<Verdict> {
    let verdict = |target| Verdict {
        target,
        action: Action::Refuses {
            reason: reason.to_owned(),
        },
    };
    servers().map(verdict).collect()
}

/// Corrects the verdicts for a file with further data behind its checksum.
pub(crate) fn add_ignored_data(verdicts: &mut [Verdict]) {
    for verdict in verdicts {
        verdict.action = match (verdict.target, &verdict.action) {
            (Target::Holdfast, _) => Action::Refuses {
                reason: "further data follows the checksum".into(),
            },
            (_, &Action::Loads { keys, .. }) => Action::Loses {
                keys,
                what: "the data after the checksum".into(),
            },
            _ => continue,
        };
    }
}

fn servers() -> impl Iterator<Item = Target> {
    Target::ALL.into_iter().chain([Target::Holdfast])
}

fn action(target: Target, survey: &Survey) -> Action {
    let refusal = match target {
        Target::Holdfast => refused_by_holdfast(survey),
        _ => refused_version(target, survey)
            .or_else(|| refused_code(target, survey))
            .or_else(|| refused_database(survey))
            .or_else(|| refused_module(target, survey))
            .or_else(|| survey.stops_servers.map(str::to_owned))
            .or_else(|| refused_value(target, survey))
            .or_else(|| {
                (survey.has_valkey_library && target.is_redis()).then(|| VALKEY_LIBRARY.to_owned())
            }),
    };
    let library = survey
        .has_failing_library
        .then(|| FAILING_LIBRARY.to_owned());
    if let Some(reason) = refusal.or(library) {
        return Action::Refuses { reason };
    }
    // Redis before 7.0 keeps keys without elements.
    let kept_empty = if target == Target::Redis6_2 {
        survey.empty
    } else {
        0
    };
    if !survey.inside.is_empty() {
        return Action::Loses {
            keys: survey.keys - survey.expired,
            what: format!(
                "the values of {} of them, which are damaged: it loads them without validation, and commands on them \
                 may crash it or return garbage",
                survey.inside.len()
            ),
        };
    }
    if survey.has_short_lengths && !reads_short_lengths(target, survey) {
        return Action::Loses {
            keys: survey.keys - survey.expired,
            what: "the values that use the withdrawn listpack encoding of Redis 8.8.0 and Valkey 9.1.0: \
             they may crash it; `convert` rewrites them".into(),
        };
    }
    Action::Loads {
        keys: survey.keys - survey.expired + kept_empty,
        expired: survey.expired,
        empty: survey.empty - kept_empty,
    }
}

/// Whether the server's latest patch release reads the withdrawn form of listpack lengths.
fn reads_short_lengths(target: Target, survey: &Survey) -> bool {
    match target {
        Target::Redis8 => matches!(survey.header.version, 14 | 15),
        _ => matches!(target, Target::Valkey9 | Target::Holdfast),
    }
}

/// An import reads every version that the doctor reads, and validates every value.
fn refused_by_holdfast(survey: &Survey) -> Option<String> {
    let foreign = |what| {
        format!("it cannot hold {what}; set holdfast-import-skips-modules to import the rest")
    };
    let damage = survey.inside.first().map(|broken| broken.error.to_string());
    damage
        .or_else(|| refused_database(survey))
        .or_else(|| survey.foreign.map(foreign))
}

/// The highest RDB version and type code that a server reads.
pub(crate) fn newest_known(target: Target, dialect: Dialect) -> (u32, u8) {
    let (version, code) = match target {
        Target::Redis6_2 => (9, 15),
        Target::Redis7_0 => (10, 19),
        Target::Redis7_2 | Target::Valkey8 | Target::Valkey9 => (11, 21),
        Target::Redis8 | Target::Holdfast => (17, 35),
    };
    match (target, dialect) {
        (_, Dialect::Redis) => (version, code),
        (Target::Valkey9 | Target::Holdfast, _) => (81, code.max(23)),
        _ => (0, code),
    }
}

fn refused_version(target: Target, survey: &Survey) -> Option<String> {
    let (version, dialect) = (survey.header.version, survey.header.dialect);

    let name = match dialect {
        Dialect::Redis => "RDB",
        Dialect::Valkey => "Valkey's RDB",
    };
    (version > newest_known(target, dialect).0)
        .then(|| format!("it does not support {name} version {version}"))
}

fn refused_code(target: Target, survey: &Survey) -> Option<String> {
    let (_, types) = newest_known(target, survey.header.dialect);
    let opcodes: &[u8] = match target {
        Target::Redis6_2 => &[],
        Target::Redis7_0 => &[245, 246],
        Target::Redis8 => &[243, 244, 245],
        Target::Valkey9 if survey.header.dialect == Dialect::Valkey => &[243, 245],
        _ => &[245],
    };
    let is_known = |code: u8| code <= types || code >= 247 || opcodes.contains(&code);
    let unknown = survey.codes.iter().find(|code| !is_known(**code))?;
    Some(format!("it does not support type or opcode {unknown}"))
}

fn refused_database(survey: &Survey) -> Option<String> {
    let (last, _) = survey.by_database.last_key_value()?;
    (*last >= DATABASES).then(|| database_refusal(*last))
}

/// Why a server with default settings does not load a file whose highest database is `last`.
pub(crate) fn database_refusal(last: u64) -> String {
    let count = last.saturating_add(1);
    format!("the file uses database {last}: set `databases {count}` or more")
}

/// On load, servers check only the size of a packed block, unless they convert it to a newer
/// encoding.
fn refused_value(target: Target, survey: &Survey) -> Option<String> {
    let is_seen = |broken: &&SurveyError| match broken.error {
        FormatError::Corrupt { what, .. } => {
            matches!(what, BAD_BITMAP | BAD_PATH_HASH | BAD_SIZE | BAD_ZIPMAP)
                || what == BAD_ZIPLIST && target != Target::Redis6_2
        }
        _ => false,
    };
    let seen = survey.inside.iter().find(is_seen)?;
    Some(seen.error.to_string())
}

fn refused_module(target: Target, survey: &Survey) -> Option<String> {
    if survey.modules.contains(OWN_SERIES) {
        let what =
            "its time series use Holdfast's encoding; `convert` rewrites them for Redis's module";
        return Some(what.to_owned());
    }
    let is_built_in = |name: &str| target == Target::Redis8 && BUILT_INTO_REDIS_8.contains(&name);
    let missing = survey.modules.iter().find(|name| !is_built_in(name))?;
    let what = if survey.codes.contains(&TYPE_MODULE) {
        "keys"
    } else {
        "fields"
    };
    Some(format!(
        "it needs the module that owns the {what} of type {missing}"
    ))
}
