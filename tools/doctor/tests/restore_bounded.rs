//! Restores of states that exceed `--memory`. This is a separate test binary, because the allocator
//! counts the whole process.

#[allow(dead_code, reason = "other tests look at more of it")]
mod world;

use std::assert_matches;

use holdfast_doctor::base::error::DoctorError;
use holdfast_doctor::base::memory_bound::{Bytes, MemoryBound};
use holdfast_doctor::base::os_memory::Counting;
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::encode::format::Form;
use holdfast_doctor::inputs::log::Origin;
use holdfast_doctor::ops::diff::diff;
use holdfast_doctor::ops::restore::{OnDamage, RestoreOptions, Until, restore};
use world::{Dice, World};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Enough to load the largest value of `World`, but not the whole state.
const BOUND: MemoryBound = MemoryBound {
    bytes_max: Bytes(5 << 20),
};
/// Nothing fits.
const TOO_SMALL: MemoryBound = MemoryBound {
    bytes_max: Bytes(1 << 20),
};

#[test]
fn partitioned_restore_matches_in_memory_restore() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    let origin = Origin::open(&world.data, Some(&world.archive), &[]).expect("a data directory");
    let interrupt = Interrupt::default();
    let wish = |index, bound, name: &str| RestoreOptions {
        until: Until::Index(index),
        on_damage: OnDamage::Refuse,
        output: Some(folder.path().join(name)),
        form: Form::Rdb12,
        bound,
    };
    let last = world.last_index();
    let refused = restore(&origin, &wish(last, TOO_SMALL, "none"), &interrupt);
    assert_matches!(refused, Err(DoctorError::MemoryExceeded { .. }));
    let (mut dice, mut parts_max) = (Dice::new(11), 0);
    for index in (0..3).map(|_| 1 + dice.below(last)).chain([last]) {
        let name = format!("parts-{index}");
        let restored = restore(&origin, &wish(index, BOUND, &name), &interrupt).expect("reached");
        let was = world.state(index);
        assert_eq!(restored.digest, was.digest, "index {index}");
        assert_eq!(restored.keys, was.keys, "index {index}");
        parts_max = parts_max.max(restored.parts);
    }
    assert!(parts_max > 1, "all of them fit");
    let whole = wish(last, MemoryBound::NONE, "whole");
    restore(&origin, &whole, &interrupt).expect("reached");
    let difference = diff(
        &folder.path().join("whole"),
        &folder.path().join(format!("parts-{last}")),
        &Default::default(),
        MemoryBound::NONE,
        &interrupt,
    );
    assert!(difference.expect("both are whole").is_none());
}
