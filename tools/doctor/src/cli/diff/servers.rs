//! The flags of `diff` for two running servers.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::base::duration;
use crate::base::error::DoctorError;
use crate::ops::diff::servers::Limits;
use crate::ops::live::server::{Endpoint, Login};

#[derive(Args, Debug)]
pub(crate) struct LimitArguments {
    /// How many times to reread a key that differs
    #[arg(long, value_name = "NUMBER", default_value_t = 5)]
    rechecks: u32,
    /// The pause before each of those reads
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration::parse)]
    recheck_interval: Duration,
    /// By how much the expiry times of equal keys may differ
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration::parse)]
    ttl_tolerance: Duration,
    /// Stop when more keys than this differ
    #[arg(long, value_name = "NUMBER", default_value_t = 10_000)]
    differences_max: usize,
}

#[derive(Args, Debug)]
pub(super) struct ServerArguments {
    #[command(flatten)]
    pub(super) limits: LimitArguments,
    #[command(flatten, next_help_heading = "Connection")]
    login: Login,
    /// Like --password-file, for the first server only
    #[arg(long, value_name = "FILE")]
    first_password_file: Option<PathBuf>,
    /// Like --cacert, for the first server only
    #[arg(long, value_name = "FILE")]
    first_cacert: Option<PathBuf>,
    /// Like --cert, for the first server only
    #[arg(long, value_name = "FILE", requires = "first_key")]
    first_cert: Option<PathBuf>,
    /// The private key of that certificate
    #[arg(long, value_name = "FILE", requires = "first_cert")]
    first_key: Option<PathBuf>,
    /// Like --password-file, for the second server only
    #[arg(long, value_name = "FILE")]
    second_password_file: Option<PathBuf>,
    /// Like --cacert, for the second server only
    #[arg(long, value_name = "FILE")]
    second_cacert: Option<PathBuf>,
    /// Like --cert, for the second server only
    #[arg(long, value_name = "FILE", requires = "second_key")]
    second_cert: Option<PathBuf>,
    /// The private key of that certificate
    #[arg(long, value_name = "FILE", requires = "second_cert")]
    second_key: Option<PathBuf>,
}

impl ServerArguments {
    pub(super) fn endpoints(
        &self,
        first: &str,
        second: &str,
    ) -> Result<[Endpoint; 2], DoctorError> {
        let login = |urls, files: [&Option<PathBuf>; 4]| {
            self.login.for_first_of(urls, files.map(Option::as_ref))
        };
        let first_login = login(
            [first, second],
            [
                &self.first_password_file,
                &self.first_cacert,
                &self.first_cert,
                &self.first_key,
            ],
        );
        let second_login = login(
            [second, first],
            [
                &self.second_password_file,
                &self.second_cacert,
                &self.second_cert,
                &self.second_key,
            ],
        );
        let first = Endpoint::new("the first server", first, &first_login)?;
        let second = Endpoint::new("the second server", second, &second_login)?;
        if first.address().database.is_some() != second.address().database.is_some() {
            return Err(DoctorError::Usage(
                "name a database in both URLs, or in neither".to_owned(),
            ));
        }
        Ok([first, second])
    }
}

impl LimitArguments {
    pub(crate) const fn limits(&self) -> Limits {
        Limits {
            rechecks_count: self.rechecks,
            recheck_interval: self.recheck_interval,
            ttl_tolerance: self.ttl_tolerance,
            differences_max: self.differences_max,
        }
    }
}
