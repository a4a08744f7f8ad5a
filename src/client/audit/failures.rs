//! [`Failures`]: writes failed logins and denied commands to the server log, at a limited rate, and
//! successful logins too. Clients can cause any number of them. The HTTP thread shares it with the command thread.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use holdfast_http::report::Refusals;
use tracing::{info, warn};

use super::text;
use crate::platform::clock;
use crate::platform::logging::AUDIT;

/// The time to which the limit applies.
pub(crate) const PERIOD: Duration = Duration::from_secs(1);

/// The failures of one node.
#[derive(Debug, Default)]
pub(crate) struct Failures(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// `holdfast-audit-failures-per-second`.
    lines_max: usize,
    /// Each kind has the whole limit, so that strangers cannot hide what users are denied.
    logins: Limiter,
    denials: Limiter,
    successes: Limiter,
}

#[derive(Debug, Default)]
struct Limiter {
    total_count: u64,
    /// The start of the period, and the lines that were written and left out since.
    since: Option<Instant>,
    written_count: usize,
    omitted_count: u64,
}

impl Failures {
    pub(crate) fn set_limit(&self, lines_max: usize) {
        self.state().lines_max = lines_max;
    }

    /// Reports a failed login. Leave out a typed name that is no user's: it may be a password.
    pub(crate) fn login(&self, user: Option<&[u8]>, address: &str, method: &str) {
        let state = &mut *self.state();
        if state.logins.admits(state.lines_max, clock::now()) {
            let user = text(user.unwrap_or(b"(unknown)"));
            warn!(target: AUDIT, event = "login-failed", user, address, method);
        }
    }

    /// Reports a successful login.
    pub(crate) fn success(&self, user: &[u8], address: &str, method: &str) {
        let state = &mut *self.state();
        if state.successes.admits(state.lines_max, clock::now()) {
            info!(target: AUDIT, event = "login", user = text(user), address, method);
        }
    }

    /// Reports a denied command, with the reason and the object as ACL LOG has them.
    pub(crate) fn denial(&self, user: &[u8], address: &str, command: &str, why: (&str, &[u8])) {
        let state = &mut *self.state();
        if state.denials.admits(state.lines_max, clock::now()) {
            let (user, reason, object) = (text(user), why.0, text(why.1));
            warn!(target: AUDIT, event = "denied", user, address, command, reason, object);
        }
    }

    /// Reports how many lines were left out since the last call.
    pub(crate) fn report_omitted(&self) {
        let state = &mut *self.state();
        let failed_logins = std::mem::take(&mut state.logins.omitted_count);
        let denials = std::mem::take(&mut state.denials.omitted_count);
        let logins = std::mem::take(&mut state.successes.omitted_count);
        if failed_logins + denials > 0 {
            warn!(target: AUDIT, event = "omitted", failed_logins, denials, logins);
        } else if logins > 0 {
            info!(target: AUDIT, event = "omitted", failed_logins, denials, logins);
        }
    }

    /// All failures since the start. CONFIG RESETSTAT does not clear them.
    pub(crate) fn counts(&self) -> Refusals {
        let state = self.state();
        Refusals {
            logins_count: state.logins.total_count,
            commands_count: state.denials.total_count,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Limiter {
    fn admits(&mut self, lines_max: usize, now: Instant) -> bool {
        if self.since.is_none_or(|since| now >= since + PERIOD) {
            (self.since, self.written_count) = (Some(now), 0);
        }
        let is_admitted = self.written_count < lines_max;
        self.total_count += 1;
        self.written_count += usize::from(is_admitted);
        self.omitted_count += u64::from(!is_admitted);
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_second_has_its_own_limit_and_the_rest_is_counted() {
        let (mut limiter, start) = (Limiter::default(), Instant::now());
        let admitted = [0, 1, 2, 999, 1000, 1001, 1002]
            .map(|ms| limiter.admits(2, start + Duration::from_millis(ms)));
        assert_eq!(admitted, [true, true, false, false, true, true, false]);
        assert_eq!((limiter.total_count, limiter.omitted_count), (7, 3));
    }
}
