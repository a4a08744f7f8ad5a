//! Fuzzes the listpack, intset and LZF decoders, and modifies the collections that they accept.
#![no_main]

#[allow(dead_code, reason = "each target asks for one of the properties")]
#[path = "../properties.rs"]
mod properties;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    properties::blocks(bytes);
});
