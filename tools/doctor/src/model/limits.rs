//! Values that parse, but make Redis refuse the whole file.
//!
//! The RDB reader accepts them, because a log may hold them in a RESTORE. So each of the doctor's
//! sinks asks here, and they are damage whatever the checksum says.

use holdfast_formats::rdb::{Dialect, Part, ProducerState, Refused};

/// Redis keeps the expiry time of a field or member in 48 bits. Valkey has no such limit.
pub(crate) const REDIS_FIELD_EXPIRES_AT_MS_MAX: u64 = (1 << 48) - 1;
/// Its commands take no later one than this.
pub(crate) const FIELD_EXPIRES_AT_MS_MAX: u64 = (1 << 46) - 1;

/// Refuses a part that is out of range. Without a dialect, only the limits of all servers apply.
pub(crate) fn admit(part: &Part<'_>, dialect: Option<Dialect>) -> Result<(), Refused> {
    match *part {
        Part::StreamProducers(bytes)
            if !ProducerState::parse(bytes).is_some_and(|it| it.has_valid_settings()) =>
        {
            Err(Refused("a stream's IDMP settings are out of range"))
        }
        Part::HashField {
            expires_at_ms: Some(ms),
            ..
        }
        | Part::SetMember {
            expires_at_ms: Some(ms),
            ..
        } if ms > REDIS_FIELD_EXPIRES_AT_MS_MAX && dialect == Some(Dialect::Redis) => {
            Err(Refused("an element's expiry time is out of range"))
        }
        _ => Ok(()),
    }
}
