//! A theme is a few features that concern one part of the server. Its plans use those hard, and little else, so they reach
//! states that need several of them at once.

use super::Bias;
use super::features::{Feature, Part};
use crate::chance::Chance;

/// The share of the plans that have no theme, and may mix all features.
const MIXED_PERCENT: u64 = 30;
/// With a theme, the share of the plans that have any other step, at most.
const OTHER_STEP_PERCENT: u64 = 6;

/// Each field lists names of features.
pub(super) struct Theme {
    pub(super) name: &'static str,
    /// All of its plans have these, and the clients of these workloads pause half as long.
    stressed: &'static str,
    /// Half of its plans have each of these.
    frequent: &'static str,
    absent: &'static str,
}

pub(super) const THEMES: &[Theme] = &[
    Theme {
        name: "gentle",
        stressed: "planned",
        frequent: "shards commands subscribers counters caches watchers notifications resenders sentinel",
        absent: "single-node",
    },
    Theme {
        name: "observed",
        stressed: "watchers caches commands",
        frequent: "subscribers notifications changes sessions ledger keys planned eviction kill transfer reset full-disk",
        absent: "",
    },
    Theme {
        name: "resharded",
        stressed: "shards",
        frequent: "caches watchers subscribers notifications commands keys ledger read-leases planned kill transfer",
        absent: "",
    },
    Theme {
        name: "paying",
        stressed: "ledger",
        frequent: "volumes changes watchers kill partition transfer snapshot full-disk eviction clock-step lost-volume",
        absent: "",
    },
    Theme {
        name: "guarded",
        stressed: "logins edits",
        frequent: "users settings lag partition kill shutdown slow-trunk lost-disk read-leases",
        absent: "single-node shards trials bootstrap old-level import",
    },
    Theme {
        name: "leased",
        stressed: "read-leases keys",
        frequent: "five-nodes commands sessions skew lag pause partition one-way pair-cut slow-trunk transfer",
        absent: "single-node",
    },
    Theme {
        name: "failing-over",
        stressed: "keys",
        frequent: "five-nodes commands tails resenders subscribers partition one-way pair-cut reset silence kill transfer",
        absent: "single-node",
    },
    Theme {
        name: "crashing",
        stressed: "short-log snapshot",
        frequent: "keys commands volumes tear power-cut blackout shutdown full-disk slow-disk lost-disk damaged-snapshot",
        absent: "",
    },
    Theme {
        name: "mistimed",
        stressed: "locks sessions clock-step",
        frequent: "keys ledger skew drift blackout kill pause transfer quiet-restart",
        absent: "",
    },
    Theme {
        name: "regrouping",
        stressed: "grow",
        frequent: "keys self-repair shrink address-change lost-disk leftover-flag partition kill rollback copies twin",
        absent: "",
    },
];

impl Theme {
    pub(super) fn choose(chance: &mut Chance, bias: &Bias) -> Option<&'static Self> {
        let is_in = |names: &[String], theme: &Self| names.iter().any(|it| it == theme.name);
        let allowed = Vec::from_iter(THEMES.iter().filter(|it| !is_in(&bias.without, it)));
        let drawn = chance
            .one_of(&allowed)
            .filter(|_| !chance.percent(MIXED_PERCENT));
        allowed
            .into_iter()
            .find(|it| is_in(&bias.with, it))
            .or(drawn)
    }

    /// Whether its only steps are transfers and graceful restarts.
    pub(super) fn is_gentle(&self) -> bool {
        self.name == "gentle"
    }

    pub(super) fn stresses(&self, feature: &Feature) -> bool {
        lists(self.stressed, feature)
    }

    /// The share of its plans with a feature that has the `usual` share without a theme.
    pub(super) fn percent_of(&self, feature: &Feature, usual: u64) -> u64 {
        match feature.part {
            _ if self.stresses(feature) => 100,
            _ if lists(self.frequent, feature) => usual.max(50),
            _ if lists(self.absent, feature) => 0,
            Part::Setting(_) if usual < 100 && feature.templates[0].starts_with("workload") => {
                usual / 3
            }
            Part::Step | Part::Drastic => usual.min(OTHER_STEP_PERCENT),
            Part::Once(_) => usual / 2,
            _ => usual,
        }
    }
}

fn lists(names: &str, feature: &Feature) -> bool {
    names.split(' ').any(|it| it == feature.name)
}

#[cfg(test)]
mod tests {
    use super::super::features::FEATURES;
    use super::*;

    #[test]
    fn a_theme_lists_only_features_and_is_not_named_like_one() {
        let is_feature = |name: &str| FEATURES.iter().any(|it| it.name == name);
        for theme in THEMES {
            assert!(!is_feature(theme.name), "{}", theme.name);
            let lists = [theme.stressed, theme.frequent, theme.absent];
            for name in lists.into_iter().flat_map(str::split_whitespace) {
                assert!(is_feature(name), "{name} of {}", theme.name);
            }
        }
    }
}
