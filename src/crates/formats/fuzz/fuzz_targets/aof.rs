//! Fuzzes the AOF reader and the manifest parser.
#![no_main]

#[allow(dead_code, reason = "each target asks for one of the properties")]
#[path = "../properties.rs"]
mod properties;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    properties::aof(bytes);
});
