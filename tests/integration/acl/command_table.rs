//! Checks the declarations of the server's commands against what they do. The engine's commands have
//! `key_access_tests.rs`.

use holdfast::commands::FAMILIES;
use holdfast_engine::command::{Argument, ArgumentKind, Flags, Routing, Spec};

use crate::harness::{Client, Node, expect};

/// Every command that answers at once, and neither ends this server nor calls another.
fn commands() -> Vec<(String, &'static Spec)> {
    let mut all = Vec::new();
    for command in FAMILIES.iter().copied().flatten() {
        let name = command.spec.name;
        all.push((name.to_owned(), &command.spec));
        let subcommands = command.subcommands.iter();
        all.extend(subcommands.map(|it| (format!("{name} {}", it.spec.name), &it.spec)));
    }
    all.retain(|(name, spec)| {
        let replicates = matches!(
            spec.rules().routing,
            Routing::SetsPrimary | Routing::FeedsReplica | Routing::FeedsReplicaOrFunctions
        );
        !replicates && !spec.flags.has(Flags::ACTS_OUTSIDE_LOG) && name != "shutdown"
    });
    all
}

/// The required arguments, with `word` for each that is not a number.
pub(crate) fn sample(arguments: &[Argument], word: &str) -> String {
    let required = arguments.iter().filter(|it| !it.optional);
    let parts = required.map(|argument| {
        let value = match argument.kind {
            ArgumentKind::Token => String::new(),
            ArgumentKind::OneOf(choices) => sample(&choices[..1], word),
            ArgumentKind::Block(parts) => sample(parts, word),
            ArgumentKind::Integer => "1".to_owned(),
            _ if argument.name == "script" => "return".to_owned(),
            _ => word.to_owned(),
        };
        format!("{} {value}", argument.token.unwrap_or_default())
    });
    parts.collect::<Vec<_>>().join(" ")
}

fn replicated_state(admin: &mut Client) -> ([String; 3], usize) {
    let lists = ["DEBUG DIGEST", "ACL LIST", "FUNCTION LIST"].map(|line| admin.ask(line));
    (lists, admin.info("changes_rules"))
}

#[test]
fn server_commands_use_and_change_only_what_they_declare() {
    let node = Node::start_with(&["--enable-debug-command", "yes"]);
    let mut admin = node.client();
    expect(
        &mut admin,
        &[
            ("ACL SETUSER app on nopass ~own* &own +@all", "OK"),
            ("XADD journal 1 f 4f9c-private", "1-0"),
        ],
    );
    let mut logged = Vec::new();
    for ((name, spec), length) in commands().into_iter().zip(2..) {
        let before = replicated_state(&mut admin);
        for word in ["journal", "own"] {
            let mut client = node.client();
            expect(&mut client, &[("AUTH app x", "OK")]);
            // A slow XADD would show its arguments there.
            expect(&mut admin, &[("SLOWLOG RESET", "OK")]);
            let reply = client.ask(&format!("{name} {}", sample(spec.docs.arguments, word)));
            assert!(
                !reply.contains("4f9c-private"),
                "{name} reads a forbidden key"
            );
        }
        if replicated_state(&mut admin) != before {
            let declares =
                [Flags::WRITE, Flags::LOGGED, Flags::MAY_REPLICATE].map(|it| spec.flags.has(it));
            assert!(declares.contains(&true), "{name} changes replicated state");
            assert!(!spec.flags.has(Flags::CHANGES_NOTHING), "{name}");
            logged.push(name.clone());
        }
        admin.ask("XADD journal * f v");
        assert_eq!(
            admin.ask("XLEN journal"),
            format!("{length}"),
            "{name} writes a forbidden key"
        );
    }
    assert!(logged.iter().any(|it| it == "changes create"), "{logged:?}");
}
