//! Who may log in as the default user, for every kind of log, option and loan.

use super::*;
use crate::client::registry::Registry;

fn hash(word: &str) -> PasswordHash {
    PasswordHash::of(word.as_bytes())
}

fn store_with(rules: Option<&[u8]>) -> UserStore {
    let mut store = UserStore::default();
    if let Some(rules) = rules {
        store.set(DEFAULT_USER, rules);
    }
    store
}

/// Starts a single node with this option, and logs what it lacks.
fn start_single(store: &mut UserStore, log_id: u8, word: Option<&str>) -> Vec<PasswordHash> {
    let option = word.map(hash);
    let shared = SharedPassword::new(Group::Single, [log_id; 16], option);
    if shared.is_due(store, option) {
        let rules = option.map(rules_for);
        for note in shared.notes_for(store, rules.as_deref()) {
            store.note_seeded(note.as_bytes());
        }
        match rules {
            Some(rules) => _ = store.set(DEFAULT_USER, &rules),
            None => store.apply_effect(&[b"ACL", b"DELUSER", DEFAULT_USER]),
        }
    }
    passwords_in(&shared.default_rules(store, option)).collect()
}

#[test]
fn a_member_goes_by_the_log_then_its_option_then_a_loan() {
    let earlier = format!("{PREFIX}{} ~* &* +@all", hash("log").to_hex());
    let (shared, rules) = (rules_for(hash("log")), own_rules(Some(hash("log"))));
    let lent = String::from_utf8_lossy(&own_rules(Some(hash("loan")))).into_owned();
    for (logged, expected) in [
        (None, [None, Some("own"), Some("loan"), Some("own")]),
        (
            Some(earlier.as_bytes()),
            ["log", "own", "loan", "own"].map(Some),
        ),
        (Some(&shared), [Some("log"); 4]),
        (Some(&rules), [Some("log"); 4]),
    ] {
        for (number, word) in expected.into_iter().enumerate() {
            let option = (number % 2 == 1).then(|| hash("own"));
            let mut node = SharedPassword::new(Group::Cluster, [1; 16], option);
            if number >= 2 {
                let (lender, rules) = (2, lent.clone());
                node.loan = Loan::Held(LentPassword { lender, rules });
            }
            let rules = node.default_rules(&store_with(logged), option);
            assert_eq!(passwords_in(&rules).next(), word.map(hash), "{number}");
        }
    }
}

#[test]
fn a_single_node_returns_to_its_option_and_a_restored_one_stays_closed() {
    let mut store = UserStore::default();
    for word in [Some("a"), Some("b"), Some("a"), None, Some("a")] {
        assert_eq!(
            start_single(&mut store, 1, word),
            Vec::from_iter(word.map(hash))
        );
    }
    for (word, in_force) in [(None, "a"), (Some("b"), "b"), (None, "b")] {
        assert_eq!(start_single(&mut store, 2, word), [hash(in_force)]);
    }
}

#[test]
fn an_acl_command_never_stores_a_shared_password() {
    let rules = rules_for(hash("word"));
    let permissions = Permissions::parse(&Registry::new(), &rules).expect("valid rules");
    assert!(permissions.accepts(b"word") && permissions.is_unrestricted());
    assert!(is_shared(DEFAULT_USER, &rules));
    assert!(!is_shared(DEFAULT_USER, &permissions.text()));
}

#[test]
fn an_edit_replaces_the_passwords_of_acl_rules_and_nothing_else() {
    let text = |rules: &str| {
        let permissions = Permissions::parse(&Registry::new(), rules.as_bytes());
        permissions.expect("valid rules").text()
    };
    for passwords in ["nopass", ">a >b", ""] {
        let logged = text(format!("on ~k +get (~#x +set) {passwords}").trim());
        let rules = replaced(&store_with(Some(&logged)), &rules_for(hash("c")));
        assert_eq!(rules, text("on ~k +get (~#x +set) >c"));
    }
}
