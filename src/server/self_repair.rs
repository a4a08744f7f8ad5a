//! The part of a self-repair that runs without Raft: a member that cannot use its directory asks to
//! be removed, and its next start sets the files aside. `repair` has the rest.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use holdfast_config::Config;
use holdfast_raft::{Applicant, Condition, Verdict};
use holdfast_wal::mutants::{Mutant, has};
use rustix::fs::Mode;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag::register_conditional_shutdown;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, warn};

use super::ServerError;
use super::shutdown::Signals;
use super::start::Claim;
use crate::platform::anchor::Anchor;
use crate::platform::logging;
use crate::raft_group::peer_options::is_applicant;
use crate::repair::RESTART_CODE;
use crate::repair::applicant::{ASK_INTERVAL, Answers};
use crate::storage::set_aside;

/// How long a signal that has been caught may take to reach its task.
const SIGNAL_DELAY_MAX: Duration = Duration::from_millis(10);

/// The node as it asks for its repair, if it does.
pub(super) fn applicant(config: &Config, claim: &Claim) -> Option<Applicant> {
    let peers = claim.peers.clone();
    let peers = peers.filter(|_| is_applicant(config))?;
    let (id, dir_id) = (claim.identity.node_id, claim.identity.log_id);
    Some(Applicant::new(id, dir_id, peers, config.election_timeout))
}

/// Waits for the removal, or for a signal. Returns the exit code.
pub(super) fn run(
    claim: &Claim,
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
        let ordered = async {
            await_removal(applicant, &claim.anchor).await?;
            exit_on_signals().await;
            Ok(RESTART_CODE)
        };
        tokio::select! {
            biased;
            _ = signals.next() => Ok(0),
            ordered = ordered => ordered.map_err(ServerError::Directory),
        }
    })
}

/// Makes SIGTERM and SIGINT end the process at once, because no task will read them until [`restart`].
/// Returns when the earlier ones have been delivered. The next start continues the repair.
pub(super) async fn exit_on_signals() {
    for signal in [SIGTERM, SIGINT] {
        if let Err(error) = register_conditional_shutdown(signal, 0, Arc::new(true.into())) {
            warn!(%error, signal, "this signal may be lost while the node restarts");
        }
    }
    tokio::time::sleep(SIGNAL_DELAY_MAX).await;
}

/// Asks until the cluster has removed this directory, and makes the next start set it aside.
pub(super) async fn await_removal(applicant: &Applicant, dir: &Anchor) -> io::Result<()> {
    let asking = async {
        if has(Mutant::SetAsideBeforeRemoval) {
            return;
        }
        let mut answers = Answers::default();
        loop {
            let verdict = applicant.ask(Condition::Unusable).await;
            match &verdict {
                Verdict::Unanswered => answers.log_unanswered(),
                answer => answers.log(answer),
            }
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
    set_aside::order(dir.checked_path())
}

/// Replaces this process by a new start with the same arguments and `umask`, so that no thread or memory
/// of the old directory is left. Returns only if that is impossible.
pub(super) fn restart(arguments: &[OsString], file: Option<&Path>, umask: Mode) {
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
