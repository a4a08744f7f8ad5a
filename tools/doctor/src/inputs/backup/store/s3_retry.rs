//! `Retry`: decides whether a failed request to S3 is tried again, and waits for that.
//!
//! `object_store` retries for a second or two by itself. It could go on for longer, but only
//! silently, and a signal would not stop it.

use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use object_store::client::{HttpError, HttpErrorKind};

use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::stdio::note;

pub(super) const RETRY_TIME_VARIABLE: &str = "HOLDFAST_S3_RETRY_TIME";
pub(super) const RETRY_TIME_DEFAULT: Duration = Duration::from_secs(15 * 60);
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// These can come with a status that looks final: 400, or 200 at the end of a multipart upload.
const TRANSIENT_CODES: [&str; 3] = ["RequestTimeout", "SlowDown", "InternalError"];

pub(super) struct Retry {
    /// For one request.
    time_max: Duration,
    interrupt: Interrupt,
    has_connected: AtomicBool,
}

impl Retry {
    pub(super) fn new(time_max: Duration, interrupt: &Interrupt) -> Self {
        Self {
            time_max,
            interrupt: interrupt.clone(),
            has_connected: AtomicBool::new(false),
        }
    }

    pub(super) fn note_connected(&self) {
        self.has_connected.store(true, Ordering::Relaxed);
    }

    /// Whether to repeat a request that was first sent at `began`.
    pub(super) fn is_due(&self, error: &(dyn Error + 'static), began: Instant) -> bool {
        let mut causes = std::iter::successors(Some(error), |&error| error.source());
        let transport = causes.find_map(|cause| cause.downcast_ref::<HttpError>());
        if transport.is_none_or(|error| error.kind() != HttpErrorKind::Connect) {
            self.note_connected();
        }
        let is_transient = match transport {
            // A wrong address or certificate should fail at once.
            Some(_) => self.has_connected.load(Ordering::Relaxed),
            None => {
                matches!(status_of(error), Some(408 | 429 | 500 | 502..=504))
                    || has_transient_code(error)
            }
        };
        is_transient && began.elapsed() < self.time_max
    }

    /// Says what the request waits for, and pauses. A node that imports a backup logs these lines.
    pub(super) fn wait(&self, failure: &dyn Error, began: Instant) -> Result<(), DoctorError> {
        let waited = began.elapsed();
        let (seconds, limit) = (waited.as_secs(), humantime::format_duration(self.time_max));
        note(&format!(
            "waiting for S3 ({seconds}s of {RETRY_TIME_VARIABLE}={limit}): {failure}"
        ));
        let pause = (waited / 2).clamp(PAUSE_MIN, PAUSE_MAX);
        let left = self.time_max.saturating_sub(waited);
        self.interrupt.sleep(pause.min(left))
    }
}

fn has_transient_code(error: &dyn Error) -> bool {
    let text = error.to_string();
    TRANSIENT_CODES
        .iter()
        .any(|code| text.contains(&format!("<Code>{code}</Code>")))
}

/// The HTTP status. `object_store` keeps the type that holds it private.
fn status_of(error: &dyn Error) -> Option<u16> {
    let text = error.to_string();
    text.split_once("status code: ")?.1.get(..3)?.parse().ok()
}
