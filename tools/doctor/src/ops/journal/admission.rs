//! Decides whether a server may write to an archive, before a run changes anything.

use std::time::{Duration, Instant};

use super::archive::Options;
use super::client::Client;
use super::error::JournalError;
use crate::base::report::shown_path;
use crate::inputs::journal::owner::{Group, Owner};

/// The nodes of a cluster learn of a takeover of their backup within this time.
const TAKEOVER_DELAY_MAX: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

const NO_GROUP: &str =
    "the server names no Raft group, so it is no Holdfast, or has not joined its cluster";
const ADVICE: &str = "A copy for tests needs an archive of its own. If this server has replaced the archive's for good, \
                      let it take the backup over, or run once with --take-over";

/// What to do if the archive belongs to another deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnOtherOwner {
    Refuse,
    TakeOver,
}

/// The server's groups, if they may write. There is at least one.
pub(super) fn admitted_groups(
    client: &mut Client<'_>,
    owner: Option<&Owner>,
    options: &Options,
) -> Result<Vec<Group>, JournalError> {
    let began = Instant::now();
    loop {
        let groups = client.groups()?;
        if groups.is_empty() {
            return Err(JournalError::Refused(NO_GROUP.to_owned()));
        }
        match check(owner, &groups, options) {
            Err(_) if began.elapsed() < TAKEOVER_DELAY_MAX => {
                options.access.interrupt.sleep(POLL_INTERVAL)?;
            }
            checked => return checked.map(|()| groups),
        }
    }
}

pub(super) fn check(
    owner: Option<&Owner>,
    groups: &[Group],
    options: &Options,
) -> Result<(), JournalError> {
    let Some(owner) = owner.filter(|it| !it.admits(groups)) else {
        return Ok(());
    };
    if options.on_other_owner == OnOtherOwner::TakeOver {
        return Ok(());
    }
    let expected: Vec<_> = owner.shards.values().map(String::as_str).collect();
    let found: Vec<_> = groups.iter().map(|it| it.id.as_str()).collect();
    Err(JournalError::Refused(format!(
        "{} belongs to another deployment: its `raft_group_id` is {}, and this server's is {}. {ADVICE}",
        shown_path(&options.to),
        expected.join(" or "),
        found.join(" or "),
    )))
}

/// For an archive that has files, but no owner yet.
pub(super) fn unmatched(options: &Options) -> JournalError {
    JournalError::Refused(format!(
        "no stream of this server continues the files in {}, so they may be another deployment's. {ADVICE}",
        shown_path(&options.to)
    ))
}

/// For an archive without an owner, whose files some streams disagree with.
pub(super) fn doubted(options: &Options) -> JournalError {
    JournalError::Refused(format!(
        "nothing was archived, because {} may be another deployment's. If it is this server's, repair those streams first. {ADVICE}",
        shown_path(&options.to)
    ))
}

/// For a copy of a server that still answers at `original`.
pub(super) fn copied(options: &Options, original: &str) -> JournalError {
    JournalError::Refused(format!(
        "{} belongs to the database that still serves at {original}, and this server runs on a copy of its data directory. \
         A copy for tests needs an archive of its own. If the other one is the copy, stop it, or run once with --take-over",
        shown_path(&options.to)
    ))
}
