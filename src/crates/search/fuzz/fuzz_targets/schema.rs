//! Fuzzes the arguments of FT.CREATE: see `properties::any_schema_takes_any_value`.

#![no_main]

#[path = "../properties.rs"]
#[expect(dead_code, reason = "each target uses one property")]
mod properties;

libfuzzer_sys::fuzz_target!(|input: &[u8]| properties::any_schema_takes_any_value(input));
