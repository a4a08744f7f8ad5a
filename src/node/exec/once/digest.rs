//! The 128-bit digest that tells a retry from a different request under the same key. Digests are
//! stored in records, so what goes into them must not change between versions.
//!
//! A digest covers each command's name and arguments, except for what differs between honest
//! retries:
//!
//! - A script counts by its SHA-1, so that EVAL matches EVALSHA.
//! - A blocked command moves to the next leader with a shorter timeout, and with `$` and `+` of
//!   XREAD resolved. The timeout and the ids of a blocking XREAD are therefore left out.

use holdfast_engine::scripts::ScriptSha;
use sha2::{Digest as _, Sha256};

use crate::client::calls::Queued;
use crate::client::registry::Registered;
use crate::client::{blocked_timeout, keys};

pub(super) const DIGEST_BYTES: usize = 16;

pub(super) type Digest = [u8; DIGEST_BYTES];

pub(super) fn of_command(command: &Registered, arguments: &[&[u8]]) -> Digest {
    let mut hasher = Hasher::default();
    hasher.add_command(command, arguments);
    hasher.finish()
}

/// The digest of the commands that follow ONCE in a transaction.
pub(super) fn of_transaction(commands: &[Queued]) -> Digest {
    let mut hasher = Hasher::default();
    hasher.add(b"multi");
    for queued in commands {
        hasher.add_command(queued.command(), &queued.arguments());
    }
    hasher.finish()
}

#[derive(Default)]
struct Hasher(Sha256);

impl Hasher {
    fn add_command(&mut self, command: &Registered, arguments: &[&[u8]]) {
        self.add_count(arguments.len());
        let script = arguments.get(1).copied().unwrap_or_default();
        let (name, sha) = match command.full_name {
            "eval" => ("evalsha", Some(ScriptSha::of(script))),
            "eval_ro" => ("evalsha_ro", Some(ScriptSha::of(script))),
            name @ ("evalsha" | "evalsha_ro") => (name, ScriptSha::read(script)),
            name => (name, None),
        };
        self.add(name.as_bytes());
        let timeout_at = blocked_timeout::position(arguments);
        let ids_from = match timeout_at {
            Some(_) if name == "xread" => keys::accesses(command, arguments)
                .last()
                .map_or(usize::MAX, |(at, _)| at + 1),
            _ => usize::MAX,
        };
        for (at, argument) in arguments.iter().enumerate().skip(command.name_words) {
            match &sha {
                Some(sha) if at == 1 => self.add(sha.as_str().as_bytes()),
                _ if Some(at) == timeout_at || at >= ids_from => self.add(b""),
                _ => self.add(argument),
            }
        }
    }

    fn add(&mut self, bytes: &[u8]) {
        self.add_count(bytes.len());
        self.0.update(bytes);
    }

    fn add_count(&mut self, count: usize) {
        self.0.update((count as u64).to_le_bytes());
    }

    fn finish(self) -> Digest {
        let hash = self.0.finalize();
        std::array::from_fn(|at| hash[at])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::registry::Registry;

    fn digest(line: &str) -> Digest {
        let arguments: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let registry = Registry::new();
        of_command(registry.find(&arguments).command().expect(line), &arguments)
    }

    #[test]
    fn only_retries_have_the_same_digest() {
        let sha = ScriptSha::of(b"return").as_str().to_uppercase();
        for (first, second, is_same) in [
            ("INCR a", "incr a", true),
            ("INCR a", "INCR A", false),
            ("INCR a", "DECR a", false),
            ("SET ab c", "SET a bc", false),
            ("SCRIPT LOAD x", "script load x", true),
            ("EVAL return 0", &format!("EVALSHA {sha} 0"), true),
            ("EVAL_RO return 0", &format!("EVALSHA_RO {sha} 0"), true),
            ("EVAL return 0", "EVAL_RO return 0", false),
            ("EVAL return 0 a", "EVAL return 0 b", false),
            ("BLPOP a 5", "BLPOP a 4.250", true),
            ("BLPOP a 5", "BLPOP b 5", false),
            ("BLMPOP 5 1 a LEFT", "BLMPOP 1 1 a LEFT", true),
            (
                "XREAD BLOCK 9 STREAMS a $",
                "XREAD BLOCK 1 STREAMS a 1-1",
                true,
            ),
            (
                "XREAD BLOCK 9 STREAMS a $",
                "XREAD BLOCK 9 STREAMS b $",
                false,
            ),
            ("XREAD STREAMS a 0", "XREAD STREAMS a 1", false),
        ] {
            assert_eq!(
                digest(first) == digest(second),
                is_same,
                "{first}, {second}"
            );
        }
    }

    #[test]
    fn the_digest_of_stored_records_does_not_change() {
        let want = 0x8a37_3cdf_dd4d_3a6f_5c4e_0e88_a47a_11ec_u128;
        assert_eq!(u128::from_be_bytes(digest("INCR a")), want);
    }
}
