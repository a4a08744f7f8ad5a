//! `OnceKeys`: the ONCE records that would exist without the flush. A request that is recorded while
//! its key is here has run a second time.

use std::collections::HashMap;

use holdfast_engine::keyspace::ONCE_RECORD_TAG;
use holdfast_formats::parse_i64;

use crate::model::{Key, Value};

/// The expiry time of each record, by database and name.
#[derive(Default)]
pub(super) struct OnceKeys(HashMap<(u64, Vec<u8>), i64>);

/// What an effect means for ONCE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Record {
    /// It ends the first run of a request.
    New,
    /// It ends a run that an earlier record would have prevented.
    Repeated,
}

impl OnceKeys {
    /// Notes a key from before the flush. Returns whether it is a record.
    pub(super) fn add_old(&mut self, key: &Key) -> bool {
        let is_record =
            matches!(&key.value, Value::String(bytes) if bytes.starts_with(ONCE_RECORD_TAG));
        if is_record {
            self.0.insert(
                (key.database, key.name.clone()),
                key.expires_at_ms.unwrap_or(i64::MAX),
            );
        }
        is_record
    }

    /// Notes a later effect. Returns `None` unless it writes a record.
    pub(super) fn add_effect(
        &mut self,
        database: u64,
        words: &[&[u8]],
        time_ms: i64,
    ) -> Option<Record> {
        match words {
            [b"SET", name, value, b"PXAT", expiry] if value.starts_with(ONCE_RECORD_TAG) => {
                let earlier = self.0.insert((database, name.to_vec()), parse_i64(expiry)?);
                Some(if earlier >= Some(time_ms) {
                    Record::Repeated
                } else {
                    Record::New
                })
            }
            [command, name] if command.eq_ignore_ascii_case(b"del") => {
                self.0.remove(&(database, name.to_vec()));
                None
            }
            _ => None,
        }
    }
}
