//! The report of `holdfast-doctor restore --json`, as far as the server reads it.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

/// The only version whose meaning is known.
const VERSION: u32 = 1;

#[derive(Deserialize)]
struct Versioned {
    version: u32,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    pub(super) log_id: String,
    pub(super) last_index: u64,
    pub(super) moment: Moment,
    pub(super) notes: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) lost_volumes: Vec<String>,
    pub(super) superseded: Option<Superseded>,
    missing: Vec<String>,
    not_done: Vec<String>,
    losses: BTreeMap<String, IgnoredAny>,
}

#[derive(Default, Deserialize)]
pub(super) struct Moment {
    pub(super) utc: Option<String>,
}

/// Another database has the location now, and no backup there yet.
#[derive(Deserialize)]
pub(in crate::migration::import) struct Superseded {
    /// Its id.
    pub(in crate::migration::import) owner: String,
    pub(in crate::migration::import) warning: String,
}

impl Report {
    /// Fails if the restore lacks anything but volumes. The import decides about those, and about a superseded backup.
    pub(super) fn parse(json: &[u8]) -> Result<Self, String> {
        let unreadable = |error| format!("its report cannot be read: {error}");
        let Versioned { version } = serde_json::from_slice(json).map_err(unreadable)?;
        if version != VERSION {
            return Err(format!(
                "its report has version {version}; install the doctor of this release"
            ));
        }
        let report: Self = serde_json::from_slice(json).map_err(unreadable)?;
        let undone = report
            .missing
            .iter()
            .chain(&report.not_done)
            .chain(report.losses.keys());
        match Vec::from_iter(undone.map(String::as_str))[..] {
            [] => Ok(report),
            ref undone => Err(format!("the result is incomplete: {}", undone.join("; "))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_restore_of_a_known_version_passes() {
        for (json, want) in [
            (r#"{"version": 1, "later": 1, "lost_volumes": ["a"]}"#, "ok"),
            (
                r#"{"version": 1, "not_done": ["early"]}"#,
                "incomplete: early",
            ),
            (
                r#"{"version": 1, "missing": ["a gap"]}"#,
                "incomplete: a gap",
            ),
            (
                r#"{"version": 1, "losses": {"TTLs": {}}}"#,
                "incomplete: TTLs",
            ),
            (r#"{"version": 2, "missing": 1}"#, "has version 2"),
            ("{}", "cannot be read"),
            ("", "cannot be read"),
        ] {
            let found = Report::parse(json.as_bytes())
                .err()
                .unwrap_or("ok".to_owned());
            assert!(found.contains(want), "{json}: {found}");
        }
    }
}
