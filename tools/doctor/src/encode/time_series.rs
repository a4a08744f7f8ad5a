//! Decodes time series, which files store as module values, and re-encodes them for Redis's module.

use holdfast_engine::values::time_series::TimeSeries;

use crate::model::{Item, Value};

/// Decodes a value as a time series. `None` if it has another type or is invalid.
pub(crate) fn series_of(value: &Value) -> Option<TimeSeries> {
    let Value::Module { id, payload } = value else {
        return None;
    };
    TimeSeries::of_module(*id, payload).ok().flatten()
}

/// Converts a time series from Holdfast's snapshot encoding to that of Redis's module. Other items
/// are unchanged.
pub(crate) fn for_redis(item: &mut Item) {
    let Item::Key(key) = item else {
        return;
    };
    let is_ours = matches!(&key.value, Value::Module { id, .. } if *id == TimeSeries::MODULE_ID);
    if is_ours && let Some(series) = series_of(&key.value) {
        let (id, payload) = series.to_stock(&key.name);
        key.value = Value::Module { id, payload };
    }
}

#[cfg(test)]
mod tests {
    use holdfast_engine::values::time_series::{DuplicatePolicy, Sample};

    use super::*;
    use crate::model::Key;

    #[test]
    fn a_snapshot_series_converts_to_the_redis_module_encoding() {
        let mut series = TimeSeries::default();
        let sample = Sample {
            ms: 1000,
            value: 0.5,
        };
        series.upsert(sample, DuplicatePolicy::Block);
        let mut item = Item::Key(Key {
            database: 0,
            name: b"key".to_vec(),
            expires_at_ms: None,
            idle_seconds: None,
            frequency: None,
            is_blessed: false,
            metadata: Vec::new(),
            value: Value::Module {
                id: TimeSeries::MODULE_ID,
                payload: series.to_record(),
            },
        });
        for_redis(&mut item);
        let Item::Key(converted) = item else {
            panic!("it was a key");
        };
        let own = |value: &Value| matches!(value, Value::Module { id, .. } if *id == TimeSeries::MODULE_ID);
        assert!(!own(&converted.value));
        assert_eq!(converted.value.type_name(), "TSDB-TYPE");
        let found = series_of(&converted.value).expect("a series");
        assert_eq!(found.last(), Some(sample));
    }
}
