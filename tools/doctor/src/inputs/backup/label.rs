//! `Label`: a stanza in an age header that names the object's recipients, because age's own stanzas are anonymous.
//!
//! The header's MAC covers it, and other programs skip it.

use std::cell::OnceCell;
use std::collections::{BTreeSet, HashSet};

use age::{DecryptError, EncryptError};
use age_core::format::{FileKey, Stanza};

const TAG: &str = "holdfast-recipients";

/// The fingerprints of the recipients. As one more recipient, it writes its stanza.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Label(pub(crate) BTreeSet<String>);

impl age::Recipient for Label {
    fn wrap_file_key(&self, _: &FileKey) -> Result<(Vec<Stanza>, HashSet<String>), EncryptError> {
        let lines = self.0.iter().flat_map(|it| [it, "\n"]);
        let stanza = Stanza {
            tag: TAG.to_owned(),
            args: Vec::new(),
            body: String::from_iter(lines).into_bytes(),
        };
        Ok((vec![stanza], HashSet::new()))
    }
}

/// As the first identity, it reads that stanza. Objects from before release 0.9.0 have none.
#[derive(Default)]
pub(super) struct LabelReader(pub(super) OnceCell<Label>);

impl age::Identity for LabelReader {
    fn unwrap_stanza(&self, stanza: &Stanza) -> Option<Result<FileKey, DecryptError>> {
        if stanza.tag == TAG {
            let text = String::from_utf8_lossy(&stanza.body);
            self.0
                .get_or_init(|| Label(text.lines().map(str::to_owned).collect()));
        }
        None
    }
}
