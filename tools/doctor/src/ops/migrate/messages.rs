//! What a run prints for each step, finding and result. No advice deletes data.

use super::Migration;
use super::deployment::{FENCE_OPTION, FENCE_REPLICAS, is_fenced};
use super::facts::{Facts, Fence, Holdfast, Source};
use super::peer::Peer;
use super::plan::{Finding, Goal, Step};

pub(super) const UNRESTORED_SENTINELS: &str = "the source is the primary, but the Sentinel does not watch it, and Holdfast has no settings for it. \
    Send SENTINEL MONITOR to each Sentinel, or give the --sentinel-file of a cut-over of release 0.7.0";

pub(super) const fn of_step(step: Step) -> &'static str {
    match step {
        Step::Check => "Checking both sides",
        Step::Copy => "Starting the copy",
        Step::Login => "Giving Holdfast the source's login again",
        Step::Users => "Copying the users",
        Step::Prepare => "Copying the settings, and noting the source's nodes",
        Step::Compare => "Comparing the keys",
        Step::Unwatch => "Saving the Sentinels' settings, and removing the name from them",
        Step::Arm => "Turning holdfast-accept-failover on",
        Step::Fence => "Stopping writes at the source",
        Step::FailOver => "Sending FAILOVER to the source",
        Step::Promote => "Promoting Holdfast",
        Step::Disarm => "Turning holdfast-accept-failover off",
        Step::EndFailover => "Sending FAILOVER ABORT to the source",
        Step::Release => "Restoring min-replicas-to-write at the source",
        Step::Rewatch => "Restoring the Sentinels",
        Step::Save => "Saving the source's configuration",
        Step::Discard => "Discarding the copy",
        Step::HandBack => "Sending FAILOVER to Holdfast",
        Step::Resume => "Letting Holdfast take writes again, as the source has not taken over",
    }
}

/// Who takes writes. Every run ends with this line.
pub(super) fn of_writers(facts: &Facts) -> String {
    let source = match (facts.source, facts.fence) {
        (Source::Unknown, _) => "is in an unknown state",
        (Source::Primary, Fence::Off) => "takes writes",
        (Source::Primary, Fence::Partial) => "takes writes at some nodes",
        _ => "takes no writes",
    };
    let holdfast = match facts.holdfast {
        Holdfast::Unreachable | Holdfast::Leaderless => "is in an unknown state",
        Holdfast::Promoted => "takes writes",
        Holdfast::Empty => "is empty",
        Holdfast::Occupied => "is no copy of it",
        Holdfast::HandingBack => "is handing over",
        _ => "is read-only",
    };
    format!("The source {source}. Holdfast {holdfast}.")
}

impl Migration<'_> {
    pub(super) fn advice(&self, finding: Finding, facts: &Facts) -> String {
        let (info, nodes) = (&self.group.leader().info, &self.source.nodes);
        let (link_error, copied) = (
            info.text("master_link_error"),
            info.text("holdfast_copy_source"),
        );
        let holdfast_error = self.group.error.as_deref().unwrap_or_default();
        let source_error = self
            .source
            .error
            .as_deref()
            .unwrap_or("it does not follow Holdfast");
        let unfenced = names(nodes.iter().filter(|it| !is_fenced(it)));
        let release =
            format!("subtract {FENCE_REPLICAS} from {FENCE_OPTION} at each node of the source");
        let failover_error = info.text("master_failover_error");
        match finding {
            Finding::NoHoldfast if facts.fence != Fence::Off => format!(
                "cannot read Holdfast ({holdfast_error}), which may have taken over. Run this again when it is back, with any of its nodes. \
                 If it is lost for good, stop all its nodes, send FAILOVER ABORT and REPLICAOF NO ONE to a source that is no master, and {release}"
            ),
            Finding::NoHoldfast => format!("cannot read Holdfast: {holdfast_error}. Check its URL, which comes second, and its login, or name another of its nodes"),
            Finding::NoSource => format!(
                "cannot read the source: {source_error}. Check its URL and login, or name another of its nodes. \
                 If it is lost for good, or would restart with old data, keep Holdfast's data: REPLICAOF NO ONE promotes a copy"
            ),
            Finding::Syncing => "the copy goes on. Run this again to wait for it".to_owned(),
            Finding::NoLink => format!("Holdfast cannot copy {copied}: {link_error}.{} It keeps trying; correct that, or use --abort", self.of_buffer()),
            Finding::NoLogin => "Holdfast has no link to the source and lacks its login, as after a restart. Run this again without --check".to_owned(),
            Finding::CopyFailed => format!("the copy has failed: {link_error}. Correct that, and run this again"),
            Finding::Occupied => "Holdfast has keys that no running copy has brought. Use a Holdfast with new data directories".to_owned(),
            Finding::Foreign => format!("Holdfast copies {copied}. Give that as the source, or send REPLICAOF to Holdfast if this source has replaced it with all its data"),
            Finding::LastCopy => "the source lacks a master or writes that Holdfast has, as after a restart, so Holdfast may have the last copy. \
                 It is kept until you decide: docs/migration.md#if-redis-loses-data".to_owned(),
            Finding::SourceIsReplica => format!("the source is a replica of {}. Give the URL of its primary, and of the Holdfast that belongs to it", primary_of(nodes)),
            Finding::Watched => "Sentinels watch the source, and could make it a primary. Send SENTINEL REMOVE to each, and run this again".to_owned(),
            Finding::HandingOver => "the source's FAILOVER has not ended. Check that the source can connect to Holdfast, and run this again".to_owned(),
            Finding::HandingBack => "Holdfast's FAILOVER has not ended. Check that Holdfast can connect to the source, and run this again".to_owned(),
            Finding::Unfinished => "a cut-over or the way back was interrupted. Run this again without --check".to_owned(),
            Finding::FencedForAnother => format!(
                "a cut-over has stopped the source's writes, but this Holdfast is no copy of it. Give the Holdfast of that cut-over. \
                 Only if none has taken over, {release}"
            ),
            Finding::GaveUp if self.interrupt.check().is_err() => "interrupted. Run this again to go on".to_owned(),
            Finding::GaveUp if self.options.goal == Goal::GoBack => format!("the source has not taken over. {failover_error}"),
            Finding::GaveUp => "the writes have not moved. Correct the cause, which is shown above or in the server logs, and run this again".to_owned(),
            Finding::BothTakeWrites => format!(
                "Holdfast was promoted, but the source can take writes too ({unfenced}). Stop the side that the clients do not use, \
                 and keep its data. `holdfast-doctor diff` shows what each side lacks"
            ),
            Finding::MayRestart => format!(
                "the cut-over has happened, so point the clients at {}. But old nodes could take writes, for the reasons above. Correct that, and run this again",
                names(self.group.members.iter())
            ),
            Finding::MayFollow => format!(
                "the source is the primary, but would restart as a replica. Remove `replicaof` from its configuration, and run this again with --ignore {}",
                names(nodes.iter())
            ),
            Finding::LacksUsers => "not all users were copied. Correct the cause, which is shown above, and run this again".to_owned(),
            Finding::NotFollowing => "the source does not follow Holdfast. Stop it, or see docs/migration.md#let-redis-follow-holdfast, and run this again".to_owned(),
            Finding::Undecided => format!(
                "the source may have taken over ({source_error}). Run this again when it answers. \
                 If it is lost for good and no client has written to it, stop it and send REPLICAOF NO ONE to Holdfast"
            ),
            Finding::WentBack => "the source has taken over, and Holdfast keeps its older data. To move in again, use a Holdfast with new data directories".to_owned(),
            Finding::TooLateToAbort if facts.is_cluster => "the cut-over has happened, and a Redis Cluster cannot take over again; see docs/migration.md#export-to-redis".to_owned(),
            Finding::TooLateToAbort => "the cut-over has happened. --go-back returns to the source".to_owned(),
            Finding::NothingToGoBackFrom => "this Holdfast has not taken over from the source".to_owned(),
            Finding::NoWayBackToCluster => "a Redis Cluster cannot follow Holdfast, so there is no going back. \
                 Before the cut-over, use --abort; after it, see docs/migration.md#export-to-redis".to_owned(),
        }
    }

    /// A source that drops its replica for a full buffer just closes the connection.
    fn of_buffer(&self) -> String {
        let has_sent = |it: &Peer| it.info.number("sync_full") > 0;
        let cause = match self.source.drops_count() {
            None if self.source.masters().any(has_sent) => "may drop it".to_owned(),
            None | Some(0) => return String::new(),
            Some(count) => format!("has dropped {count} client(s)"),
        };
        format!(
            " The source {cause} for a full buffer: raise its client-output-buffer-limit for replicas."
        )
    }

    pub(super) fn result(&self, facts: &Facts) -> String {
        let nodes = names(self.group.members.iter());
        let sentinel_clients = match self.source.watchers() {
            Some(_) => {
                " Give Sentinel clients these nodes as their Sentinels, and each node their name for the primary as `sentinel-master-name`: docs/clients.md#find-the-leader-with-sentinel"
            }
            None => "",
        };
        let or_sentinels = match self.source.watchers() {
            Some(_) => ", or at its Sentinels",
            None => "",
        };
        match (self.options.goal, facts.holdfast) {
            (_, Holdfast::Promoted) => format!("the cut-over has happened. Point the clients at {nodes}.{sentinel_clients}"),
            (Goal::Check, _) => "the check has no findings.".to_owned(),
            (Goal::Abort, _) => "Holdfast copies nothing.".to_owned(),
            (Goal::GoBack, _) => format!("the source is the primary. Point the clients at {}{or_sentinels}.", names(self.source.masters())),
            _ => "Holdfast is a complete copy, and follows the source. Go on with --cut-over, or end with --abort.".to_owned(),
        }
    }
}

/// The address that the first node follows.
fn primary_of(nodes: &[Peer]) -> String {
    let field = |name| nodes.first().map_or("", |it| it.info.text(name));
    format!("{}:{}", field("master_host"), field("master_port"))
}

fn names<'p>(nodes: impl Iterator<Item = &'p Peer>) -> String {
    let mut names = Vec::from_iter(nodes.map(Peer::name));
    names.sort();
    names.join(", ")
}
