//! An operator changes an option, a user or the password several times: by commands, and by edits of the configurations.
//!
//! An edit runs once, at the first start that sees it. So the newest command or first edit is in force at all nodes,
//! whatever older edits and restarts follow it.

use crate::chance::Chance;

const CHANGES_COUNT: (u64, u64) = (3, 6);
const FAULTS: &str = "[||[kill|power-cut|stop] [NODE|NODE|group] for SHORT|save group|transfer follower|cut NODE all for SHORT]";
const SETTLE: &str = "+[20..300] heal\n+20 await ready group";

/// Templates in which `NEW` is a value, and `OLD` the one before it.
struct Subject {
    line: &'static str,
    command: &'static str,
    /// A dialogue that succeeds while the value is in force.
    probe: &'static str,
    /// The steps that leave the cluster open to the workloads.
    end: &'static str,
}

const PASSWORD: Subject = Subject {
    line: "requirepass wordNEW",
    command: "AUTH wordOLD ; CONFIG SET requirepass wordNEW",
    probe: "AUTH wordNEW => OK",
    end: "unset group requirepass\n+0 start group\n+20 await ready group
        +0 await reply FOUNDER AUTH wordNEW ; CONFIG SET requirepass \"\" => OK\n+0 await reply group GET far-key => nil",
};
const USER: Subject = Subject {
    line: "user editor on >wordNEW ~* +@all",
    command: "ACL SETUSER editor reset on >wordNEW ~* +@all",
    probe: "AUTH editor wordNEW => OK",
    end: "",
};
const OPTION: Subject = Subject {
    line: "lfu-decay-time NEW",
    command: "CONFIG SET lfu-decay-time NEW",
    probe: "CONFIG GET lfu-decay-time => time NEW",
    end: "",
};

/// A template that ends with `set-up`.
pub(super) fn draw(chance: &mut Chance) -> String {
    let subject = chance.any(&[&PASSWORD, &PASSWORD, &USER, &OPTION]);
    let mut steps = vec!["+0 await ready group\n+1000 await together".to_owned()];
    // The value in force, the last edit's, and the nodes that have yet to get that. All have two digits.
    let (mut value, mut edited, mut waiting) = (10, 0, Vec::new());
    for _ in 0..chance.between(CHANGES_COUNT.0, CHANGES_COUNT.1) {
        let old = value;
        let by_command = chance.percent(40);
        if by_command || waiting.is_empty() {
            value += 1;
        }
        if by_command {
            let command = filled(subject.command, value, old);
            steps.push(format!("await reply FOUNDER {command} => OK"));
        } else {
            if waiting.is_empty() {
                (edited, waiting) = (value, vec!["n1", "n2", "n3"]);
                chance.shuffle(&mut waiting);
            }
            let (node, line) = (waiting.remove(0), filled(subject.line, edited, old));
            steps.push(format!("option {node} {line}\n+0 [start {node}|stop {node} for 1]\n+0 when not ready {node}\n{SETTLE}"));
        }
        let demand = format!("await reply group {}", filled(subject.probe, value, old));
        steps.push(format!(
            "+[0|300] {demand}\n{FAULTS}\n{SETTLE}\n+300 {demand}"
        ));
        let older = filled(subject.probe, chance.between(10, value - 1), old);
        steps.push(format!("+0 check not reply FOUNDER {older}"));
    }
    steps.push(filled(subject.end, value, value));
    steps.join("\n") + "\n+1200 set-up"
}

fn filled(template: &str, new: u64, old: u64) -> String {
    template
        .replace("NEW", &new.to_string())
        .replace("OLD", &old.to_string())
}
