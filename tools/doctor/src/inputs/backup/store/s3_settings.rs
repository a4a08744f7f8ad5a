//! Configures the S3 client from the `AWS_*` environment variables and the credentials file, and
//! keeps secrets out of its errors.
//!
//! Without credentials `object_store` would ask the instance metadata service and wait for it. That
//! happens here only if the user asks for it.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use std::time::Duration;
use std::{env, fs};

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::{Certificate, ClientOptions, RetryConfig};

use super::s3_credentials::{FILE_VARIABLE, FileCredentials, Part, Variables, text_of};
use super::s3_retry::{RETRY_TIME_DEFAULT, RETRY_TIME_VARIABLE};
use crate::base::duration;
use crate::base::report::shown_path;
use crate::base::stdio::note;

const INSTANCE_CREDENTIALS: &str = "HOLDFAST_INSTANCE_CREDENTIALS";
/// Each of these sets of variables selects a source of credentials.
const CREDENTIALS: [&[&str]; 4] = [
    &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
    &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
    &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
    &[
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    ],
];
/// In order of precedence.
const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
const SECRET_WORDS: [&str; 3] = ["SECRET", "TOKEN", "KEY"];
/// A shorter value is no secret, and hiding it would garble messages.
const SECRET_BYTES_MIN: usize = 6;

/// S3's error codes for a session token that has expired.
const EXPIRED_CODES: [&str; 2] = ["ExpiredToken", "TokenRefreshRequired"];

/// Quick retries of one request. `s3_retry` and `backup --follow` handle longer outages.
const RETRIES_MAX: usize = 5;
const RETRY_TIME_MAX: Duration = Duration::from_secs(15);

/// The variables that concern S3. It has no `Debug`, because it holds secrets.
pub(super) struct S3Settings {
    variables: Variables,
    /// Set if the credentials come from the file.
    file: Option<Arc<FileCredentials>>,
}

impl S3Settings {
    pub(super) fn from_environment() -> Self {
        let as_text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            name.into_string().ok().zip(value.into_string().ok())
        };
        Self::new(env::vars_os().filter_map(as_text))
    }

    /// The file's assignments override the environment, which may be an older copy of them. As in
    /// AWS's tools, its profile is for when the environment has no credentials.
    fn new(environment: impl Iterator<Item = (String, String)>) -> Self {
        let mut variables: Variables = environment.collect();
        let path = PathBuf::from(variables.get(FILE_VARIABLE).cloned().unwrap_or_default());
        let assignments = Part::Assignments.read(&path);
        let has_assignments = !assignments.is_empty();
        variables.extend(assignments);
        variables.retain(|name, value| {
            (name.starts_with("AWS_")
                || [INSTANCE_CREDENTIALS, RETRY_TIME_VARIABLE].contains(&name.as_str()))
                && !value.is_empty()
        });
        let file = FileCredentials::open(&path, Part::Assignments).map(Arc::new);
        let mut settings = Self { variables, file };
        let name = settings.variables.get("AWS_PROFILE");
        let profile = Part::Profile(name.map_or("default", String::as_str).to_owned());
        let profile = FileCredentials::open(&path, profile).map(Arc::new);
        if settings.check_credentials().is_err() {
            settings.file = profile;
        } else if !has_assignments && profile.is_none() {
            warn_of_unusable(&path);
        }
        settings
    }

    /// Builds a client. This sends no request.
    pub(super) fn client(&self, bucket: &str) -> Result<AmazonS3, String> {
        self.check_credentials()?;
        let endpoint = self.endpoint()?;
        #[expect(deprecated, reason = "the alternative is a second crypto library")]
        let provider = rustls::crypto::ring::default_provider();
        // An error means that one is installed already.
        drop(provider.install_default());
        let is_plain = endpoint.is_some_and(|url| url.starts_with("http://"));
        // A machine without root certificates can still use a plain endpoint.
        let needs_roots = !is_plain || self.variables.contains_key("AWS_WEB_IDENTITY_TOKEN_FILE");
        let options = self.client_options()?.with_allow_http(is_plain);
        let mut builder = AmazonS3Builder::new()
            .with_client_options(options.with_no_system_certificates(!needs_roots))
            // Some servers lack DeleteObjects.
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig {
                max_retries: RETRIES_MAX,
                retry_timeout: RETRY_TIME_MAX,
                ..RetryConfig::default()
            });
        // A bucket with Object Lock refuses an upload without a checksum.
        let checksums = self.variables.get("AWS_REQUEST_CHECKSUM_CALCULATION");
        if checksums.is_none_or(|when| !when.eq_ignore_ascii_case("when_required")) {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        for (name, value) in &self.variables {
            if let Ok(key) = name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>() {
                builder = builder.with_config(key, value);
            }
        }
        if let Some(file) = &self.file {
            builder = builder.with_credentials(Arc::<FileCredentials>::clone(file));
        }
        let built = builder.with_bucket_name(bucket).build();
        built.map_err(|error| self.describe(&error))
    }

    /// How long one request may be retried.
    pub(super) fn retry_time(&self) -> Result<Duration, String> {
        let given = self.variables.get(RETRY_TIME_VARIABLE);
        let parsed = given.map_or(Ok(RETRY_TIME_DEFAULT), |it| duration::parse(it));
        parsed.map_err(|why| {
            format!("{RETRY_TIME_VARIABLE} must be a duration such as 90s or 1h: {why}")
        })
    }

    /// Whether the token in the environment has expired. Unlike a role's or a file's, it is never renewed.
    pub(super) fn has_token_expired(&self, error: &object_store::Error) -> bool {
        let text = error.to_string();
        self.file.is_none()
            && self.variables.contains_key("AWS_ACCESS_KEY_ID")
            && element(&text, "Code").is_some_and(|code| EXPIRED_CODES.contains(&code))
    }

    fn check_credentials(&self) -> Result<(), String> {
        let is_set = |name: &&str| self.variables.contains_key(*name);
        let instance = self.variables.get(INSTANCE_CREDENTIALS);
        if self.file.is_some()
            || CREDENTIALS.iter().any(|names| names.iter().all(is_set))
            || instance.is_some_and(|value| value == "yes")
        {
            return Ok(());
        }
        let file = self.variables.get(FILE_VARIABLE);
        let why = file.map_or_else(String::new, |it| {
            format!(" ({})", why_unusable(it.as_ref()))
        });
        Err(format!(
            "no S3 credentials{why}; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or {FILE_VARIABLE} to a readable file that has them, or {INSTANCE_CREDENTIALS}=yes to use the role of this EC2 instance"
        ))
    }

    fn endpoint(&self) -> Result<Option<&str>, String> {
        let set = |name| self.variables.get(name).map(|url| (name, url));
        let Some((name, url)) = ENDPOINTS.into_iter().find_map(set) else {
            return Ok(None);
        };
        let has_scheme = url.starts_with("http://") || url.starts_with("https://");
        let is_plain_text = url.bytes().all(|byte| byte.is_ascii_graphic());
        match has_scheme && is_plain_text && !url.contains('@') && reqwest::Url::parse(url).is_ok()
        {
            true => Ok(Some(url)),
            false => Err(format!(
                "{name} must be a URL such as https://host:port, without a user name or password"
            )),
        }
    }

    fn client_options(&self) -> Result<ClientOptions, String> {
        let Some(path) = self.variables.get("AWS_CA_BUNDLE") else {
            return Ok(ClientOptions::new());
        };
        let pem = fs::read(path).map_err(|error| format!("cannot read AWS_CA_BUNDLE: {error}"))?;
        let certificates = Certificate::from_pem_bundle(&pem)
            .map_err(|error| format!("cannot load AWS_CA_BUNDLE: {error}"))?;
        let roots = certificates.into_iter();
        Ok(roots.fold(ClientOptions::new(), ClientOptions::with_root_certificate))
    }

    /// An error in one line, without secrets. S3's error documents can repeat the request's
    /// headers, so only their code and message are kept.
    pub(super) fn describe(&self, error: &(dyn std::error::Error + 'static)) -> String {
        let mut text = error.to_string();
        if let Some(code) = element(&text, "Code") {
            text = format!("{code}: {}", element(&text, "Message").unwrap_or_default());
        } else if let Some(cause) = std::iter::successors(error.source(), |e| e.source()).last() {
            let cause = cause.to_string();
            if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        let mut secrets = self.file.as_ref().map_or_else(Vec::new, |it| it.secrets());
        for (name, value) in &self.variables {
            if SECRET_WORDS.iter().any(|word| name.contains(word)) {
                secrets.push(value.clone());
            }
        }
        for secret in secrets.iter().filter(|it| it.len() >= SECRET_BYTES_MIN) {
            text = text.replace(secret, "(hidden)");
        }
        text.replace(char::is_control, " ")
    }
}

/// Otherwise it would show only when the environment's credentials are revoked.
fn warn_of_unusable(path: &Path) {
    static WARNING: Once = Once::new();
    if !matches!(path.try_exists(), Ok(false)) {
        WARNING.call_once(|| {
            note(&format!(
                "warning: {FILE_VARIABLE}: {}; using the environment",
                why_unusable(path)
            ));
        });
    }
}

/// For a credentials file that has given no credentials.
fn why_unusable(path: &Path) -> String {
    let shown = shown_path(path);
    match text_of(path) {
        Ok(_) => format!("{shown} has neither plain assignments nor the profile's credentials"),
        Err(error) => format!("cannot read {shown}: {error}"),
    }
}

/// The text of an XML element.
fn element<'t>(document: &'t str, name: &str) -> Option<&'t str> {
    let (_, rest) = document.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(variables: &str) -> S3Settings {
        let pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
        S3Settings::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))
    }

    #[test]
    fn credentials_must_be_given_or_asked_for() {
        for (variables, is_enough) in [
            ("", false),
            ("AWS_ACCESS_KEY_ID=a", false),
            ("AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY=", false),
            ("AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b", true),
            ("AWS_WEB_IDENTITY_TOKEN_FILE=f", false),
            ("AWS_WEB_IDENTITY_TOKEN_FILE=f AWS_ROLE_ARN=r", true),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI=u", false),
            ("HOLDFAST_INSTANCE_CREDENTIALS=no", false),
            ("HOLDFAST_INSTANCE_CREDENTIALS=yes", true),
        ] {
            let checked = settings(variables).check_credentials();
            assert_eq!(checked.is_ok(), is_enough, "{variables}");
        }
    }

    #[test]
    fn a_credentials_file_that_gives_none_is_named_with_the_cause() {
        let folder = tempfile::tempdir().expect("a folder");
        fs::write(folder.path().join("other"), "[other]\n").expect("written");
        fs::write(folder.path().join("wide"), b"\xff\xfe[\0").expect("written");
        for (name, want) in [
            ("absent", "No such file"),
            ("", "not a regular file"),
            ("wide", "UTF-8"),
            ("other", "nor the profile's credentials"),
        ] {
            let path = folder.path().join(name);
            let checked =
                settings(&format!("{FILE_VARIABLE}={}", path.display())).check_credentials();
            let error = checked.expect_err(name);
            assert!(error.contains(want), "{error}");
        }
    }

    #[test]
    fn the_environment_ranks_between_the_assignments_and_the_profile_of_a_file() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let profile = "[default]\naws_access_key_id=p\naws_secret_access_key=p\n";
        let both = format!("AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=a\n{profile}");
        let keys = "AWS_ACCESS_KEY_ID=e AWS_SECRET_ACCESS_KEY=e AWS_SESSION_TOKEN=e";
        for (text, variables, of_file) in [
            (profile, "", "pp"),
            (profile, "AWS_PROFILE=other", ""),
            (profile, keys, ""),
            (profile, "AWS_WEB_IDENTITY_TOKEN_FILE=f AWS_ROLE_ARN=r", ""),
            (both.as_str(), keys, "aa"),
        ] {
            fs::write(&file, text).expect("written");
            let path = file.path().display();
            let found = settings(&format!("{variables} {FILE_VARIABLE}={path}")).file;
            let found = found.map(|it| it.secrets().concat()).unwrap_or_default();
            assert_eq!(found, of_file, "{text} {variables}");
        }
    }

    #[test]
    fn an_endpoint_is_a_url_without_a_password() {
        for url in ["127.0.0.1:1", "http://", "http://a:sesame@127.0.0.1:1"] {
            let settings = settings(&format!("AWS_ENDPOINT_URL={url}"));
            let error = settings.endpoint().expect_err(url);
            assert!(!error.contains("sesame"), "{error}");
        }
    }

    #[test]
    fn errors_hold_no_secrets() {
        let settings = settings("AWS_SESSION_TOKEN=open-sesame");
        let describe = |text: &str| settings.describe(&std::io::Error::other(text));
        assert_eq!(describe("bad\nopen-sesame"), "bad (hidden)");
        let document = "403: <Error><Code>Denied</Code><Message>No</Message><Request>x</Request>";
        assert_eq!(describe(document), "Denied: No");
    }
}
