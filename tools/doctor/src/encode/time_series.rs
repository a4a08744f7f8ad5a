//! Decodes time series, which files store as module values, and re-encodes them for Redis's module.

use holdfast_engine::values::time_series::TimeSeries;

use crate::model::{Item, Value};

/// The time series that a value is, if it is one that can be read.
pub(crate) fn series_of(value: &Value) -> Option<TimeSeries> {
    let Value::Module { id, payload } = value else {
        return None;
    };
    TimeSeries::of_module(*id, payload).ok().flatten()
}

/// Gives a time series that stands as in Holdfast's snapshots the form of Redis's module. Anything else stays as it is.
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
    fn a_series_of_a_snapshot_becomes_one_of_the_module() {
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
