//! `ledger close`: writes a sealed period into a folder, which an outsider can check without the database.
//!
//! Every byte of it follows from the entries up to the seal, the period, and the previous close's `SHA256SUMS`.
//! So `verify --against` writes it again, and compares the hashes. A change to any byte needs a new `FORMAT`.

mod folder;
pub(crate) mod verify;

use std::path::Path;

use percent_encoding::{AsciiSet, CONTROLS, percent_encode};

pub(crate) use self::folder::Folder;
use self::folder::{
    CLOSING, ENTRIES, FORMAT, Hashed, MANIFEST, Manifest, OPENING, POSTINGS, PREVIOUS_SUMS, SUMS,
    Seal, Sums,
};
use super::Ledger;
use super::days::{Days, sealed_by};
use super::rows::{Rows, Subject};
use super::tally::Tally;
use crate::base::error::DoctorError;
use crate::base::output_folder::OutputFolder;
use crate::base::stdio::note;
use crate::ops::journal::error::JournalError;

const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// Returns the close's digest. The folder appears only if it is whole.
pub(crate) fn close(
    mut ledger: Ledger<'_>,
    days: &Days,
    previous: Option<&Folder>,
    output: OutputFolder,
) -> Result<String, JournalError> {
    let folder = Some(output.temporary_path());
    let unsealed = || {
        JournalError::Refused(
            "the day is not sealed in this source; send LEDGER.SEAL first".to_owned(),
        )
    };
    let (manifest, mut sums) = write(&mut ledger, days, folder)?.ok_or_else(unsealed)?;
    if let Some(previous) = previous {
        sums.insert(
            PREVIOUS_SUMS,
            Hashed::write_whole(folder, PREVIOUS_SUMS, &previous.sums.text())?,
        );
        if let Some(fault) = verify::broken_link((&manifest, &sums), previous) {
            return Err(JournalError::Damaged(format!(
                "the books do not continue the previous close: {fault}"
            )));
        }
    } else {
        note("there is no --previous, so this close begins with the ledger's first entry");
    }
    let digest = Hashed::write_whole(folder, SUMS, &sums.text())?;
    output.finish()?;
    Ok(digest)
}

/// Writes the files that follow from the books, or only hashes them. `None` if the period is not sealed.
fn write(
    ledger: &mut Ledger<'_>,
    days: &Days,
    folder: Option<&Path>,
) -> Result<Option<(Manifest, Sums)>, JournalError> {
    ledger.check_has(None)?;
    let [opening_file, closing_file, postings_file, entries_file] =
        [OPENING, CLOSING, POSTINGS, ENTRIES].map(|name| Hashed::create(folder, name));
    let mut files = [opening_file?, closing_file?, postings_file?, entries_file?];
    let [opening_file, closing_file, postings_file, entries_file] = &mut files;
    let mut postings = Rows::new(Subject::Postings, postings_file.output())?;
    let mut entries = Rows::new(Subject::Entries, entries_file.output())?;
    let (mut opening, mut closing) = (Tally::default(), Tally::default());
    let (mut previous, mut seal) = (None, None);
    ledger.read_to_seal(days, &mut |entry,
                                     unpacked,
                                     day|
     -> Result<(), DoctorError> {
        if previous.is_some() || days.after.is_none() {
            entries.write(entry, unpacked, None)?;
        }
        if days.contains(day) {
            postings.write(entry, unpacked, Some(day))?;
        }
        for (tally, end, through) in [
            (&mut opening, &mut previous, days.after),
            (&mut closing, &mut seal, days.through),
        ] {
            if Some(day) <= through {
                tally.add(&unpacked.change);
            }
            if end.is_none() && through <= sealed_by(&unpacked.change) {
                *end = through.map(|it| Seal::new(it, entry, unpacked.check));
            }
        }
        Ok(())
    })?;
    let Some(seal) = seal else {
        return Ok(None);
    };
    postings.finish().and(entries.finish())?;
    opening.write(&[], opening_file.output())?;
    closing.write(&[], closing_file.output())?;
    let manifest = Manifest {
        format: FORMAT,
        ledger: percent_encode(ledger.source.name, ESCAPED).to_string(),
        zone: days.zone.iana_name().unwrap_or_default().to_owned(),
        previous,
        seal,
    };
    let mut sums = files
        .into_iter()
        .map(|it| Ok((it.name, it.finish()?)))
        .collect::<Result<_, DoctorError>>()
        .map(Sums)?;
    sums.insert(
        MANIFEST,
        Hashed::write_whole(folder, MANIFEST, &manifest.text())?,
    );
    Ok(Some((manifest, sums)))
}
