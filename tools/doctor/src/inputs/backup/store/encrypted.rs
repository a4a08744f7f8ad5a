//! A store that keeps each base, chunk, volume and journal file as an age file in another store.
//!
//! Callers use the names without the suffix, and see no object that lacks it. The root object and
//! the manifest stay plaintext.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use age::DecryptError;
use age::stream::StreamWriter;

use super::{ENCRYPTED_SUFFIX, Listed, Recipients, Store, Version};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::keys::Keys;

/// age encrypts this much at a time.
const BLOCK_BYTES: u64 = 64 << 10;

pub(super) struct EncryptedStore {
    pub(super) inner: Box<dyn Store>,
    pub(super) keys: Keys,
}

impl Store for EncryptedStore {
    fn location(&self) -> &Path {
        self.inner.location()
    }

    fn keys(&self) -> Option<&Keys> {
        Some(&self.keys)
    }

    fn list(&self, folder: &str) -> Result<Vec<Listed>, BackupError> {
        let strip = |Listed { name, bytes }| {
            let name = name.strip_suffix(ENCRYPTED_SUFFIX)?.to_owned();
            Some(Listed { name, bytes })
        };
        let stored = self.list_as_stored(folder)?;
        Ok(stored.into_iter().filter_map(strip).collect())
    }

    fn list_as_stored(&self, folder: &str) -> Result<Vec<Listed>, BackupError> {
        self.inner.list(folder)
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, BackupError> {
        self.inner.folders(folder)
    }

    fn open(&self, name: &str) -> Result<Box<dyn Read + '_>, BackupError> {
        Ok(self.open_with_recipients(name)?.0)
    }

    fn open_with_recipients(
        &self,
        name: &str,
    ) -> Result<(Box<dyn Read + '_>, Recipients), BackupError> {
        let object = BufReader::new(self.inner.open(&stored_name(name))?);
        let path = self.path_of(name);
        match self.keys.decrypt(object) {
            Ok((reader, recipients)) => Ok((Box::new(reader), recipients)),
            Err(DecryptError::NoMatchingKeys) => Err(BackupError::WrongKey { path }),
            Err(DecryptError::Io(error)) => Err(BackupError::of_stream(path, error)),
            Err(_) => {
                let what = "its age header is invalid".to_owned();
                Err(BackupError::Damaged { path, what })
            }
        }
    }

    fn put(&self, name: &str, content: &mut dyn Read, bytes: u64) -> Result<(), BackupError> {
        let ciphertext = Queue::default();
        let writer = self.keys.encrypt(&ciphertext);
        let mut encrypting = Encrypting {
            plaintext: content,
            writer: Some(writer.map_err(BackupError::io("encrypt", &self.path_of(name)))?),
            ciphertext: &ciphertext,
        };
        self.inner.put(&stored_name(name), &mut encrypting, bytes)
    }

    fn create(&self, name: &str, content: Vec<u8>) -> Result<(), BackupError> {
        let stored = stored_name(name);
        if stored == name {
            return self.inner.create(name, content);
        }
        let buffer = Vec::with_capacity(content.len() + BLOCK_BYTES as usize);
        let ciphertext = self.keys.encrypt(buffer).and_then(move |mut writer| {
            writer.write_all(&content)?;
            writer.finish()
        });
        let ciphertext = ciphertext.map_err(BackupError::io("encrypt", &self.path_of(name)))?;
        self.inner.create(&stored, ciphertext)
    }

    fn sync(&self, name: &str) -> Result<(), BackupError> {
        self.inner.sync(&stored_name(name))
    }

    fn get(&self, name: &str) -> Result<Option<(Vec<u8>, Version)>, BackupError> {
        self.inner.get(name)
    }

    fn swap(&self, name: &str, old: Option<&Version>, new: &[u8]) -> Result<Version, BackupError> {
        self.inner.swap(name, old, new)
    }

    fn delete(&self, names: &[String]) -> Result<(), BackupError> {
        let names: Vec<_> = names.iter().map(|name| stored_name(name)).collect();
        self.inner.delete(&names)
    }

    fn clear_leftovers(&self, is_needless: &dyn Fn(&str) -> bool) -> Result<u64, BackupError> {
        self.inner
            .clear_leftovers(&|name| name.strip_suffix(ENCRYPTED_SUFFIX).is_some_and(is_needless))
    }

    fn path_of(&self, name: &str) -> PathBuf {
        self.inner.path_of(&stored_name(name))
    }
}

/// The encrypted objects are in folders, and the plaintext objects are not.
fn stored_name(name: &str) -> String {
    match name.contains('/') {
        true => format!("{name}{ENCRYPTED_SUFFIX}"),
        false => name.to_owned(),
    }
}

/// Turns age's writer into a reader, one block at a time.
struct Encrypting<'e> {
    plaintext: &'e mut dyn Read,
    /// `None` after the last block.
    writer: Option<StreamWriter<&'e Queue>>,
    ciphertext: &'e Queue,
}

impl Read for Encrypting<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(writer) = &mut self.writer
            && self.ciphertext.is_empty()
        {
            if io::copy(&mut (&mut self.plaintext).take(BLOCK_BYTES), writer)? < BLOCK_BYTES {
                self.writer.take().map(StreamWriter::finish).transpose()?;
            }
        }
        self.ciphertext.0.borrow_mut().read(buffer)
    }
}

/// A buffer that can be read while age's writer holds it.
#[derive(Default)]
struct Queue(RefCell<VecDeque<u8>>);

impl Queue {
    fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }
}

impl Write for &Queue {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
