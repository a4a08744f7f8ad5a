//! The work of a search follows its candidates.

use std::assert_matches;

use holdfast_search::{Limits, SearchError};

use crate::found;
use crate::properties::Sample;

const COUNT: usize = 20_000;

fn logins() -> Sample {
    let mut sample = Sample::empty();
    for number in 0..COUNT {
        let (tags, text) = (
            format!("all,U{number}@example.com"),
            format!("the red fox thing{number}"),
        );
        sample.put(
            &format!("{number:05},"),
            [&tags, &number.to_string(), &text, "same"],
        );
    }
    sample
}

#[test]
fn a_selective_search_takes_few_steps_in_a_large_index() {
    let mut sample = logins();
    sample.limits.steps_max = 2000;
    for query in [
        "@n:[0 inf] @t:{all} @t:{u77@example.com}",
        "@t:{all} @n:[77 77]",
        "@t:{*example.com} @n:[77]",
        "@t:{u*} @t:{u77@*}",
        "@n:[77 78] -@t:{*8@*}",
        "*hing* @n:[77]",
    ] {
        assert_eq!(found(&sample, query, ""), "00077,", "{query}");
    }
    assert_matches!(sample.search(b"fox", ""), Err(SearchError::TooManySteps(_)));
    sample.limits.steps_max = COUNT;
    assert_eq!(
        found(&sample, r#"@n:[0 inf] "red fox" @n:[77 377]"#, "LIMIT 0 1"),
        "00077,"
    );
}

#[test]
fn counts_and_first_pages_take_few_steps_however_many_match() {
    let mut sample = logins();
    sample.limits.steps_max = 1000;
    for (query, options, total, keys) in [
        ("*", "LIMIT 0 2", COUNT, "00000,00001,"),
        ("*", "SORTBY n DESC LIMIT 1 1", COUNT, "19998,"),
        ("*", "SORTBY y DESC LIMIT 0 1", COUNT, "19999,"),
        ("@t:{all}", "LIMIT 5 1", COUNT, "00005,"),
        ("@n:[10 inf]", "LIMIT 0 1", COUNT - 10, "00010,"),
        ("@n:[5000 (15000]", "LIMIT 0 0", 10_000, ""),
        ("@n:[5000 (15000]", "SORTBY n LIMIT 0 1", 10_000, "05000,"),
        (
            "@n:[5000 (15000]",
            "SORTBY n DESC LIMIT 0 1",
            10_000,
            "14999,",
        ),
    ] {
        assert_eq!(found(&sample, query, options), keys, "{query} {options}");
        let counted = sample.search(query.as_bytes(), options).map(|it| it.total);
        assert_eq!(counted, Ok(total), "{query} {options}");
    }
}

#[test]
fn counts_and_outer_pages_fit_the_default_budget_of_a_million_documents() {
    let mut sample = logins();
    sample.limits.steps_max = Limits::default().steps_max / (1_000_000 / COUNT);
    for query in [
        "*",
        "@t:{all}",
        "@t:{u*}",
        "@t:{*.com}",
        "@n:[0 inf] @n<1e9",
        "fox",
        "fo*",
        "@x:the",
    ] {
        for options in ["LIMIT 0 0", "", "SORTBY n DESC", "LIMIT 19990 10"] {
            let total = sample.search(query.as_bytes(), options).map(|it| it.total);
            assert_eq!(total, Ok(COUNT), "{query} {options}");
        }
    }
}

#[test]
fn a_pattern_matches_and_scores_alike_among_few_and_many_candidates() {
    let sample = logins();
    for (pattern, count) in [
        ("thing7*", 1),
        ("*77", 1),
        ("*ing7*", 1),
        ("*the", 1),
        ("*he", 0),
        ("@t:{u7*}", 1),
    ] {
        let [few, many] = ["@n:[77]", ""].map(|filter| {
            let found = sample.search(
                format!("{pattern} {filter}").as_bytes(),
                "WITHSCORES SORTBY n LIMIT 0 99",
            );
            Vec::from_iter(
                found
                    .unwrap()
                    .hits
                    .into_iter()
                    .find(|it| it.key == b"00077,"),
            )
        });
        assert_eq!((few.len(), few), (count, many), "{pattern}");
    }
}
