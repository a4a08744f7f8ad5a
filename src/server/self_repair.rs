//! The part of a self-repair that runs without Raft: a member that cannot use its directory asks to
//! be removed, and its next start sets the files aside. `node::repair` has the rest.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use holdfast_config::Config;
use holdfast_raft::{Applicant, Condition, RaftError, Verdict};
use holdfast_wal::WalError;
use holdfast_wal::mutants::Regression;
use rustix::fs::Mode;
use rustix::io::Errno;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, warn};

use super::ServerError;
use super::directory::Claim;
use super::shutdown::Signals;
use crate::node::repair::RESTART_CODE;
use crate::node::repair::applicant::{ASK_INTERVAL, Answers, DIVERGED};
use crate::platform::logging;
use crate::raft_group::peer_options::is_applicant;
use crate::storage::marker::Marker;
use crate::storage::set_aside;

/// The node as it asks for its repair, if it does.
pub(super) fn applicant(config: &Config, claim: &Claim) -> Option<Applicant> {
    let peers = claim.peers.clone();
    let peers = peers.filter(|_| is_applicant(config))?;
    let (id, dir_id) = (claim.identity.node_id, claim.identity.log_id);
    Some(Applicant::new(id, dir_id, peers, config.election_timeout))
}

/// Keeps a directory out of its cluster if it is outdated, or has diverged. Only an operator can overrule that.
pub(super) fn refuse_marked(config: &Config) -> Result<(), ServerError> {
    let dir = &config.dir;
    if config.once.force_new_cluster {
        return Ok(());
    }
    if Marker::DIVERGED.is_set(dir) {
        return Err(ServerError::Raft(RaftError::Gap(DIVERGED.to_owned())));
    }
    if !Marker::OUTDATED.is_set(dir) {
        return Ok(());
    }
    Err(ServerError::Raft(RaftError::Gap(format!(
        "{} lacks entries that this node has acknowledged: it is an older copy, or the disk lost \
         synced writes; without `holdfast-self-repair`, start the node with --rejoin, then run RAFT REPLACE",
        dir.display()
    ))))
}

/// The applicant, if a start has failed in a way that a repair would mend.
pub(super) fn after_failure(
    config: &Config,
    claim: &Claim,
    error: &ServerError,
) -> Option<Applicant> {
    let is_unusable =
        error.is_damage() || is_bad_sector(error) || Marker::OUTDATED.is_set(&config.dir);
    let is_expendable =
        claim.identity.cluster_id.is_some() && !Marker::DIVERGED.is_set(&config.dir);
    applicant(config, claim).filter(|_| is_unusable && is_expendable)
}

fn is_bad_sector(error: &ServerError) -> bool {
    let ServerError::Raft(RaftError::Log { source, .. }) = error else {
        return false;
    };
    let cause = source.downcast_ref::<WalError>();
    matches!(cause, Some(WalError::Io { source, .. }) if Errno::from_io_error(source) == Some(Errno::IO))
}

/// Waits for the removal, or for a signal. Returns the exit code.
pub(super) fn run(
    config: &Config,
    applicant: &Applicant,
    cause: &ServerError,
) -> Result<i32, ServerError> {
    error!(
        %cause,
        "ALARM: this node cannot use its data directory, and asks its cluster to replace it; its files \
         stay in place until then; check the disk"
    );
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().map_err(ServerError::Runtime)?;
    runtime.block_on(async {
        // A reload of the service must not end the wait.
        drop(signal(SignalKind::hangup()).map_err(ServerError::Runtime)?);
        let mut signals = Signals::catch().map_err(ServerError::Runtime)?;
        tokio::select! {
            biased;
            _ = signals.next() => Ok(0),
            ordered = await_removal(applicant, &config.dir) => {
                ordered.map(|()| RESTART_CODE).map_err(ServerError::Directory)
            }
        }
    })
}

/// Asks until the cluster has removed this directory, and makes the next start set it aside.
pub(super) async fn await_removal(applicant: &Applicant, dir: &Path) -> io::Result<()> {
    let asking = async {
        let mut answers = Answers::default();
        while !Regression::SetAsideBeforeRemoval.is_enabled() {
            let verdict = applicant.ask(Condition::Unusable).await;
            answers.log(&verdict);
            match verdict {
                Verdict::SetAside => break,
                // After an exit, a service manager would start it again.
                Verdict::Taken => std::future::pending::<()>().await,
                _ => tokio::time::sleep(ASK_INTERVAL).await,
            }
        }
    };
    tokio::select! {
        biased;
        () = asking => {}
        () = applicant.turn_peers_away() => {}
    }
    set_aside::order(dir)
}

/// Replaces this process by a new start with the same arguments and `umask`, so that no thread or memory
/// of the old directory is left. Returns only if that is impossible.
pub(super) fn restart(file: Option<&Path>, umask: Mode) {
    let arguments: Vec<_> = std::env::args_os().collect();
    let exec = |program: &Path| {
        let mut command = Command::new(program);
        command.arg0(arguments.first().map_or(program.as_os_str(), |it| it));
        command.args(arguments.iter().skip(1)).exec()
    };
    // A pipe would be empty by now, and the node would start with other options.
    let error = if arguments.iter().any(|it| it == "-") || file.is_some_and(|it| !it.is_file()) {
        io::Error::other("its configuration came from a pipe")
    } else {
        logging::flush();
        rustix::process::umask(umask);
        // The path keeps the name of the process, but an upgrade may have removed that file.
        drop(std::env::current_exe().map(|program| exec(&program)));
        exec(Path::new("/proc/self/exe"))
    };
    warn!(%error, "this node cannot restart itself; start it again to continue its repair");
}
