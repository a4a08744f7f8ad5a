//! A store under a prefix of an S3 bucket.
//!
//! A large object is uploaded and downloaded one part at a time. S3 keeps the parts of an
//! interrupted upload out of sight, so each multipart upload has a marker in `uploads/` with its
//! id, by which a later run aborts it.

use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::time::Instant;

use object_store::aws::AmazonS3;
use object_store::multipart::MultipartStore as _;
use object_store::path::Path as Key;
use object_store::{
    Error, GetOptions, GetRange, ObjectMeta, ObjectStore as _, ObjectStoreExt as _, PutMode,
    PutPayload, UpdateVersion,
};
use tokio::runtime::Runtime;

use super::s3_retry::Retry;
use super::s3_settings::S3Settings;
use super::{Access, Listed, S3_SCHEME, Store, Version};
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::inputs::backup::error::BackupError;

const PART_BYTES_MIN: u64 = 8 << 20;
/// S3 allows 10,000 parts. The rest is for content that is larger than announced.
const PARTS_PLANNED_MAX: u64 = 9000;
const DELETES_AT_ONCE: usize = 16;
const ABORT: &str = "abort the upload of";
const UPLOADS_FOLDER: &str = "uploads";
const MARKER_SUFFIX: &str = ".holdfast-upload";
/// An upload of this age is aborted even if its object is still wanted.
const UPLOAD_AGE_MS_MAX: i64 = 24 * 3600 * 1000;

pub(super) struct S3Store {
    location: PathBuf,
    prefix: Key,
    client: AmazonS3,
    settings: S3Settings,
    retry: Retry,
    outlasts_outages: bool,
    runtime: Runtime,
}

impl S3Store {
    /// `address` is the URL without its scheme.
    pub(super) fn new(
        location: &Path,
        address: &str,
        access: &Access,
    ) -> Result<Self, DoctorError> {
        let (bucket, prefix) = address.split_once('/').unwrap_or((address, ""));
        let is_of_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        let is_bucket = bucket.starts_with(char::is_alphanumeric) && bucket.bytes().all(is_of_name);
        let Some(prefix) = Key::parse(prefix).ok().filter(|_| is_bucket) else {
            // The URL is not repeated, because it may hold a password.
            return Err(DoctorError::NothingDone {
                path: S3_SCHEME.into(),
                what: "expected s3://bucket/prefix; the endpoint and the credentials come from the AWS_* variables".to_owned(),
            });
        };
        let location = location.to_path_buf();
        let settings = S3Settings::from_environment();
        let invalid = |what| {
            let path = location.clone();
            DoctorError::NothingDone { path, what }
        };
        let client = settings.client(bucket).map_err(invalid)?;
        let retry_time = settings.retry_time().map_err(invalid)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(DoctorError::io("start a client for", &location))?;
        Ok(Self {
            location,
            prefix,
            client,
            settings,
            retry: Retry::new(retry_time, &access.interrupt),
            outlasts_outages: access.outlasts_outages,
            runtime,
        })
    }

    fn key(&self, name: &str) -> Key {
        let parts = name.split_terminator('/');
        parts.fold(self.prefix.clone(), Key::join)
    }

    /// Runs a request about the object `name`.
    fn call<T>(
        &self,
        doing: &'static str,
        name: &str,
        request: impl AsyncFn() -> Result<T, Error>,
    ) -> Result<T, BackupError> {
        match self.outlasts_outages {
            true => self.call_with_retries(doing, name, request),
            false => self.call_once(doing, name, request()),
        }
    }

    fn call_once<T>(
        &self,
        doing: &'static str,
        name: &str,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, BackupError> {
        let result = self.runtime.block_on(request);
        result
            .inspect(|_| self.retry.note_connected())
            .map_err(|error| self.failure(doing, name, &error))
    }

    /// Outlasts throttling and outages. If only a response was lost, a conditional write or the end
    /// of an upload then fails as in a race, after which callers list the backup again.
    fn call_with_retries<T>(
        &self,
        doing: &'static str,
        name: &str,
        request: impl AsyncFn() -> Result<T, Error>,
    ) -> Result<T, BackupError> {
        let began = Instant::now();
        loop {
            match self.runtime.block_on(request()) {
                Ok(value) => {
                    self.retry.note_connected();
                    return Ok(value);
                }
                Err(error) if self.retry.is_due(&error, began) => {
                    self.retry.wait(&self.failure(doing, name, &error), began)?;
                }
                Err(error) => return Err(self.failure(doing, name, &error)),
            }
        }
    }

    fn failure(&self, doing: &'static str, name: &str, error: &Error) -> BackupError {
        let (path, what) = (self.path_of(name), self.settings.describe(error));
        match error {
            Error::NotFound { .. } if !what.contains("NoSuchBucket") => {
                BackupError::Missing { path }
            }
            Error::Precondition { .. } | Error::AlreadyExists { .. } => {
                BackupError::Conflict { path }
            }
            _ if self.settings.has_token_expired(error) => BackupError::Refused {
                path: self.location.clone(),
                what: format!(
                    "AWS_SESSION_TOKEN has expired ({what}). Start again with new credentials, or use a role, whose tokens are renewed"
                ),
            },
            Error::PermissionDenied { .. } => {
                BackupError::io(doing, &path)(io::Error::new(io::ErrorKind::PermissionDenied, what))
            }
            _ => BackupError::io(doing, &path)(io::Error::other(what)),
        }
    }

    fn objects(&self, folder: &str) -> Result<Vec<ObjectMeta>, BackupError> {
        let key = self.key(folder);
        let listing = async || self.client.list_with_delimiter(Some(&key)).await;
        Ok(self.call("list", folder, listing)?.objects)
    }

    /// Downloads the part of an object that begins at `offset`.
    fn get_part(
        &self,
        name: &str,
        offset: u64,
        e_tag: Option<String>,
    ) -> Result<(ObjectMeta, Vec<u8>), BackupError> {
        let key = self.key(name);
        let options = GetOptions {
            range: Some(GetRange::Bounded(offset..offset + PART_BYTES_MIN)),
            // Parts of two versions of the object would look like damage.
            if_match: e_tag,
            ..GetOptions::default()
        };
        let request = async || {
            let response = self.client.get_opts(&key, options.clone()).await?;
            Ok((response.meta.clone(), response.bytes().await?.into()))
        };
        match offset {
            0 => self.call("read", name, request),
            _ => self.call_with_retries("read", name, request),
        }
    }

    fn is_empty(&self, name: &str) -> bool {
        let object = self.call_once("read", name, self.client.head(&self.key(name)));
        object.is_ok_and(|object| object.size == 0)
    }

    fn put_whole(&self, name: &str, bytes: Vec<u8>) -> Result<(), BackupError> {
        let (key, payload) = (self.key(name), PutPayload::from(bytes));
        self.call("upload", name, || self.client.put(&key, payload.clone()))?;
        Ok(())
    }

    fn put_in_parts(
        &self,
        name: &str,
        mut part: Vec<u8>,
        next_part: &mut dyn FnMut() -> Result<Vec<u8>, BackupError>,
    ) -> Result<(), BackupError> {
        let key = self.key(name);
        let id = self.call("upload", name, || self.client.create_multipart(&key))?;
        let tag = crc32fast::hash(id.as_bytes());
        let marker = format!("{UPLOADS_FOLDER}/{tag:08x}{MARKER_SUFFIX}");
        let upload = || {
            self.put_whole(&marker, format!("{name}\n{id}").into_bytes())?;
            let mut parts = Vec::new();
            while !part.is_empty() {
                let (number, payload) = (parts.len(), PutPayload::from(part));
                let request = || self.client.put_part(&key, &id, number, payload.clone());
                parts.push(self.call_with_retries("upload", name, request)?);
                part = next_part()?;
            }
            let request = || self.client.complete_multipart(&key, &id, parts.clone());
            self.call_with_retries("upload", name, request)
        };
        match upload() {
            Ok(_) => self.delete(&[marker]),
            Err(error) => {
                // If this fails too, the marker stays for a later run.
                let request = self.client.abort_multipart(&key, &id);
                drop(self.finish_abort(self.call_once(ABORT, name, request), marker));
                Err(error)
            }
        }
    }

    fn finish_abort(
        &self,
        aborted: Result<(), BackupError>,
        marker: String,
    ) -> Result<(), BackupError> {
        match aborted {
            Ok(()) | Err(BackupError::Missing { .. }) => self.delete(&[marker]),
            Err(error) => Err(error),
        }
    }
}

impl Store for S3Store {
    fn location(&self) -> &Path {
        &self.location
    }

    fn list(&self, folder: &str) -> Result<Vec<Listed>, BackupError> {
        let listed = |object: ObjectMeta| {
            let (name, bytes) = (object.location.filename()?.to_owned(), object.size);
            Some(Listed { name, bytes })
        };
        Ok(self
            .objects(folder)?
            .into_iter()
            .filter_map(listed)
            .collect())
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, BackupError> {
        let key = self.key(folder);
        let listing = async || self.client.list_with_delimiter(Some(&key)).await;
        let prefixes = self.call("list", folder, listing)?.common_prefixes;
        let names = prefixes.iter().filter_map(Key::filename);
        Ok(names.map(str::to_owned).collect())
    }

    fn open(&self, name: &str) -> Result<Box<dyn Read + '_>, BackupError> {
        let (object, part) = match self.get_part(name, 0, None) {
            // No range of an empty object is valid.
            Err(BackupError::Doctor(DoctorError::Io { .. })) if self.is_empty(name) => {
                return Ok(Box::new(io::empty()));
            }
            first => first?,
        };
        Ok(Box::new(Download {
            store: self,
            name: name.to_owned(),
            object,
            fetched_bytes: part.len() as u64,
            part: Cursor::new(part),
        }))
    }

    fn put(&self, name: &str, content: &mut dyn Read, bytes: u64) -> Result<(), BackupError> {
        let part_bytes = PART_BYTES_MIN.max(bytes / PARTS_PLANNED_MAX);
        let mut next_part = || {
            let mut part = Vec::new();
            match content.take(part_bytes).read_to_end(&mut part) {
                Ok(_) => Ok(part),
                Err(error) => Err(BackupError::of_stream(self.path_of(name), error)),
            }
        };
        let first = next_part()?;
        match (first.len() as u64) < part_bytes {
            true => self.put_whole(name, first),
            false => self.put_in_parts(name, first, &mut next_part),
        }
    }

    fn create(&self, name: &str, content: Vec<u8>) -> Result<(), BackupError> {
        let (key, content) = (self.key(name), bytes::Bytes::from(content));
        let request = async || {
            let (payload, mode) = (content.clone().into(), PutMode::Create.into());
            self.client.put_opts(&key, payload, mode).await
        };
        self.call("create", name, request).map(drop)
    }

    fn get(&self, name: &str) -> Result<Option<(Vec<u8>, Version)>, BackupError> {
        let request = async || {
            let response = self.client.get(&self.key(name)).await?;
            let version = version_of(response.meta.e_tag.clone());
            Ok((response.bytes().await?.to_vec(), version))
        };
        match self.call("read", name, request) {
            Err(BackupError::Missing { .. }) => Ok(None),
            result => result.map(Some),
        }
    }

    fn swap(&self, name: &str, old: Option<&Version>, new: &[u8]) -> Result<Version, BackupError> {
        let mode = old.map_or(PutMode::Create, |old| {
            PutMode::Update(UpdateVersion {
                e_tag: String::from_utf8(old.0.clone()).ok(),
                version: None,
            })
        });
        let (key, payload) = (self.key(name), || new.to_vec().into());
        let request = async || {
            match self
                .client
                .put_opts(&key, payload(), mode.clone().into())
                .await
            {
                // AWS_CONDITIONAL_PUT=disabled, for a server without conditional writes.
                Err(Error::NotImplemented { .. }) => self.client.put(&key, payload()).await,
                result => result,
            }
        };
        Ok(version_of(self.call("upload", name, request)?.e_tag))
    }

    fn delete(&self, names: &[String]) -> Result<(), BackupError> {
        let delete = async |name: &String| match self.client.delete(&self.key(name)).await {
            Err(Error::NotFound { .. }) => Ok(()),
            result => result,
        };
        for group in names.chunks(DELETES_AT_ONCE) {
            let requests = || futures_util::future::try_join_all(group.iter().map(&delete));
            self.call("delete", &group[0], requests)?;
        }
        Ok(())
    }

    fn clear_leftovers(&self, is_needless: &dyn Fn(&str) -> bool) -> Result<u64, BackupError> {
        let mut count = 0;
        for object in self.objects(UPLOADS_FOLDER)? {
            let file = object.location.filename();
            let Some(file) = file.filter(|file| file.ends_with(MARKER_SUFFIX)) else {
                continue;
            };
            let marker = format!("{UPLOADS_FOLDER}/{file}");
            let (text, _) = self.get(&marker)?.unzip();
            let text = String::from_utf8(text.unwrap_or_default()).unwrap_or_default();
            let age_ms = now_ms() - object.last_modified.timestamp_millis();
            if let Some((name, id)) = text.split_once('\n')
                && (is_needless(name) || age_ms > UPLOAD_AGE_MS_MAX)
            {
                let (key, id) = (self.key(name), id.to_owned());
                let request = || self.client.abort_multipart(&key, &id);
                self.finish_abort(self.call(ABORT, name, request), marker)?;
                count += 1;
            }
        }
        Ok(count)
    }
}

fn version_of(e_tag: Option<String>) -> Version {
    Version(e_tag.unwrap_or_default().into_bytes())
}

/// Reads an object by ranges, so that the request timeout applies to one part.
struct Download<'s> {
    store: &'s S3Store,
    name: String,
    object: ObjectMeta,
    fetched_bytes: u64,
    part: Cursor<Vec<u8>>,
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.part.read(buffer)?;
        if count > 0 || buffer.is_empty() || self.fetched_bytes >= self.object.size {
            return Ok(count);
        }
        let e_tag = self.object.e_tag.clone();
        let next = self.store.get_part(&self.name, self.fetched_bytes, e_tag);
        let (_, part) = next.map_err(BackupError::into_io)?;
        self.fetched_bytes += part.len() as u64;
        self.part = Cursor::new(part);
        self.part.read(buffer)
    }
}
