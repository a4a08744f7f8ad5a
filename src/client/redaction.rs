//! Identifies the command arguments that are secrets. The slow log and MONITOR show `(redacted)`
//! instead.

use holdfast_config::options;

/// The replacement for a secret.
pub(crate) const REDACTED: &[u8] = b"(redacted)";

/// Whether the argument at index `at` is a secret.
pub(crate) fn is_secret(arguments: &[&[u8]], at: usize) -> bool {
    let word = |at: usize| arguments.get(at).copied().unwrap_or_default();
    let is = |at: usize, wanted: &[u8]| word(at).eq_ignore_ascii_case(wanted);
    if at == 0 {
        return false;
    }
    if is(0, b"shard") && is(1, b"each") {
        return at >= 2 && is_secret(&arguments[2..], at - 2);
    }
    if is(0, b"auth") {
        return true;
    }
    if is(0, b"acl") {
        let hides_all = is(1, b"setuser") || is(1, b"deluser");
        return at >= 2 && (hides_all || is(1, b"getuser") && at == 2);
    }
    if is(0, b"config") && (is(1, b"set") || is(1, b"set-local")) {
        // Names and values alternate, starting with the third argument.
        let is_value = at >= 3 && at % 2 == 1;
        return is_value
            && options::find(word(at - 1)).is_some_and(|(_, option)| option.is_secret());
    }
    if is(0, b"sentinel") && is(1, b"set") {
        return follows(arguments, at, b"auth-pass", 3, 1);
    }
    if is(0, b"ledger.volume") {
        // It has megabytes of other people's payments.
        return at == 2;
    }
    if is(0, b"once") {
        return at >= 3 && is_secret(&arguments[3..], at - 3);
    }
    if is(0, b"hello") {
        return follows(arguments, at, b"auth", 2, 2);
    }
    if is(0, b"migrate") {
        return follows(arguments, at, b"auth", 6, 1) || follows(arguments, at, b"auth2", 6, 2);
    }
    false
}

/// Whether `at` is one of the `count` arguments after a keyword `word` at index `from` or later.
fn follows(arguments: &[&[u8]], at: usize, word: &[u8], from: usize, count: usize) -> bool {
    (1..=count).any(|distance| {
        at >= from + distance
            && arguments
                .get(at - distance)
                .is_some_and(|found| found.eq_ignore_ascii_case(word))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_secrets_are_redacted() {
        for (line, want) in [
            ("auth user password", "auth ? ?"),
            (
                "HELLO 3 AUTH user password SETNAME me",
                "HELLO 3 AUTH ? ? SETNAME me",
            ),
            (
                "config set port 1 requirepass s",
                "config set port 1 requirepass ?",
            ),
            ("config set cluster-secret s", "config set cluster-secret ?"),
            ("config set masterauth", "config set masterauth"),
            ("acl setuser a >b", "acl setuser ? ?"),
            (
                "config set sentinel-requirepass s",
                "config set sentinel-requirepass ?",
            ),
            ("sentinel set m auth-pass p", "sentinel set m auth-pass ?"),
            ("acl list", "acl list"),
            ("shard each acl setuser a >b", "shard each acl setuser ? ?"),
            ("migrate h 1 k 0 5 AUTH p", "migrate h 1 k 0 5 AUTH ?"),
            ("migrate h 1 k 0 5 AUTH2 u p", "migrate h 1 k 0 5 AUTH2 ? ?"),
            ("migrate h 1 auth 0 5", "migrate h 1 auth 0 5"),
            (
                "ledger.volume w file BEFORE +",
                "ledger.volume w ? BEFORE +",
            ),
            ("once k 5 ledger.volume w f", "once k 5 ledger.volume w ?"),
            ("set auth b", "set auth b"),
        ] {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let shown: Vec<_> = line
                .split(' ')
                .enumerate()
                .map(|(at, word)| if is_secret(&words, at) { "?" } else { word })
                .collect();
            assert_eq!(shown.join(" "), want);
        }
    }
}
