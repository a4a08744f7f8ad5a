//! Fuzzes `restore` with an arbitrary body and a valid trailer.
#![no_main]

#[allow(dead_code, reason = "each target asks for one of the properties")]
#[path = "../properties.rs"]
mod properties;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    properties::payload(bytes);
});
