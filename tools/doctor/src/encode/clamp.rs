//! Moves the numbers that a format's servers would refuse to the nearest ones that they take.
//!
//! Files of other servers, and JSON lines, can hold such numbers. The caller reports each change as a loss.

use crate::model::limits::{FIELD_EXPIRES_AT_MS_MAX, REDIS_FIELD_EXPIRES_AT_MS_MAX};
use crate::model::{Stream, Value};

const FIELD_TTLS: &str = "hash field TTLs beyond Redis's limit, which now end at that limit";
const MEMBER_TTLS: &str = "set member TTLs beyond Redis's limit, which now end at that limit";
const STREAM_COUNTERS: &str =
    "counters of streams that no command can set, which now have the nearest value";

/// Servers read counts as signed numbers.
pub(super) const COUNT_MAX: u64 = i64::MAX.unsigned_abs();

/// The changed value, and the name of its loss. `None` if the value fits.
type Clamped = Option<(Value, &'static str)>;

pub(super) fn for_redis_file(value: &Value) -> Clamped {
    field_ttls(value, REDIS_FIELD_EXPIRES_AT_MS_MAX)
}

pub(super) fn for_commands(value: &Value) -> Clamped {
    match value {
        // RESTORE takes the others as they are.
        Value::Stream(stream) if !stream.has_newest_state() => counters(stream),
        _ => field_ttls(value, FIELD_EXPIRES_AT_MS_MAX),
    }
}

fn field_ttls(value: &Value, ms_max: u64) -> Clamped {
    let is_late = value.deadlines().any(|(_, at_ms)| at_ms > ms_max);
    let mut value = is_late.then(|| value.clone())?;
    value.map_deadlines(|at_ms| Some(ms_max.min(at_ms)));
    let is_set = matches!(value, Value::Set(_));
    Some((value, if is_set { MEMBER_TTLS } else { FIELD_TTLS }))
}

fn counters(stream: &Stream) -> Clamped {
    let (mut meta, mut groups) = (stream.meta, stream.groups.clone());
    if let Some(counters) = &mut meta.counters {
        counters.entries_added = counters.entries_added.max(meta.length).min(COUNT_MAX);
        counters.max_deleted_id = counters.max_deleted_id.min(meta.last_id);
    }
    for group in &mut groups {
        group.entries_read = group.entries_read.map(|it| it.min(COUNT_MAX));
        for pending in &mut group.pending {
            pending.deliveries = pending.deliveries.min(COUNT_MAX);
        }
    }
    (meta != stream.meta || groups != stream.groups).then(|| {
        let clamped = Stream {
            meta,
            groups,
            ..stream.clone()
        };
        (Value::Stream(Box::new(clamped)), STREAM_COUNTERS)
    })
}
