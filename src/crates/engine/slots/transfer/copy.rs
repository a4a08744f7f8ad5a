//! Encodes the copy of a move, portion by portion. A large key is an upload. Its pieces have no check:
//! the shards compare its digest afterwards.

use bytes::BytesMut;
use holdfast_formats::DecimalBuffer;
use holdfast_resp::encode_command;

use super::{CopyPart, Piece, usage_option};
use crate::commands::generic::bless;
use crate::digest::streamed::ItemSums;
use crate::digest::{self, Digest};
use crate::error::MoveError;
use crate::keyspace::loans::Loan;
use crate::keyspace::outgoing::{KeyHead, Portion};
use crate::keyspace::{DatabaseIndex, Keyspace, STAGING};
use crate::pieces::{self, SharedValue, Step, Upload};

const UPLOAD_ID: &[u8] = b"move";

/// Goes back and forth between the command thread, which fills it, and a thread that encodes.
#[derive(Debug, Default)]
pub struct Copier {
    portion: Option<Portion>,
    /// Of the last portion, whose value is held until its digest is known.
    loan: Option<Loan>,
    keys_count: usize,
    /// Of a key that takes several portions: its next step, and the digest of its items so far.
    unfinished: Option<(Step, ItemSums)>,
}

/// A large key whose digest any thread can compute.
#[derive(Debug)]
pub struct KeyToCompare {
    name: Box<[u8]>,
    expires_at_ms: Option<i64>,
    contents: Contents,
}

#[derive(Debug)]
enum Contents {
    Value(SharedValue),
    Digest(Digest),
}

impl Copier {
    /// Takes the next portion after [`Keyspace::begin_slot_copy`]. Returns whether there is one.
    ///
    /// # Errors
    /// The database was flushed or replaced.
    pub fn fill(&mut self, keyspace: &mut Keyspace) -> Result<bool, MoveError> {
        self.loan = None;
        self.portion = keyspace.next_portion()?;
        Ok(self.portion.is_some())
    }

    /// The memory that its portion holds, including what that shares with the keyspace.
    pub fn bytes(&self) -> usize {
        self.portion.as_ref().map_or(0, Portion::bytes)
    }

    /// The number of keys that it has encoded completely.
    pub const fn keys_count(&self) -> usize {
        self.keys_count
    }

    /// Calls `emit` with the pieces of the portion. Returns the large key that they complete, if any.
    ///
    /// # Errors
    /// `emit` fails.
    pub fn encode<E>(
        &mut self,
        mut emit: impl FnMut(Piece) -> Result<(), E>,
    ) -> Result<Option<KeyToCompare>, E> {
        let upload_of = |head: &KeyHead| Upload::new(STAGING, &head.name, UPLOAD_ID);
        let (head, contents) = match self.portion.take() {
            None => return Ok(None),
            Some(Portion::Keys(keys)) => {
                self.keys_count += keys.len();
                let keys_through = self.keys_count;
                return emit(CopyPart { keys, keys_through }.encode()).map(|()| None);
            }
            Some(Portion::Shared {
                head, value, loan, ..
            }) => {
                self.loan = loan;
                upload_of(&head).stage(&value, |words| emit(unchecked(words)))?;
                (head, Contents::Value(value))
            }
            Some(Portion::Items {
                head,
                kind,
                pieces,
                is_last,
            }) => {
                let (mut step, mut sums) = self
                    .unfinished
                    .take()
                    .unwrap_or((Step::Begin, ItemSums::new(kind)));
                let upload = upload_of(&head);
                let stage =
                    &mut |piece: Vec<u8>| emit(unchecked(&upload.command(step.advance(), &piece)));
                pieces
                    .iter()
                    .for_each(|it| it.for_each(&mut |item| sums.add(item)));
                pieces::cut_items(stage, |visit| {
                    pieces.iter().for_each(|it| it.for_each(visit));
                })?;
                if !is_last {
                    self.unfinished = Some((step, sums));
                    return Ok(None);
                }
                (head, Contents::Digest(sums.finish().logical))
            }
        };
        let mut text = DecimalBuffer::new();
        let options = usage_option(head.usage, &mut text);
        emit(upload_of(&head).end(head.length, head.expires_at_ms, &options, unchecked))?;
        if head.usage.is_blessed {
            emit(unchecked(&bless::effect(&head.name)))?;
        }
        self.keys_count += 1;
        Ok(Some(KeyToCompare {
            name: head.name,
            expires_at_ms: head.expires_at_ms,
            contents,
        }))
    }
}

impl KeyToCompare {
    /// On the target, a key that has arrived.
    pub fn staged(keyspace: &Keyspace, name: &[u8]) -> Option<Self> {
        let entry = keyspace.stored(STAGING, keyspace.key(name))?;
        Some(Self {
            name: name.into(),
            expires_at_ms: entry.expires_at_ms(),
            contents: Contents::Value(SharedValue::of(entry.value())),
        })
    }

    /// Its name.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Its digest, as a key of database 0.
    pub fn digest(self) -> Digest {
        let value = match self.contents {
            Contents::Value(value) => value.digest(),
            Contents::Digest(digest) => digest,
        };
        digest::of_key(DatabaseIndex(0), &self.name, self.expires_at_ms, value)
    }
}

fn unchecked(words: &[&[u8]]) -> Piece {
    let mut body = BytesMut::new();
    encode_command(words, &mut body);
    Piece {
        body: body.freeze(),
        check: String::new(),
    }
}
