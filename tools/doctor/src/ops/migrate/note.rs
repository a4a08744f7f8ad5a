//! `Note`: what later runs must know, and the source cannot tell them. Holdfast keeps it with the state of
//! its copy, so it belongs to one move, and every run finds it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::peer::Peer;
use super::sentinels::Saved;
use crate::base::report::shown_path;

/// The field of INFO that shows it.
pub(super) const FIELD: &str = "holdfast_copy_note";

#[derive(Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Note {
    /// The Sentinels that have yet to get their settings back.
    pub(super) sentinels: Option<Saved>,
    /// The address of each Sentinel that a run has seen, with its name for the primary.
    pub(super) watchers: BTreeMap<String, String>,
    /// The most Sentinels that a run has seen connected to the primary, which shows no addresses.
    pub(super) watchers_count: usize,
    /// The address of each node of the source that a run has seen.
    pub(super) nodes: BTreeSet<String>,
    /// Those whose saved configuration lets them take no writes.
    pub(super) secured: BTreeSet<String>,
    /// Those that had `replica-read-only no`, and get it again on the way back.
    pub(super) writable: BTreeSet<String>,
}

impl Note {
    pub(super) fn decode(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let json = hex::decode(text).unwrap_or_default();
        serde_json::from_slice(&json).map_err(|error| format!("{FIELD} is invalid: {error}"))
    }

    /// JSON in hexadecimal, so that no parser of INFO trips over it.
    pub(super) fn encode(&self) -> String {
        if *self == Self::default() {
            return String::new();
        }
        hex::encode(serde_json::to_vec(self).expect("numbers and strings always serialize"))
    }

    pub(super) fn has_secured(&self, node: &Peer) -> bool {
        node.is_among(&self.secured)
    }
}

/// Whether the note that Holdfast has stored holds settings of Sentinels.
pub(super) fn has_sentinels(leader: &Peer) -> bool {
    Note::decode(leader.info.text(FIELD)).is_ok_and(|it| it.sentinels.is_some())
}

/// The settings in a file of release 0.7.0. It is gone once they are restored.
pub(super) fn sentinels_in(path: &Path) -> Result<Option<Saved>, String> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(about(path, &error)),
        Ok(text) => (serde_json::from_slice(&text).map(Some)).map_err(|it| about(path, &it.into())),
    }
}

pub(super) fn remove_file(path: &Path) -> Result<(), String> {
    std::fs::remove_file(path).map_err(|error| about(path, &error))
}

fn about(path: &Path, error: &io::Error) -> String {
    format!("--sentinel-file {}: {error}", shown_path(path))
}
