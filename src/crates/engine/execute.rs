//! Runs one command for the dispatcher, EXEC or a script. Besides calling the handler, it computes
//! the batch that must commit before the reply leaves, removes the expired keys and fields that the
//! command found, emits `keymiss` notifications and writes any error reply.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Command;
use crate::context::{Block, Caller, ReadContext, WriteContext};
use crate::effects::Effects;
use crate::error::CommandError;
use crate::keyspace::{DatabaseIndex, Keyspace, MetKey, Unseen};
use crate::notify::NotifyClasses;
use crate::subkey::Subkey;

/// The function that implements an engine command.
#[derive(Clone, Copy, Debug)]
pub enum Handler {
    /// Only reads the keyspace.
    Read(fn(&ReadContext<'_>, &mut Args<'_>, &mut Reply) -> Result<(), CommandError>),
    /// May change the keyspace.
    Write(fn(&mut WriteContext<'_>, &mut Args<'_>, &mut Reply) -> Result<(), CommandError>),
    /// Has no handler of its own, only subcommands.
    Container,
}

impl Command<Handler> {
    /// A read-only command.
    pub const fn read(
        name: &'static str,
        group: crate::command::Group,
        run: fn(&ReadContext<'_>, &mut Args<'_>, &mut Reply) -> Result<(), CommandError>,
    ) -> Self {
        Self::new(name, group, Handler::Read(run)).flags(crate::command::Flags::READONLY)
    }

    /// A command that may change the keyspace.
    pub const fn write(
        name: &'static str,
        group: crate::command::Group,
        run: fn(&mut WriteContext<'_>, &mut Args<'_>, &mut Reply) -> Result<(), CommandError>,
    ) -> Self {
        Self::new(name, group, Handler::Write(run)).flags(crate::command::Flags::WRITE)
    }

    /// A command that only holds subcommands.
    pub const fn container(name: &'static str, group: crate::command::Group) -> Self {
        Self::new(name, group, Handler::Container).arity(crate::command::Arity::AtLeast(2))
    }
}

/// How a command ended.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The batch that must commit before the reply leaves; 0 for none.
    pub need: u64,
    /// The command is blocked and has no reply yet.
    pub block: Option<Box<Block>>,
    /// The command failed. The error reply is already written.
    pub error: Option<CommandError>,
    /// Whether it recorded effects.
    pub changed: bool,
}

/// Runs commands on a keyspace and records their effects.
#[derive(Debug)]
pub struct Engine<'a> {
    /// All data.
    pub keyspace: &'a mut Keyspace,
    /// The effects of the batch that is being filled.
    pub effects: &'a mut Effects,
}

impl Engine<'_> {
    /// Runs one handler and writes its reply. The first `skip` arguments name the command.
    pub fn execute(
        &mut self,
        handler: Handler,
        arguments: &[&[u8]],
        skip: usize,
        database: DatabaseIndex,
        caller: Caller,
        reply: &mut Reply,
    ) -> Outcome {
        let effects_before = self.effects.count();
        let reply_before = reply.len();
        let notices_before = self.keyspace.notices.len();
        let mut block = None;
        let result = match handler {
            Handler::Read(run) => loop {
                let lookups = self.keyspace.observed.lookups();
                let context = ReadContext {
                    keyspace: self.keyspace,
                    database,
                    caller,
                };
                let result = run(&context, &mut Args::new(arguments, skip), reply);
                // A read handler cannot remove expired fields. Remove them here and run it again.
                // The clock does not advance meanwhile, so the loop ends.
                let met = self.keyspace.observed.take_due_fields();
                if met.is_empty() {
                    break result;
                }
                self.keyspace.observed.forget_lookups(lookups);
                self.expire_fields(&met);
                reply.truncate(reply_before);
            },
            Handler::Write(_) if let Err(error) = self.keyspace.check_writable(database) => {
                Err(error)
            }
            Handler::Write(run) => {
                let mut context =
                    WriteContext::new(self.keyspace, self.effects, database, caller, arguments);
                let result = run(&mut context, &mut Args::new(arguments, skip), reply);
                block = context.into_block();
                result
            }
            Handler::Container => Err(CommandError::Syntax),
        };
        if self.keyspace.observed.has_met_any() {
            let met = self.keyspace.observed.take_due_fields();
            self.expire_fields(&met);
            self.settle_unseen();
        }
        self.keyspace.update_indexes();
        if self.keyspace.notices_fields(Subkey::Field) {
            let after_key = arguments.get(skip + 1..).unwrap_or_default();
            self.keyspace
                .order_expired_fields(notices_before, after_key);
        }
        if let Err(error) = &result {
            reply.truncate(reply_before);
            reply.error(error.text(self.keyspace.compatibility()));
        }
        let changed = self.effects.count() > effects_before;
        let observed = self.keyspace.observed.take_need();
        Outcome {
            need: if changed {
                self.keyspace.dirty.filling()
            } else {
                observed
            },
            block,
            error: result.err(),
            changed,
        }
    }

    /// Removes the expired elements of the hashes and sets that the command read.
    fn expire_fields(&mut self, met: &[MetKey]) {
        for hash in met {
            let key = self.keyspace.key(&hash.key);
            self.keyspace
                .expire_fields(self.effects, hash.database, key, usize::MAX);
        }
    }

    /// Removes the expired keys that the command found, and emits its `keymiss` notifications.
    #[inline(never)]
    fn settle_unseen(&mut self) {
        for unseen in self.keyspace.observed.take_unseen() {
            match unseen {
                Unseen::Expired(_)
                    if self.keyspace.hides_only || !self.keyspace.has_room_for_expiry() => {}
                Unseen::Expired(met) => {
                    let key = self.keyspace.key(&met.key);
                    // The command may have stored a new value there since (SORT with STORE).
                    let stored = self.keyspace.stored(met.database, key);
                    if stored.is_some_and(|entry| entry.is_expired(self.keyspace.expiry_ms())) {
                        self.keyspace.expire(self.effects, met.database, key);
                    }
                }
                Unseen::Missing(met) => {
                    let class = NotifyClasses::KEY_MISS;
                    self.keyspace
                        .notice(met.database, class, "keymiss", &met.key);
                }
            }
        }
    }
}
