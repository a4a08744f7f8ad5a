//! Finds the selected keys that the server has and the restored state lacks, and names or deletes them.
//!
//! The server's names go to a temporary file, and each part of the state strikes out its own. A
//! shard's state says nothing about the slots of other shards.

use clap::ValueEnum as _;
use holdfast_engine::ledger::{journal_key, owner_of};
use holdfast_formats::parse_i64;

use super::change_streams::ChangeStreams;
use super::join;
use super::named::Reason;
use super::restorer::{OnSurplus, Restorer};
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::name_list::NameList;
use crate::base::report::printable;
use crate::inputs::timeline::wall_clock::WallClock;
use crate::ops::live::keys;
use crate::ops::live::layout::Layout;
use crate::ops::live::nodes::ENTRY_NODE;
use crate::ops::restore::target::Rebuilt;
use crate::ops::selection::{Selection, Type};

const SCAN_COUNT: &[u8] = b"1000";
const OF_LEDGER: &str = "kept: it belongs to a ledger, whose ids would pay again after a deletion; only LEDGER.DROP deletes it";

/// Refuses `--exact` before the first write, if it could not be finished or is likely a mistake.
pub(super) fn check_can_delete(
    state: &mut Rebuilt<'_>,
    selection: &Selection,
    restorer: &mut Restorer<'_>,
) -> Result<(), DoctorError> {
    let Restorer { plan, nodes, .. } = restorer;
    if plan.on_surplus != Some(OnSurplus::Delete) {
        return Ok(());
    }
    let endpoint = plan.endpoint;
    let failed = |what| endpoint.failed(what);
    let layout = Layout::read(nodes).map_err(failed)?;
    nodes
        .list(ENTRY_NODE, 0, &[b"SCAN", b"0"])
        .map_err(failed)?;
    if join::is_ahead(state, restorer)? {
        return Err(failed(join::NOT_JOINED.to_owned()));
    }
    // Neither the log nor the server may tell of the join, as with an old backup of a removed shard.
    if layout.primaries.len() > 1
        && selection.slots.is_none()
        && state.other_shards(selection).is_empty()
        && !state.has_any(|key| selection.wants_stored(key))?
    {
        return Err(failed("the restored state has no selected key and lists no other shard, so --exact would delete the keys of \
         all shards; use the source of a shard that existed at that moment, or if this was the only one, \
         confirm that with --slots 0-16383".to_owned()));
    }
    Ok(())
}

/// Names or deletes the keys, as the plan says.
pub(super) fn settle(
    state: &mut Rebuilt<'_>,
    selection: &Selection,
    restorer: &mut Restorer<'_>,
) -> Result<(), DoctorError> {
    if restorer.plan.on_surplus == Some(OnSurplus::Name) && join::is_ahead(state, restorer)? {
        restorer.tally.not_done.push(join::NOT_JOINED.to_owned());
        return Ok(());
    }
    let began_ms = WallClock::of(state.timeline, state.interrupt)?.later_log_ms(now_ms());
    let endpoint = restorer.plan.endpoint;
    let mut names = scan(state, selection, restorer)?;
    state.for_each_part(&mut |part, _| {
        names.retain(|database, name| !part.has_at(database, name, began_ms))
    })?;
    names.for_each_group(&mut |database, names| {
        state.interrupt.check()?;
        without_ledgers(restorer, database, names)
            .and_then(|names| settle_group(restorer, selection, database, &names))
            .map_err(|what| endpoint.failed(what))
    })
}

/// The server's selected names, each with its database in the state.
fn scan(
    state: &Rebuilt<'_>,
    selection: &Selection,
    restorer: &mut Restorer<'_>,
) -> Result<NameList, DoctorError> {
    let Restorer {
        plan, nodes, tally, ..
    } = restorer;
    let failed = |what| plan.endpoint.failed(what);
    let (layout, mut names) = (Layout::read(nodes).map_err(failed)?, NameList::new());
    let pattern = selection.pattern.as_deref().unwrap_or("*").as_bytes();
    for &(node, database) in &layout.databases {
        let mut sources = selection.databases.iter().copied().chain([database]);
        let is_source =
            |it: &u64| selection.wants_database(*it) && plan.database_for(*it) == Some(database);
        let Some(source) = sources.find(is_source) else {
            continue;
        };
        let streams = ChangeStreams::read(nodes, node, database);
        let mut cursor = Some(b"0".to_vec());
        while let Some(at) = cursor {
            plan.interrupt.check()?;
            let reply = nodes.list(
                node,
                database,
                &[b"SCAN", &at, b"MATCH", pattern, b"COUNT", SCAN_COUNT],
            );
            let mut words = reply.map_err(failed)?.into_iter();
            cursor = words.next().filter(|next| next != b"0");
            for name in words.filter(|name| {
                selection.wants_name(name) && state.owns(name) && !streams.is_filled(name)
            }) {
                if !streams.was_filled(nodes, &name) {
                    names.push(source, &name)?;
                } else if plan.on_surplus == Some(OnSurplus::Delete) {
                    tally.not_done.push(format!(
                        "{} (db {database}) is not deleted, because it is a change stream of an earlier shard; \
                         read it to its end, and then delete it",
                        printable(&name)
                    ));
                }
            }
        }
    }
    let now = Layout::read(nodes).map_err(failed)?;
    match (now.primaries, now.ids) == (layout.primaries, layout.ids) {
        true => Ok(names),
        false => Err(failed(
            "its slots or primaries changed during the scan".to_owned(),
        )),
    }
}

/// Leaves out the keys of the selected ledgers and the ONCE records of their undone calls, and
/// refuses to delete those of any other.
fn without_ledgers<'n>(
    Restorer {
        plan, nodes, tally, ..
    }: &mut Restorer<'_>,
    source: u64,
    names: &[&'n [u8]],
) -> Result<Vec<&'n [u8]>, String> {
    let ledger_of = |name: &[u8]| (source, owner_of(name).unwrap_or(name).to_vec());
    let mut names = names.to_vec();
    names.retain(|name| !tally.selected_ledgers.contains(&ledger_of(name)));
    names.retain(|name| !tally.settled_records.contains(&(source, name.to_vec())));
    if plan.on_surplus != Some(OnSurplus::Delete) {
        return Ok(names);
    }
    // Only its journal tells a head from another string.
    let journals: Vec<_> = names.iter().filter_map(|it| journal_key(it)).collect();
    let journals: Vec<&[u8]> = journals.iter().map(Vec::as_slice).collect();
    let database = plan.database_for(source).unwrap_or(source);
    let replies = keys::ask(nodes, database, b"EXISTS", &journals)?;
    let existing = journals
        .iter()
        .zip(replies)
        .filter(|it| keys::exists(&it.1));
    let heads: Vec<&[u8]> = existing.filter_map(|it| owner_of(it.0)).collect();
    for name in names.extract_if(.., |it| owner_of(it).is_some() || heads.contains(it)) {
        tally.note(source, name, Reason::Refused(OF_LEDGER.to_owned()));
    }
    Ok(names)
}

fn settle_group(
    restorer: &mut Restorer<'_>,
    selection: &Selection,
    source: u64,
    names: &[&[u8]],
) -> Result<(), String> {
    let Restorer {
        plan, nodes, tally, ..
    } = restorer;
    let database = plan.database_for(source).unwrap_or(source);
    if plan.on_surplus == Some(OnSurplus::Delete) {
        let command = if plan.is_dry_run {
            b"EXISTS"
        } else {
            b"UNLINK"
        };
        for (name, reply) in names
            .iter()
            .zip(keys::ask(nodes, database, command, names)?)
        {
            match reply {
                Ok(count) if count == b"0" => {}
                Ok(_) => tally.note(source, name, Reason::Deleted),
                Err(error) => tally.note(source, name, Reason::Refused(error)),
            }
        }
    } else if selection.depends_on_values() {
        let types = keys::ask(nodes, database, b"TYPE", names)?;
        let ttls = keys::ask(nodes, database, b"PTTL", names)?;
        for ((name, kind), ttl) in names.iter().zip(types).zip(ttls) {
            let kind = Type::from_str(&String::from_utf8_lossy(&kind?), false);
            let ttl = parse_i64(&ttl?).filter(|ttl| *ttl >= 0);
            // A key of any length is named.
            if selection.wants_value(kind.unwrap_or(Type::Module), ttl, || u64::MAX) {
                tally.note(source, name, Reason::CreatedSince);
            }
        }
    } else {
        for name in names {
            tally.note(source, name, Reason::CreatedSince);
        }
    }
    Ok(())
}
