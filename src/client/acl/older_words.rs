//! The words in which earlier releases stored a user's rules, so that their older peers could parse
//! them. They mean the same as the rules that were given. Today rules are stored as given, but the
//! log may still hold such users, and shards compare users in these words.

use super::categories;
use super::permissions::Permissions;
use super::selector::Selector;
use crate::client::registry::Registry;

/// Whether `stored` has `rules` in older words.
pub(super) fn is_older_form(registry: &Registry, rules: &[u8], stored: &[u8]) -> bool {
    rewritten(registry, rules, Selector::drop_redundant_rules) == stored
        || oldest_form(registry, rules) == stored
}

/// A user's stored rules as shards compare them. The same ACL SETUSER gives the same text here,
/// whichever release stored it. Shards exchange digests of it, so it must not change.
pub(crate) fn compared_form(registry: &Registry, rules: &[u8]) -> Vec<u8> {
    // Each slot move compares all users, so only those that may change are parsed.
    let text = String::from_utf8_lossy(rules);
    let names = categories::BY_PREFIX.map(|(name, _)| name);
    let mut signs = names.into_iter().chain(["+@all +", "-@all -"]);
    if signs.any(|sign| text.contains(sign)) {
        oldest_form(registry, rules)
    } else {
        rules.to_vec()
    }
}

/// Without redundant rules, and with lists of commands for the categories that release 0.1.0 lacked.
fn oldest_form(registry: &Registry, rules: &[u8]) -> Vec<u8> {
    rewritten(registry, rules, |selector| {
        selector.expand_prefix_categories(registry);
        selector.drop_redundant_rules();
    })
}

fn rewritten(registry: &Registry, rules: &[u8], rewrite: impl FnMut(&mut Selector)) -> Vec<u8> {
    let Ok(mut permissions) = Permissions::parse(registry, rules) else {
        return rules.to_vec();
    };
    permissions.all_selectors_mut().for_each(rewrite);
    permissions.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn canonical(registry: &Registry, rules: &str) -> Vec<u8> {
        let parsed = Permissions::parse(registry, rules.as_bytes());
        parsed.unwrap_or_else(|_| panic!("{rules}")).text()
    }

    #[test]
    fn each_stored_form_of_a_user_is_recognized_and_compares_equal() {
        let registry = Registry::new();
        let commands = categories::by_prefix(&registry, b"bloom").expect("a category");
        let listed = String::from_iter(commands.iter().map(|it| format!(" -{}", it.full_name)));
        assert!(listed.starts_with(" -bf.add -bf.card "), "{listed}");
        let given = canonical(&registry, "+@all +atomic -@bloom");
        let at_level_3 = canonical(&registry, "+@all -@bloom");
        let at_level_1 = canonical(&registry, &format!("+@all{listed}"));
        assert!(is_older_form(&registry, &given, &at_level_3));
        assert!(is_older_form(&registry, &given, &at_level_1));
        assert!(!is_older_form(
            &registry,
            &given,
            &canonical(&registry, "+@all")
        ));
        for stored in [&given, &at_level_3, &at_level_1] {
            assert_eq!(compared_form(&registry, stored), at_level_1);
        }
    }
}
