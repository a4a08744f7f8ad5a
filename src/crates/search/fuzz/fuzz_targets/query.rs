//! Fuzzes the query parser and the search: see `properties::a_query_and_its_negation_split_the_documents`.

#![no_main]

#[path = "../properties.rs"]
#[expect(dead_code, reason = "each target uses one property")]
mod properties;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    properties::a_query_and_its_negation_split_the_documents(input)
});
