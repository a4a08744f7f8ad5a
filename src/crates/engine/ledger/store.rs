//! Lends a ledger its keys for one call. The ledgers in use stay open, with their keys hashed.

mod reading;
mod writing;

use std::cell::{OnceCell, RefCell};

use holdfast_ledger::{Books, LedgerError, OpenLedger, Part, Upcoming, Update};
use holdfast_resp::Reply;

use super::keys::{KeyName, Name};
use crate::args::Args;
use crate::context::{Caller, ReadContext, WriteContext};
use crate::error::CommandError;
use crate::keyspace::{DatabaseIndex, Key, KeyHash, Keyspace};
use reading::Reading;
use writing::Writing;

/// How many ledgers stay open. Each takes a few KiB.
const OPEN_COUNT_MAX: usize = 64;

/// The open ledgers, placed by the hash of their name. They are no state: a ledger that has lost its place is opened again.
#[derive(Debug, Default)]
pub(crate) struct OpenLedgers(RefCell<Vec<Option<Box<Open>>>>);

#[derive(Debug)]
struct Open {
    keys: Keys,
    ledger: OpenLedger,
}

impl Open {
    fn new(keyspace: &Keyspace, name: Name<'_>) -> Box<Self> {
        let keys = Keys {
            name: name.bytes.into(),
            staging: name.staging.into(),
            head: HashedKey::of(keyspace, name.head_key()),
            parts: Default::default(),
        };
        let ledger = OpenLedger::default();
        Box::new(Self { keys, ledger })
    }

    /// The hash tells whether the keyspace still has the same seed.
    #[inline]
    fn take(keyspace: &Keyspace, name: &[u8]) -> Result<Box<Self>, LedgerError> {
        let place = keyspace.key(name).place;
        let mut all = keyspace.ledgers.open.0.borrow_mut();
        let known = all.get_mut(place.hash as usize % OPEN_COUNT_MAX);
        match known
            .and_then(|it| it.take_if(|it| it.keys.head.place == place && *it.keys.name == *name))
        {
            Some(open) => Ok(open),
            None => Ok(Self::new(keyspace, Name::new(name)?)),
        }
    }

    /// A call that names no ledger leaves nothing in memory.
    #[inline]
    fn put_back(self: Box<Self>, keyspace: &Keyspace) {
        if self.ledger.exists() {
            let mut all = keyspace.ledgers.open.0.borrow_mut();
            all.resize_with(OPEN_COUNT_MAX, || None);
            let at = self.keys.head.place.hash as usize % OPEN_COUNT_MAX;
            all[at] = Some(self);
        }
    }

    #[inline]
    fn read<T, E: From<LedgerError>>(
        &mut self,
        context: &ReadContext<'_>,
        read: impl FnOnce(&Books<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        read(&self.ledger.books(&Reading::of(context, &self.keys))?)
    }
}

/// The keys of one ledger. Each is made and hashed when it is first used.
#[derive(Debug)]
struct Keys {
    name: Box<[u8]>,
    staging: Box<[u8]>,
    head: HashedKey,
    parts: [OnceCell<HashedKey>; Part::COUNT],
}

impl Keys {
    #[inline]
    fn part(&self, keyspace: &Keyspace, part: Part) -> Key<'_> {
        let make = || HashedKey::of(keyspace, self.name().key(part));
        self.parts[part.index()].get_or_init(make).as_key()
    }

    fn name(&self) -> Name<'_> {
        let mut name = Name::new(&self.name).expect("it was valid when the ledger was opened");
        name.staging = &self.staging;
        name
    }
}

#[derive(Debug)]
struct HashedKey {
    bytes: Box<[u8]>,
    place: KeyHash,
}

impl HashedKey {
    fn of(keyspace: &Keyspace, key: KeyName) -> Self {
        Self {
            place: keyspace.key(&key).place,
            bytes: key.into_boxed_slice(),
        }
    }

    #[inline]
    fn as_key(&self) -> Key<'_> {
        Key {
            bytes: &self.bytes,
            place: self.place,
        }
    }
}

/// Reads a ledger that exists.
#[inline]
pub(crate) fn read<T, E: From<LedgerError>>(
    context: &ReadContext<'_>,
    name: &[u8],
    read: impl FnOnce(&Books<'_>) -> Result<T, E>,
) -> Result<T, E> {
    let mut open = Open::take(context.keyspace, name)?;
    let result = open.read(context, read);
    open.put_back(context.keyspace);
    result
}

/// Like [`read`], for a ledger that is staged.
pub(super) fn read_staged<T>(
    context: &ReadContext<'_>,
    name: Name<'_>,
    read: impl FnOnce(&Books<'_>) -> Result<T, LedgerError>,
) -> Result<T, LedgerError> {
    Open::new(context.keyspace, name).read(context, read)
}

/// Reads a ledger while no command is running.
///
/// # Errors
/// There is no such ledger, it is broken, or `look` fails.
pub fn inspect<T>(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    name: &[u8],
    look: impl FnOnce(&Books<'_>) -> Result<T, LedgerError>,
) -> Result<T, LedgerError> {
    let context = ReadContext {
        keyspace,
        database,
        caller: Caller::default(),
    };
    let result = read(&context, name, look);
    keyspace.observed.forget_met();
    result
}

/// Prefetches what the payments among some commands or effects will look up. Of several ledgers, it serves the first.
pub fn warm<'a>(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    lines: impl Iterator<Item = &'a [&'a [u8]]>,
) {
    let pays = |command: &[u8]| {
        matches!(
            command,
            b"LEDGER.TRANSFER" | b"ledger.transfer" | b"LEDGER.HOLD" | b"ledger.hold"
        )
    };
    let upcoming_of = |line: &[&'a [u8]]| match *line {
        [super::EFFECT, name, fact] => Some((name, Upcoming::of_fact(fact)?)),
        [command, name, id, from, to, ..] if pays(command) => {
            Some((name, Upcoming::of_call(id, from, to)))
        }
        _ => None,
    };
    let mut upcoming = lines.filter_map(upcoming_of).peekable();
    if keyspace.may_have_ledgers(database)
        && let Some(&(name, _)) = upcoming.peek()
    {
        let own = upcoming.filter(|it| it.0 == name).map(|it| it.1);
        let warm = |books: &Books<'_>| {
            books.warm(own);
            Ok(())
        };
        // The calls meet any error again, and no reply depends on what was seen here.
        drop(inspect(keyspace, database, name, warm));
        keyspace.observed.take_need();
    }
}

/// Runs a call on a ledger, which need not exist. See [`OpenLedger::run`].
#[inline]
pub(crate) fn run<T>(
    context: &mut WriteContext<'_>,
    name: &[u8],
    call: impl Fn(&Books<'_>, &mut Update) -> Result<T, LedgerError>,
) -> Result<T, LedgerError> {
    write(context, name, |ledger, store| ledger.run(store, call))
}

/// The handler of [`super::EFFECT`].
pub(crate) fn replay(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    _: &mut Reply,
) -> Result<(), CommandError> {
    let (name, fact) = (args.next()?, args.next()?);
    Ok(write(context, name, |ledger, store| {
        ledger.replay(store, fact)
    })?)
}

#[inline]
fn write<T>(
    context: &mut WriteContext<'_>,
    name: &[u8],
    write: impl FnOnce(&mut OpenLedger, &mut Writing<'_, '_>) -> Result<T, LedgerError>,
) -> Result<T, LedgerError> {
    let mut open = Open::take(context.keyspace, name)?;
    let keys = &open.keys;
    let result = write(&mut open.ledger, &mut Writing { context, keys });
    open.put_back(context.keyspace);
    result
}
