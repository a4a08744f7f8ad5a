//! Compares the state other than keys of two servers, as far as their commands list it.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_engine::settings::PRIMARY_LOGIN;
use holdfast_engine::state::{Field, Kind, Route};
use holdfast_engine::users::split_field;

use crate::base::report::printable;
use crate::ops::live::nodes::{ENTRY_NODE, Nodes, code_of};

type Words = Vec<Vec<u8>>;
/// The description of each entry of one kind, by name.
type Listing = BTreeMap<Vec<u8>, Words>;

#[derive(Default)]
pub(super) struct StateDifference {
    /// What one Holdfast would have got from the other by REPLICAOF.
    pub(super) differences: Vec<String>,
    /// The rest, which a migration leaves to the operator.
    pub(super) notes: Vec<String>,
}

pub(super) fn compare(mut servers: [&mut Nodes<'_>; 2]) -> StateDifference {
    // Other servers describe the same definition in other words.
    let are_holdfast = servers.iter_mut().all(|nodes| {
        let info = nodes.info(ENTRY_NODE);
        info.ok()
            .is_none_or(|it| it.contains_key("holdfast_version"))
    });
    let mut found = StateDifference::default();
    for kind in Kind::all().filter(|kind| kind.is_data() || are_holdfast) {
        let (what, is_required) = (kind.name(), are_holdfast && kind.takes(Route::Replica));
        let (first, second) = match servers.each_mut().map(|nodes| listing(nodes, kind)) {
            [Ok(first), Ok(second)] => (first, second),
            [Err(why), _] | [_, Err(why)] => {
                // A refusal is no reason to fail: the keys need fewer commands and permissions.
                let lines = match is_required && !matches!(code_of(&why), "NOPERM" | "ERR") {
                    true => &mut found.differences,
                    false => &mut found.notes,
                };
                lines.push(format!("{what} were not compared: {why}"));
                continue;
            }
        };
        let lines = match is_required {
            true => &mut found.differences,
            false => &mut found.notes,
        };
        for name in BTreeSet::from_iter(first.keys().chain(second.keys())) {
            let how = match (first.get(name), second.get(name)) {
                (_, None) => "is only in the first",
                (None, _) => "is only in the second",
                (one, other) if one != other && are_holdfast => "differs",
                _ => continue,
            };
            lines.push(format!("{what}: {} {how}", printable(name)));
        }
    }
    found
}

fn listing(nodes: &mut Nodes<'_>, kind: Kind) -> Result<Listing, String> {
    match kind {
        Kind::Libraries => libraries(nodes),
        Kind::Users => users(nodes),
        Kind::Indexes => indexes(nodes),
        Kind::Settings => settings(nodes),
        Kind::ChangeRules => change_rules(nodes),
        // No command lists the other kinds.
        _ => Ok(Listing::new()),
    }
}

fn libraries(nodes: &mut Nodes<'_>) -> Result<Listing, String> {
    let words = ask(nodes, &[b"FUNCTION", b"LIST", b"WITHCODE"])?;
    let codes = words.windows(2).filter(|pair| pair[0] == b"library_code");
    let fields = codes.filter_map(|pair| Field::parse(Kind::Libraries, &pair[1]));
    let entries = fields.flat_map(|field| field.entries());
    Ok(entries.map(|it| (it.name, vec![it.value])).collect())
}

fn users(nodes: &mut Nodes<'_>) -> Result<Listing, String> {
    let lines = ask(nodes, &[b"ACL", b"LIST"])?;
    let users = lines
        .iter()
        .filter_map(|it| split_field(it.strip_prefix(b"user ")?));
    Ok(users
        .map(|(name, rules)| (name.to_vec(), vec![rules.to_vec()]))
        .collect())
}

fn indexes(nodes: &mut Nodes<'_>) -> Result<Listing, String> {
    let mut all = Listing::new();
    for name in ask(nodes, &[b"FT._LIST"])? {
        let info = ask(nodes, &[b"FT.INFO", &name])?;
        let stopwords = info.iter().skip_while(|it| *it != b"stopwords_list");
        let stopwords = stopwords.take_while(|it| *it != b"Index Errors");
        let definition = before_last(&info, b"num_docs").iter().chain(stopwords);
        all.insert(name, definition.cloned().collect());
    }
    Ok(all)
}

fn settings(nodes: &mut Nodes<'_>) -> Result<Listing, String> {
    let names = nodes.info(ENTRY_NODE)?.remove("config_replicated");
    let names = names.iter().flat_map(|it| it.split_terminator(','));
    names
        .filter(|name| !PRIMARY_LOGIN.contains(name))
        .map(|name| {
            Ok((
                name.into(),
                ask(nodes, &[b"CONFIG", b"GET", name.as_bytes()])?,
            ))
        })
        .collect()
}

fn change_rules(nodes: &mut Nodes<'_>) -> Result<Listing, String> {
    let (mut words, mut all) = (ask(nodes, &[b"CHANGES", b"LIST"])?, Listing::new());
    // A rule is listed as `name NAME key KEY ops ...`, and its backlog follows from `length` on.
    let is_start = |it: &[Vec<u8>]| it[0] == b"name" && it[2] == b"key" && it[4] == b"ops";
    while let Some(start) = words.windows(5).rposition(is_start) {
        let rule = words.split_off(start);
        let described = all.entry(rule[1].clone()).or_default();
        described.extend_from_slice(before_last(&rule[4..], b"length"));
    }
    Ok(all)
}

fn before_last<'w>(words: &'w [Vec<u8>], end: &[u8]) -> &'w [Vec<u8>] {
    let at = words.iter().rposition(|word| word == end);
    &words[..at.unwrap_or(words.len())]
}

/// A server without the command has no such state.
fn ask(nodes: &mut Nodes<'_>, command: &[&[u8]]) -> Result<Words, String> {
    match nodes.list(ENTRY_NODE, 0, command) {
        Err(error) if error.starts_with("ERR unknown command") => Ok(Words::new()),
        Err(error) => {
            nodes.disconnect(ENTRY_NODE);
            Err(error)
        }
        words => words,
    }
}
