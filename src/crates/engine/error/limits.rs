//! Which errors stand for a limit that Redis lacks. A script or transaction that gets one rolls back.

use super::{CommandError, JsonError};

impl CommandError {
    /// Whether a limit on work or size has stopped a command that Redis would have run.
    #[must_use]
    pub const fn is_own_limit(&self) -> bool {
        matches!(
            self,
            Self::OutputTooLarge
                | Self::ScriptEffectsTooLarge
                | Self::SearchTooLong(_)
                | Self::Json(JsonError::TooLarge | JsonError::TooManySteps)
        )
    }
}
