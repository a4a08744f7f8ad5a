//! The decisions of the retention, as tables. The log's time equals its index.

use holdfast_wal::archive::Hold;

use super::super::catalog::tests::with_segments;
use super::*;

const OWNER: [u8; 16] = [1; 16];

fn base(index: u64) -> Base {
    let log_time_ms = index.cast_signed();
    Base { index, log_time_ms }
}

fn history(sequences: std::ops::RangeInclusive<u64>, bases: &[u64]) -> Catalog {
    Catalog {
        bases: bases.iter().map(|&index| (base(index), 25)).collect(),
        ..with_segments(sequences)
    }
}

/// The default history, whose window is 4000 long.
fn default(start_ms: i64, bytes_max: Option<u64>) -> Retention {
    let length_ms = 4000;
    let window = Some(Window {
        start_ms,
        length_ms,
    });
    Retention { window, bytes_max }
}

fn archive(bytes_max: Option<u64>) -> Retention {
    let window = None;
    Retention { window, bytes_max }
}

/// The bases and the first segment that are left.
fn pruned(retention: Retention, mut catalog: Catalog) -> (Vec<u64>, Option<u64>) {
    while let Some((cut, _)) = retention.next_cut(&catalog) {
        catalog.bases.drain(..cut.bases_count);
        catalog.segments.drain(..cut.segments_count);
    }
    let bases = catalog.bases.iter().map(|(base, _)| base.index).collect();
    (bases, catalog.segments.first().map(|(it, _)| it.sequence))
}

#[test]
fn a_history_is_pruned_base_by_base() {
    // 90 bytes of segments and 75 of bases.
    let whole = history(1..=9, &[250, 550, 799]);
    for (retention, bases, first) in [
        (default(249, None), vec![250, 550, 799], Some(1)),
        (default(250, None), vec![250, 550, 799], Some(3)),
        (default(549, None), vec![250, 550, 799], Some(3)),
        (default(550, None), vec![550, 799], Some(6)),
        (default(9999, None), vec![799], Some(9)),
        (default(0, Some(165)), vec![250, 550, 799], Some(1)),
        (default(0, Some(144)), vec![550, 799], Some(6)),
        (default(0, Some(34)), vec![], None),
        (archive(None), vec![250, 550, 799], Some(1)),
        (archive(Some(144)), vec![550, 799], Some(6)),
        (archive(Some(1)), vec![799], Some(9)),
    ] {
        let left = pruned(retention, whole.clone());
        assert_eq!(left, (bases, first), "{retention:?}");
    }
}

#[test]
fn segments_without_a_base_go_only_where_there_is_a_limit() {
    let cut_short = history(2..=9, &[550]);
    for (retention, first) in [
        (default(0, None), 6),
        (archive(Some(1000)), 6),
        (archive(None), 2),
    ] {
        let left = pruned(retention, cut_short.clone());
        assert_eq!(left, (vec![550], Some(first)), "{retention:?}");
    }
}

#[test]
fn an_archive_without_bases_loses_only_the_segments_over_its_limit() {
    let upgraded = Catalog {
        bases_since: 8,
        ..history(2..=9, &[750])
    };
    for (bytes_max, first) in [(None, 2), (Some(80), 2), (Some(79), 3), (Some(30), 7)] {
        let left = pruned(archive(bytes_max), upgraded.clone());
        assert_eq!(left, (vec![750], Some(first)), "{bytes_max:?}");
    }
}

#[test]
fn a_snapshot_becomes_a_base_only_for_a_reason() {
    let (usual, short, long) = (default(0, None), 3..=3, 3..=9);
    for (why, retention, segments, gapless_from, owner, want) in [
        ("none", usual, short.clone(), 0, OWNER, None),
        ("a gap", usual, short.clone(), 251, OWNER, Some(900)),
        ("a later gap", usual, short.clone(), 950, OWNER, Some(1249)),
        ("a cluster", usual, short.clone(), 0, [2; 16], Some(900)),
        ("much log", usual, long.clone(), 0, OWNER, Some(900)),
        ("much log", archive(None), long, 0, OWNER, Some(900)),
        (
            "idle",
            default(900, None),
            short.clone(),
            0,
            OWNER,
            Some(900),
        ),
        (
            "full",
            archive(Some(30)),
            short.clone(),
            0,
            OWNER,
            Some(900),
        ),
        ("too large", default(0, Some(24)), short, 251, OWNER, None),
    ] {
        let snapshots = [900, 1249].map(|index| Candidate {
            base: base(index),
            bytes: 25,
            owner,
        });
        let catalog = history(segments, &[250]);
        let next = retention.next_base(&catalog, gapless_from, Some(OWNER), &snapshots);
        assert_eq!(next.map(|it| it.base.index), want, "{why}");
    }
}

#[test]
fn large_bases_are_a_whole_window_apart() {
    for (bytes_max, index, want) in [
        (200, 1249, false),
        (200, 1250, true),
        (199, 4249, false),
        (199, 4250, true),
    ] {
        let next = Candidate {
            base: base(index),
            bytes: 25,
            owner: OWNER,
        };
        let is_spaced = default(0, Some(bytes_max)).is_spaced(base(250), next);
        assert_eq!(is_spaced, want, "{bytes_max} {index}");
    }
}

#[test]
fn a_step_of_the_wall_clock_does_not_age_the_history() {
    assert_eq!(trusted_time(9000, 100, Some(50)), 100);
    assert_eq!(trusted_time(20, 100, None), 20);
    assert_eq!(trusted_time(9000, 100, Some(8000)), 8000);
}

#[test]
fn a_bounded_archive_gets_one_base_while_it_has_baseless_segments_and_never_stays_stuck() {
    let own = history(3..=9, &[250]);
    let upgraded = Catalog {
        bases_since: 5,
        ..own.clone()
    };
    let next = [Candidate {
        base: base(900),
        bytes: 25,
        owner: OWNER,
    }];
    let (within, over) = (archive(Some(95)), archive(Some(94)));
    assert_eq!(over.next_base(&upgraded, 0, Some(OWNER), &next), None);
    assert_eq!(over.cut_on_full_disk(&upgraded), Some(Cut::ONE_SEGMENT));
    assert_eq!(over.cut_on_full_disk(&own), Some(Cut::everything(&own)));
    assert_eq!(within.cut_on_full_disk(&own), None);
}

#[test]
fn a_hold_keeps_its_base_and_the_one_before_beyond_both_limits() {
    for (index, bases, first) in [
        (0, vec![250, 550, 799], 1),
        (549, vec![250, 550, 799], 1),
        (550, vec![250, 550, 799], 3),
        (850, vec![550, 799], 6),
    ] {
        let granted_ms = Some(0);
        let held = Catalog {
            holds: vec![Hold { index, granted_ms }],
            ..history(1..=9, &[250, 550, 799])
        };
        for retention in [default(9999, None), default(0, Some(1)), archive(Some(1))] {
            assert_eq!(
                pruned(retention, held.clone()),
                (bases.clone(), Some(first)),
                "{index} {retention:?}"
            );
        }
    }
}

#[test]
fn a_base_after_a_gap_or_a_long_time_is_not_thinned_out() {
    let catalog = history(1..=9, &[99, 199, 299, 899]);
    for (gapless_from, window_ms, want) in [
        (0, 700, Some(199)),
        (199, 700, Some(299)),
        (199, 699, None),
        (200, 700, None),
    ] {
        let found = redundant_base(&catalog, gapless_from, Duration::from_millis(window_ms));
        assert_eq!(found, want.map(base), "{gapless_from} {window_ms}");
    }
}

/// Writes steadily, with a snapshot after each segment. Returns the least log that a cut has left.
fn least_log_bytes(layout: Layout, bytes_max: u64) -> u64 {
    let window = Some(Window {
        start_ms: 0,
        length_ms: i64::MAX,
    });
    let retention = Retention {
        window,
        bytes_max: Some(bytes_max),
    };
    let (mut catalog, mut left) = (Catalog::default(), Vec::new());
    for sequence in 2..bytes_max / 2 {
        catalog.segments.extend(with_segments([sequence]).segments);
        let snapshot = Candidate {
            base: base(100 * sequence - 1),
            bytes: layout.base_bytes,
            owner: OWNER,
        };
        let next = retention.next_base(&catalog, 0, Some(OWNER), &[snapshot]);
        catalog.bases.extend(next.map(|it| (it.base, it.bytes)));
        while let Some((cut, reason)) = retention.next_cut(&catalog) {
            if let Some(base) = redundant_base(&catalog, 0, Duration::MAX) {
                catalog.bases.retain(|(it, _)| *it != base);
                continue;
            }
            catalog.bases.drain(..cut.bases_count);
            catalog.segments.drain(..cut.segments_count);
            left.extend((reason == Reason::Size).then(|| catalog.segment_bytes()));
        }
    }
    left.into_iter().min().expect("the limit was reached")
}

#[test]
fn the_size_that_the_forecast_asks_for_keeps_the_log_of_the_window() {
    let layout = Layout { base_bytes: 100 };
    for log_bytes in [100, 150, 250, 400, 700, 1000, 2500, 6000] {
        let kept_bytes = least_log_bytes(layout, layout.total_bytes(log_bytes));
        let close = log_bytes..=log_bytes + 3 * layout.base_bytes;
        assert!(close.contains(&kept_bytes), "{kept_bytes} for {log_bytes}");
    }
}
