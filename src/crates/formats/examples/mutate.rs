//! A mutation fuzzer for stable Rust. It mutates a small corpus and checks the properties in
//! `fuzz/properties.rs`:
//!
//! ```text
//! export CARGO_PROFILE_RELEASE_DEBUG_ASSERTIONS=true CARGO_PROFILE_RELEASE_OVERFLOW_CHECKS=true
//! export CARGO_PROFILE_RELEASE_PANIC=unwind
//! cargo run --release -p holdfast-formats --example mutate -- file|payload|aof|blocks [--minutes N] [--seed N]
//! ```
//!
//! Inputs with a new outcome are kept and mutated further. An input that violates a property is
//! saved as `mutate-<target>.input` in the working directory, and the run fails.

#[path = "../fuzz/properties.rs"]
mod properties;

use std::collections::HashSet;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Longer inputs are truncated, because bugs show within a few values.
const INPUT_BYTES_MAX: usize = 8 << 10;
/// The pool's capacity. When it is full, a new input replaces an old one.
const POOL_COUNT_MAX: usize = 5000;
/// Interesting bytes: length boundaries, type codes, opcodes, RESP markers and line endings.
const TELLING: &[u8] = &[
    0, 1, 2, 4, 9, 10, 11, 13, 14, 16, 17, 18, 19, 20, 21, 24, 25, 0x3F, 0x40, 0x7F, 0x80, 0x81,
    0xC0, 0xC3, 0xEF, 0xF0, 0xF5, 0xF7, 0xFA, 0xFC, 0xFE, 0xFF, b'*', b'$', b'#', b'-', b'\r',
    b'\n',
];

type Property = fn(&[u8]) -> u64;

/// A deterministic pseudorandom number generator.
struct Chance(u64);

impl Chance {
    fn next(&mut self) -> u64 {
        // xorshift64, published by Marsaglia.
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.next() % limit.max(1) as u64).expect("below a usize")
    }
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let target = words.first().map(String::as_str).unwrap_or_default();
    let property: Property = match target {
        "file" => properties::file,
        "payload" => properties::payload,
        "aof" => properties::aof,
        "blocks" => properties::blocks,
        _ => {
            eprintln!("mutate file|payload|aof|blocks [--minutes N] [--seed N]");
            return ExitCode::FAILURE;
        }
    };
    let number = |name: &str, default: f64| {
        let at = words.iter().position(|word| word == name);
        let word = at.and_then(|at| words.get(at + 1));
        word.and_then(|word| word.parse().ok()).unwrap_or(default)
    };
    let time = Duration::from_secs_f64(60.0 * number("--minutes", 1.0));
    let mut chance = Chance(number("--seed", 1.0).to_bits() | 1);
    let mut pool = seeds(target);
    let mut seen: HashSet<u64> = pool.iter().map(|seed| property(seed)).collect();
    let (seeds_count, started) = (pool.len(), Instant::now());
    let mut runs: u64 = 0;
    while started.elapsed() < time {
        let input = mutated(&pool, &mut chance);
        let asked = std::panic::catch_unwind(|| property(&input));
        runs += 1;
        let Ok(signature) = asked else {
            let path = format!("mutate-{target}.input");
            let written = std::fs::write(&path, &input);
            eprintln!("{path}: {written:?}, after {runs} inputs");
            return ExitCode::FAILURE;
        };
        if seen.insert(signature) {
            if pool.len() < POOL_COUNT_MAX {
                pool.push(input);
            } else {
                let at = seeds_count + chance.below(POOL_COUNT_MAX - seeds_count);
                pool[at] = input;
            }
        }
    }
    println!(
        "{target}: {runs} inputs, {} ways to end, nothing found",
        seen.len()
    );
    ExitCode::SUCCESS
}

/// The files of the corpus that a target starts from.
fn seeds(target: &str) -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/seeds");
    let entries = std::fs::read_dir(&folder).expect("the corpus is in the repository");
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    let mut seeds = Vec::new();
    for path in paths {
        let bytes = std::fs::read(&path).expect("a file of the corpus");
        let ending = path.extension().and_then(|ending| ending.to_str());
        match (target, ending) {
            ("file", Some("rdb")) | ("aof", Some("aof" | "manifest")) => seeds.push(bytes),
            ("payload" | "blocks", Some("payload")) => {
                seeds.push(bytes[..bytes.len() - 10].to_vec());
            }
            // Files and payloads encode values alike, so suffixes of a file are useful seeds.
            ("payload" | "blocks", Some("rdb")) => {
                seeds.extend((9..bytes.len()).step_by(7).map(|at| bytes[at..].to_vec()));
            }
            _ => {}
        }
    }
    seeds
}

fn mutated(pool: &[Vec<u8>], chance: &mut Chance) -> Vec<u8> {
    let mut input = pool[chance.below(pool.len())].clone();
    for _ in 0..=chance.below(5) {
        if input.is_empty() {
            input.push(0);
        }
        let at = chance.below(input.len());
        match chance.below(9) {
            0 | 1 => input[at] ^= 1 << chance.below(8),
            2 | 3 => input[at] = TELLING[chance.below(TELLING.len())],
            4 => {
                input[at] = input[at]
                    .wrapping_add(1)
                    .wrapping_sub(2 * (chance.next() & 1) as u8);
            }
            5 => {
                let count = 1 + chance.below(8);
                let bytes = (0..count).map(|_| (chance.next() >> 32) as u8);
                let bytes: Vec<u8> = bytes.collect();
                input.splice(at..at, bytes);
            }
            6 => {
                let end = (at + 1 + chance.below(16)).min(input.len());
                input.drain(at..end);
            }
            7 => {
                let other = &pool[chance.below(pool.len())];
                let from = chance.below(other.len());
                let to = (from + chance.below(200)).min(other.len());
                input.splice(at..at, other[from..to].iter().copied());
            }
            _ if chance.below(4) == 0 => input.truncate(at),
            _ => {}
        }
    }
    input.truncate(INPUT_BYTES_MAX);
    input
}
