//! Refuses a server of Holdfast that is too old for this doctor, so that no command needs a path for one.

use std::collections::HashMap;

/// The major and minor version of the oldest release that the doctor works with.
const RELEASE_MIN: (u64, u64) = (0, 8);
/// Only that release also serves at this format level. Its nodes show a lower one only while they have no data.
const OLD_LEVEL: &str = "8";

/// Takes the fields of INFO. The error has the form of a reply, because no retry helps.
pub(super) fn check(info: &HashMap<String, String>) -> Result<(), String> {
    let Some(version) = info.get("holdfast_version") else {
        return Ok(());
    };
    let mut numbers = version.split('.').map_while(|it| it.parse().ok());
    let level = info.get("raft_format_level").map(String::as_str);
    let found = match (numbers.next().zip(numbers.next()), level) {
        (Some(release), _) if release < RELEASE_MIN => format!("Holdfast {version}"),
        (Some(RELEASE_MIN), Some(OLD_LEVEL)) => format!("at format level {OLD_LEVEL}"),
        _ => return Ok(()),
    };
    Err(refusal(&found))
}

/// `found` says what the server is.
pub(crate) fn refusal(found: &str) -> String {
    let (major, minor) = RELEASE_MIN;
    format!(
        "OUTDATED the server is {found}, and this doctor needs {major}.{minor}.0 or later after RAFT UPGRADE; \
         upgrade it, or use the doctor of its own release"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::live::server::fields_of;

    #[test]
    fn only_an_old_release_or_level_of_holdfast_is_refused() {
        for (info, want) in [
            ("redis_version:6.2.0", None),
            ("holdfast_version:0.1.0", Some("is Holdfast 0.1.0,")),
            (
                "holdfast_version:0.7.0\r\nraft_format_level:8",
                Some("is Holdfast 0.7.0,"),
            ),
            (
                "holdfast_version:0.8.0\r\nraft_format_level:8",
                Some("is at format level 8,"),
            ),
            ("holdfast_version:0.8.0\r\nraft_format_level:9", None),
            ("holdfast_version:0.8.0\r\nraft_format_level:1", None),
            // A Sentinel's port shows no level.
            ("holdfast_version:0.8.0", None),
            ("holdfast_version:0.10.0\r\nraft_format_level:10", None),
            ("holdfast_version:1.0.0\r\nraft_format_level:11", None),
        ] {
            let error = check(&fields_of(info.as_bytes())).err();
            let is_named = error.map(|it| want.is_some_and(|want| it.contains(want)));
            assert_eq!(is_named, want.map(|_| true), "{info}");
        }
    }
}
