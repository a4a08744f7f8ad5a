//! [`Execution`]: the commands that this node can run, and the state of the one that is running.

use std::rc::Rc;
use std::time::Instant;

use holdfast_engine::command::Command;

use crate::client::registry::{HandlerIndex, Registry};
use crate::node::exec::atomic::{Block, Held, Scope};
use crate::node::exec::limits::Limits;
use crate::node::exec::scripts::Scripts;
use crate::node::features::Payments;
use crate::node::handlers::ServerHandler;
use crate::platform::clock;

/// The command table, the script engines, and the nesting of the running command.
#[derive(Debug)]
pub(crate) struct Execution {
    registry: Rc<Registry>,
    /// The handlers of the server's commands, by [`HandlerIndex`].
    handlers: Vec<ServerHandler>,
    scripts: Scripts,
    command_began: Instant,
    is_inside_command: bool,
    is_atomic_block_open: bool,
    /// The first time that the open transaction or script was told.
    atomic_block_time: Option<i64>,
    /// What can roll back, the outermost first.
    blocks: Vec<Block>,
    limits: Limits,
    payments: Payments,
    messages_count: u64,
    lacks_room_for_expiry: bool,
}

impl Execution {
    /// Registers the engine's commands and these families of server commands.
    pub(crate) fn new(families: &[&'static [Command<ServerHandler>]]) -> Self {
        let (registry, handlers) = Registry::with_server_commands(families);
        Self {
            registry: Rc::new(registry),
            handlers,
            scripts: Scripts::default(),
            command_began: clock::now(),
            is_inside_command: false,
            is_atomic_block_open: false,
            atomic_block_time: None,
            blocks: Vec::new(),
            limits: Limits::default(),
            payments: Payments::default(),
            messages_count: 0,
            lacks_room_for_expiry: false,
        }
    }

    /// Every command, by name. Clone it to keep a command while the core is borrowed mutably.
    pub(crate) const fn registry(&self) -> &Rc<Registry> {
        &self.registry
    }

    pub(crate) fn handler(&self, index: HandlerIndex) -> ServerHandler {
        self.handlers[index.get()]
    }

    /// When the running command began. This is when the previous one ended, so that a command in
    /// a pipeline costs one clock read.
    pub(crate) const fn command_began(&self) -> Instant {
        self.command_began
    }

    /// Starts the time of the next command. Needed wherever it does not directly follow another.
    pub(crate) const fn start_timing(&mut self, now: Instant) {
        self.command_began = now;
    }

    /// Whether a server command such as EXEC or EVAL is running. The effects of everything that it
    /// calls are atomic: no batch is sealed, no replica is fed and no key is evicted meanwhile.
    pub(crate) const fn is_inside_command(&self) -> bool {
        self.is_inside_command
    }

    /// Enters a server command. Pass the result to [`Self::leave_command`].
    pub(crate) const fn enter_command(&mut self) -> Nesting {
        Nesting {
            was_inside: std::mem::replace(&mut self.is_inside_command, true),
        }
    }

    pub(crate) const fn leave_command(&mut self, nesting: Nesting) {
        self.is_inside_command = nesting.was_inside;
    }

    /// Whether a transaction or a script has run a command and has not been completed yet.
    pub(crate) const fn is_atomic_block_open(&self) -> bool {
        self.is_atomic_block_open
    }

    pub(crate) const fn open_atomic_block(&mut self) {
        self.is_atomic_block_open = true;
    }

    pub(crate) const fn close_atomic_block(&mut self) {
        self.is_atomic_block_open = false;
        self.atomic_block_time = None;
    }

    /// Whether the running or suspended transaction or script is undone if it fails.
    pub(crate) fn can_roll_back(&self) -> bool {
        self.blocks
            .iter()
            .any(|it| it.scope != Scope::TentativeTransaction)
    }

    /// The scope of the outermost block. While there is one, effects may still be dropped.
    pub(crate) fn outer_scope(&self) -> Option<Scope> {
        self.blocks.first().map(|it| it.scope)
    }

    /// Whether the running transaction as a whole can still be taken back.
    pub(crate) fn has_transaction_savepoint(&self) -> bool {
        matches!(
            self.outer_scope(),
            Some(Scope::Transaction | Scope::TentativeTransaction)
        )
    }

    /// Whether a read is running whose removals of expired keys would not fit into the log.
    pub(crate) const fn lacks_room_for_expiry(&self) -> bool {
        self.lacks_room_for_expiry
    }

    pub(crate) const fn lacks_room_for_expiry_mut(&mut self) -> &mut bool {
        &mut self.lacks_room_for_expiry
    }

    /// See [`Held::delivery_bytes`].
    pub(crate) fn delivery_bytes(&self) -> usize {
        let innermost = self.blocks.last().map(|it| &it.held);
        innermost
            .or_else(|| self.limits.held())
            .map_or(0, Held::delivery_bytes)
    }

    /// Where publications wait, while a transaction or script may roll back.
    pub(crate) fn held_mut(&mut self) -> Option<&mut Held> {
        let innermost = self.blocks.last_mut().map(|it| &mut it.held);
        innermost.or_else(|| self.limits.held_mut())
    }

    pub(crate) const fn limits(&self) -> &Limits {
        &self.limits
    }

    pub(crate) const fn limits_mut(&mut self) -> &mut Limits {
        &mut self.limits
    }

    pub(crate) const fn payments(&self) -> &Payments {
        &self.payments
    }

    pub(crate) const fn payments_mut(&mut self) -> &mut Payments {
        &mut self.payments
    }

    pub(crate) const fn blocks_mut(&mut self) -> &mut Vec<Block> {
        &mut self.blocks
    }

    /// How often PUBLISH or SPUBLISH has run.
    pub(crate) const fn messages_count(&self) -> u64 {
        self.messages_count
    }

    pub(crate) const fn count_message(&mut self) {
        self.messages_count += 1;
    }

    /// `now_us`, or the first one that was given during this transaction or script.
    pub(crate) fn frozen_time(&mut self, now_us: i64) -> i64 {
        match self.is_atomic_block_open {
            true => *self.atomic_block_time.get_or_insert(now_us),
            false => now_us,
        }
    }

    pub(crate) const fn scripts(&self) -> &Scripts {
        &self.scripts
    }

    pub(crate) const fn scripts_mut(&mut self) -> &mut Scripts {
        &mut self.scripts
    }
}

/// The state to restore when a server command ends.
#[derive(Debug)]
#[must_use]
pub(crate) struct Nesting {
    was_inside: bool,
}
