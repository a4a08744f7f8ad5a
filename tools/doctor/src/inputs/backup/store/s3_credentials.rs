//! The file that `AWS_SHARED_CREDENTIALS_FILE` names. It is read for each request, so that
//! credentials can change under a running program.
//!
//! Besides AWS's profiles it may hold assignments of `AWS_*` variables, as a service's settings do.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::{BoxFuture, FutureExt as _, ready};
use holdfast_net::without_byte_order_marks;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;

pub(super) const FILE_VARIABLE: &str = "AWS_SHARED_CREDENTIALS_FILE";
/// It stops the read of a file that was given by mistake.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Values by the names of their environment variables.
pub(super) type Variables = BTreeMap<String, String>;

/// A part of the file.
#[derive(Debug)]
pub(super) enum Part {
    /// The assignments before the first profile.
    Assignments,
    Profile(String),
}

impl Part {
    /// An absent or unreadable file sets nothing.
    pub(super) fn read(&self, path: &Path) -> Variables {
        text_of(path).map_or_else(|_| Variables::new(), |text| self.parse(&text))
    }

    fn parse(&self, text: &str) -> Variables {
        let text = String::from_utf8_lossy(without_byte_order_marks(text.as_bytes()));
        let lines = text.lines().map(str::trim);
        let lines = lines.filter(|line| !line.is_empty() && !line.starts_with(['#', ';']));
        let is_setting = |line: &&str| !line.starts_with('[');
        match self {
            Self::Assignments => assignments(lines.take_while(is_setting)).unwrap_or_default(),
            Self::Profile(name) => {
                let header = format!("[{name}]");
                let rest = lines.skip_while(|line| !line.starts_with(&header)).skip(1);
                let pairs = rest
                    .take_while(is_setting)
                    .filter_map(|it| it.split_once('='));
                pairs
                    .map(|(name, value)| (name.trim().to_uppercase(), value.trim().to_owned()))
                    .collect()
            }
        }
    }
}

pub(super) fn text_of(path: &Path) -> io::Result<String> {
    // A pipe can be read only once.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    io::read_to_string(File::open(path)?.take(FILE_BYTES_MAX))
}

/// `None` if it takes a shell to know the values. That shell has then put them into the environment.
fn assignments<'t>(lines: impl Iterator<Item = &'t str>) -> Option<Variables> {
    let mut variables = Variables::new();
    for line in lines {
        let line = line.trim_prefix("export ").trim_start();
        let (name, value) = line.split_once('=')?;
        if !name
            .bytes()
            .all(|it| it.is_ascii_alphanumeric() || it == b'_')
        {
            return None;
        }
        match literal(value) {
            Some(value) => drop(variables.insert(name.to_owned(), value.to_owned())),
            None if name.starts_with("AWS_") => return None,
            None => {}
        }
    }
    Some(variables)
}

/// The value of one word of a shell, if nothing in it is expanded. A comment may follow.
fn literal(text: &str) -> Option<&str> {
    let ((value, rest), special) = match text.split_at_checked(1) {
        Some(("'", inner)) => (inner.split_once('\'')?, ""),
        Some(("\"", inner)) => (inner.split_once('"')?, "$`\\"),
        _ => {
            let end = text.find([' ', '\t']).unwrap_or(text.len());
            (text.split_at(end), "$`\\'\";&|<>()~")
        }
    };
    let is_last = rest.is_empty() || !rest.starts_with('#') && rest.trim_start().starts_with('#');
    (is_last && !value.contains(|it| special.contains(it))).then_some(value)
}

/// Signs each request with what a part of the file holds at that time.
#[derive(Debug)]
pub(super) struct FileCredentials {
    path: PathBuf,
    part: Part,
    /// Used while the file has none, as in the middle of its replacement.
    last: Mutex<Arc<AwsCredential>>,
}

impl FileCredentials {
    /// `None` if that part has no credentials now.
    pub(super) fn open(path: &Path, part: Part) -> Option<Self> {
        Some(Self {
            last: Mutex::new(credential_in(part.read(path))?),
            path: path.to_owned(),
            part,
        })
    }

    /// The values that no message may show.
    pub(super) fn secrets(&self) -> Vec<String> {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let values = [&last.key_id, &last.secret_key].into_iter();
        values.chain(&last.token).cloned().collect()
    }

    fn current(&self) -> Arc<AwsCredential> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(found) = credential_in(self.part.read(&self.path)) {
            *last = found;
        }
        Arc::clone(&last)
    }
}

impl CredentialProvider for FileCredentials {
    type Credential = AwsCredential;

    fn get_credential<'s, 'f>(&'s self) -> BoxFuture<'f, object_store::Result<Arc<AwsCredential>>>
    where
        's: 'f,
    {
        ready(Ok(self.current())).boxed()
    }
}

fn credential_in(mut variables: Variables) -> Option<Arc<AwsCredential>> {
    // The values go into HTTP headers.
    let is_text = |value: &String| !value.is_empty() && !value.contains(char::is_control);
    let mut take = |name: &str| variables.remove(name).filter(is_text);
    Some(Arc::new(AwsCredential {
        key_id: take("AWS_ACCESS_KEY_ID")?,
        secret_key: take("AWS_SECRET_ACCESS_KEY")?,
        token: take("AWS_SESSION_TOKEN"),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_count_unless_they_need_a_shell() {
        for (text, expected) in [
            ("AWS_A=a/b+c=\r\n", Some("a/b+c=")),
            (
                "# c\nFLAGS=\"--keep $K\"\nexport AWS_A='a $b' # c\n",
                Some("a $b"),
            ),
            ("AWS_A=old\nAWS_A=\"a b\"\n[default]\nAWS_A=no", Some("a b")),
            ("AWS_A=a\nAWS_B=$(cat secret)", None),
            ("AWS_A=\"$B\"", None),
            ("AWS_A='a'b", None),
            ("AWS_A=a AWS_B=b", None),
            ("AWS_A='a", None),
            ("if true; then\nAWS_A=a\nfi", None),
        ] {
            let found = Part::Assignments.parse(text).remove("AWS_A");
            assert_eq!(found.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn a_profile_is_read_again_and_outlasts_an_unusable_file() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let write = |text: &str| std::fs::write(&file, text).expect("written");
        let open = || FileCredentials::open(file.path(), Part::Profile("b".to_owned()));
        write("[a]\naws_access_key_id=a\naws_secret_access_key=a\n[b]\naws_access_key_id=b\n");
        assert!(open().is_none());
        write("[b]\naws_access_key_id = 1\naws_secret_access_key = 2\naws_session_token = 3\n");
        let credentials = open().expect("the profile is complete");
        assert_eq!(credentials.secrets(), ["1", "2", "3"]);
        for text in [
            "[b]\naws_access_key_id=4\naws_secret_access_key=5\n",
            "[b]\naws_acc",
        ] {
            write(text);
            assert_eq!(credentials.current().key_id, "4");
            assert_eq!(credentials.secrets(), ["4", "5"]);
        }
    }
}
