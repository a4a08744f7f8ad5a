//! `migrate`: moves a running Redis into Holdfast, or back.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::diff::servers::LimitArguments;
use super::flags::{Shared as _, Takes};
use crate::base::duration;
use crate::base::error::DoctorError;
use crate::base::outcome::Shortfall;
use crate::base::progress::Interrupt;
use crate::ops::live::server::{Endpoint, Login};
use crate::ops::migrate::{self, Goal, Options};

const EXAMPLES: &str = "\
Without a flag it checks, copies and compares, while the clients stay at the source. After any interruption, run it again.
Run only one at a time.

Examples:
  holdfast-doctor migrate redis://old:6379 redis://new:6379
  holdfast-doctor migrate redis://old:6379 redis://new:6379 --cut-over
  holdfast-doctor migrate redis://sentinel:26379 redis://new:6379 --name mymaster --go-back

Exit status:
  0  done; after a cut-over, no old node can take writes, even after a restart
  2  invalid command line
  4  not done; the last lines say which side takes writes, and what to do";

/// Arguments of `migrate`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
#[command(mut_arg("timeout", |timeout| timeout.default_value("10").value_parser(clap::value_parser!(u64).range(1..=86_400))))]
pub(super) struct MigrateArguments {
    /// A primary, a Sentinel, or any node of a Redis Cluster: redis://[[user]:password@]host[:port], or rediss:// for TLS
    source: String,
    /// Any node of Holdfast
    holdfast: String,
    /// Only check, and change nothing
    #[arg(long, group = "goal")]
    check: bool,
    /// Copy if need be, then stop the source's writes and let Holdfast take them
    #[arg(long, group = "goal")]
    cut_over: bool,
    /// End the copy and delete it from Holdfast; only before the cut-over
    #[arg(long, group = "goal")]
    abort: bool,
    /// Let the source take the writes again, after the cut-over
    #[arg(long, group = "goal")]
    go_back: bool,
    /// Create the source's ACL users that Holdfast lacks
    #[arg(long, conflicts_with_all = ["abort", "go_back"])]
    copy_users: bool,
    /// Go on despite a finding: about an old node or Sentinel that you keep from coming back, an option or a user
    #[arg(long, value_name = "HOST:PORT|OPTION|user:NAME")]
    ignore: Vec<String>,
    /// How long a FAILOVER may take
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration::parse)]
    pause_max: Duration,
    /// The primary's name, if the Sentinel watches several
    #[arg(long)]
    name: Option<String>,
    /// The file in which a cut-over of release 0.7.0 has saved the Sentinels' settings
    #[arg(long, takes = Takes::File)]
    sentinel_file: Option<PathBuf>,
    #[command(flatten, next_help_heading = "Connection")]
    login: Login,
    /// A file with the Sentinels' password, if it is not the source's
    #[arg(long, value_name = "FILE")]
    sentinel_password_file: Option<PathBuf>,
    /// Like --password-file, for the source only
    #[arg(long, value_name = "FILE")]
    source_password_file: Option<PathBuf>,
    /// Like --password-file, for Holdfast only
    #[arg(long, value_name = "FILE")]
    holdfast_password_file: Option<PathBuf>,
    #[command(flatten, next_help_heading = "The comparison")]
    limits: LimitArguments,
}

pub(super) fn run(
    arguments: &MigrateArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let goals = [
        (arguments.check, Goal::Check),
        (arguments.cut_over, Goal::CutOver),
        (arguments.abort, Goal::Abort),
        (arguments.go_back, Goal::GoBack),
    ];
    let (urls, file) = (
        [&*arguments.source, &arguments.holdfast],
        &arguments.source_password_file,
    );
    let source = arguments.endpoint("the source's URL", urls, file)?;
    let sentinel = match &arguments.sentinel_password_file {
        None => source.with_login("", ""),
        file => arguments
            .endpoint("the source's URL", urls, file)?
            .without_user(),
    };
    let (urls, file) = (
        [&*arguments.holdfast, &arguments.source],
        &arguments.holdfast_password_file,
    );
    let options = Options {
        goal: goals.iter().find(|it| it.0).map_or(Goal::Copy, |it| it.1),
        source,
        sentinel,
        holdfast: arguments.endpoint("Holdfast's URL", urls, file)?,
        name: arguments.name.clone(),
        sentinel_file: arguments.sentinel_file.clone(),
        copies_users: arguments.copy_users,
        ignored: arguments.ignore.clone(),
        pause_max: arguments.pause_max,
        limits: arguments.limits.limits(),
    };
    Ok(migrate::run(&options, interrupt))
}

impl MigrateArguments {
    fn endpoint(
        &self,
        role: &str,
        urls: [&str; 2],
        password_file: &Option<PathBuf>,
    ) -> Result<Endpoint, DoctorError> {
        let login = self
            .login
            .for_first_of(urls, [password_file.as_ref(), None, None, None]);
        let endpoint = Endpoint::new(role, urls[0], &login)?;
        match endpoint.address().database {
            Some(_) => Err(DoctorError::Usage(format!(
                "{role}: name no database, since all of them move"
            ))),
            None => Ok(endpoint),
        }
    }
}
