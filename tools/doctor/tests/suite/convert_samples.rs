//! Converting any intact sample to any readable format preserves its keys.

use holdfast_doctor::base::error::DoctorError;
use holdfast_doctor::base::memory_bound::MemoryBound;
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::base::text_options::TextOptions;
use holdfast_doctor::encode::format::Form;
use holdfast_doctor::ops::convert::{Changes, Conversion};
use holdfast_doctor::ops::diff::diff;
use holdfast_doctor::ops::selection::Selection;

use crate::samples;
use crate::samples::{bundled_or_external, rows};

const FORMS: [Form; 7] = [
    Form::Rdb9,
    Form::Rdb10,
    Form::Rdb11,
    Form::Rdb12,
    Form::Valkey80,
    Form::Aof,
    Form::Json,
];

#[test]
fn every_form_holds_the_same_keys() {
    let (mut compared, mut unreadable) = (0, Vec::new());
    let folder = tempfile::tempdir().expect("a folder");
    let (interrupt, all) = (Interrupt::default(), Selection::default());
    let rows = rows(&["fixture", "generated", "aof-base"]);
    for (number, row) in rows.iter().enumerate() {
        let file = &samples::path(&row["file"]);
        for form in FORMS {
            let output = folder.path().join(format!("{number}-{form:?}"));
            let conversion = Conversion {
                inputs: &[file],
                selection: &all,
                form,
                bound: MemoryBound::NONE,
                interrupt: &interrupt,
            };
            let converted =
                match conversion.to_file(TextOptions::default(), &Changes::default(), &output) {
                    Ok(converted) => converted,
                    Err(error) => {
                        let is_said = matches!(
                            error,
                            DoctorError::NothingDone { .. } | DoctorError::Unsupported { .. }
                        );
                        assert!(is_said, "{}: {error}", file.display());
                        unreadable.push(format!("{}: {error}", file.display()));
                        continue;
                    }
                };
            // These third-party samples contain duplicate keys, so no server loads them.
            if converted
                .losses
                .contains_key("values of keys that came before")
            {
                let folder = file.parent().expect("a folder");
                assert!(folder.ends_with("rdrcli"), "{}", file.display());
                continue;
            }
            let difference =
                diff(file, &output, &all, MemoryBound::NONE, &interrupt).expect("both are whole");
            let lost = |what: &str| converted.losses.get(what).map_or(0, |lost| lost.count);
            let lost_keys = lost("vector sets, which only Redis 8 has");
            let lost_of_values = lost("when fields of hashes expire")
                + lost("what streams remember of their producers (IDMP)")
                + lost(holdfast_formats::rdb::RELEASED_ENTRIES)
                + lost("what modules keep beside keys (KEY_META)");
            assert_eq!(
                (difference.only_first.count, difference.only_second.count),
                (lost_keys, 0),
                "{} as {form:?}: {difference:?}",
                file.display()
            );
            assert_eq!(
                difference.different.count,
                lost_of_values,
                "{} as {form:?}: {difference:?}",
                file.display()
            );
            compared += 1;
        }
    }
    unreadable.dedup();
    eprintln!("{compared} compared; not read:\n{}", unreadable.join("\n"));
    let compared_min = bundled_or_external(56, 601);
    assert!(compared >= compared_min, "only {compared} conversions");
}
