//! The forms of a plan's lines, for the error about a line that has none of them.

pub(super) const SETTINGS: &str = "seed N, nodes N, shards N, spare-shards N, level N, option NODES NAME [VALUE], \
    workload NAME PAUSE, requests KIND ..., tick N, busy PERCENT, log-cache BYTES, event-queue BYTES, overlap, \
    bug NAME, catches NAME RULE, fails RULE, long";

pub(super) const STEPS: &str = "cut A B, block A B, lose A B PERCENT, delay A B MIN MAX, reset A B, half-reset A B, \
    mute A B WAY, slow A B WAY TIME, no-dial A, no-names A, slow-handshake A TRIPS TIME, kill A, stop A [COMMAND], power-cut A, \
    hard-cut A, tear A N, pause A, lag A, starve A TIME, campaign A, clock A OFFSET, clock-rate A RATE, \
    slow-disk A TIME, fail-sync A, fill-disk A, stall-disk A, wipe A, damage A WHAT, keep A [NAME], restore A [NAME], \
    clone A, twin A, start A [FLAG ...], option A NAME [VALUE], unset A NAME, move A, grow A, relocate A, boot-old A, \
    add A, promote A, remove A, replace A, transfer A, add-shard A, lead A, save A [COMMAND], write A KIB, \
    limit-memory A KEYS POLICY, tell A COMMANDS, send NAME A COMMANDS, expect NAME TEXT, close NAME, \
    ask NAME A COMMANDS => TEXT, repeat-offer A B, when CONDITION, await CONDITION, check CONDITION, quiet, heal, set-up";

pub(super) const CONDITIONS: &str = "up A, ready A, member A, voter A, candidate A, elected A, serves A, leased A, \
    behind A, ahead A, follows A, saved A, purged A, volumes-intact A, set-aside A N, time A OFFSET, logged NAME VALUE N, \
    unnoticed A, alarmed A, replaced A, resumed, together, whole, moving, stage A NAME, owns A SLOT, state NAME, reached NAME N, \
    says A TEXT, reply A COMMANDS => TEXT, not CONDITION";

/// The form that has this name, or else all names.
pub(super) fn usage(forms: &str, name: &str) -> String {
    let named = forms
        .split(", ")
        .map(|form| (form.split_once(' ').map_or(form, |it| it.0), form));
    match named.clone().find(|it| it.0 == name) {
        Some((_, form)) => format!("usage: {form}"),
        None => {
            let names = Vec::from_iter(named.map(|it| it.0));
            format!("{name:?} is none of {}", names.join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_is_in_the_manual() {
        let path = crate::plan::folder().join("../../../docs/internals/simulation.md");
        let manual = std::fs::read_to_string(path).unwrap();
        for form in [SETTINGS, STEPS, CONDITIONS].join(", ").split(", ") {
            assert!(manual.contains(&format!("`{form}`")), "{form}");
        }
    }
}
