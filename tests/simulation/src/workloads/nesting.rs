//! Every way to wrap one command: in a script, that in a transaction, and all under ONCE. Each layer may be atomic, and
//! may fail after the command, which must then leave no trace.

use crate::chance::Chance;
use crate::clients::Reply;

/// The code of the error with which a doomed layer fails.
const DOOM: &str = "ASSERT";
/// The TTL of a record of ONCE. No request is sent with the same record again.
const RECORD_MS: u64 = 1000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Nesting {
    /// The number of its record.
    pub(super) once: Option<u64>,
    pub(super) transaction: Layer,
    pub(super) script: Layer,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Layer {
    #[default]
    Absent,
    Plain,
    Atomic,
    Doomed,
}

impl Nesting {
    pub(super) fn draw(chance: &mut Chance) -> Self {
        use Layer::*;
        let layers = [Absent, Absent, Absent, Absent, Plain, Plain, Atomic, Doomed];
        Self {
            once: chance.percent(20).then(|| chance.number()),
            transaction: chance.any(&layers),
            script: chance.any(&layers),
        }
    }

    /// One that keeps the command's effects.
    pub(super) fn draw_sound(chance: &mut Chance) -> Self {
        let all = std::iter::repeat_with(|| Self::draw(chance));
        all.into_iter()
            .find(|it| !it.is_doomed())
            .unwrap_or_default()
    }

    /// The nearest one that needs no key.
    pub(super) fn keyless(self) -> Self {
        let (transaction, script) = match self.transaction {
            Layer::Doomed => (Layer::Atomic, Layer::Doomed),
            _ => (self.transaction, self.script),
        };
        Self {
            once: None,
            transaction,
            script,
        }
    }

    pub(super) fn is_doomed(self) -> bool {
        [self.transaction, self.script].contains(&Layer::Doomed)
    }

    /// Whether this error is the one that it was drawn to end with.
    pub(super) fn is_doom(self, error: &Reply) -> bool {
        self.is_doomed() && error.code() == DOOM
    }

    /// The commands to send. `key` has a hash tag, and is empty only for a keyless nesting. In a transaction, `beside`
    /// precedes the command.
    pub(super) fn lines(self, key: &str, beside: Option<&str>, command: &str) -> Vec<String> {
        let once = self.once.map(|it| once_line(key, it));
        let command = self.in_script(key, command);
        if self.transaction == Layer::Absent {
            return vec![format!("{} {command}", once.unwrap_or_default())];
        }
        let lines = [
            Some("MULTI".to_owned()),
            once,
            (self.transaction == Layer::Atomic).then(|| "ATOMIC".to_owned()),
            beside.map(str::to_owned),
            Some(command),
            (self.transaction == Layer::Doomed).then(|| format!("ASSERT {key} EXISTS EQ 2")),
            Some("EXEC".to_owned()),
        ];
        lines.into_iter().flatten().collect()
    }

    fn in_script(self, key: &str, command: &str) -> String {
        let (call, atomic) = (
            "local r = redis.pcall(unpack(ARGV))",
            "redis.call('ATOMIC')",
        );
        let body = match self.script {
            Layer::Absent => return command.to_owned(),
            Layer::Plain => format!("{call} return r"),
            Layer::Atomic => format!("{atomic} {call} return r"),
            Layer::Doomed => format!(
                "{atomic} {call} return type(r) == 'table' and r.err and r or redis.error_reply('{DOOM} failed')"
            ),
        };
        format!(
            "EVAL \"{body}\" {} {key} {command}",
            usize::from(!key.is_empty())
        )
    }

    /// The command's own reply, or the cause of a rollback, from the last reply.
    pub(super) fn result(self, reply: &Reply) -> Reply {
        match reply {
            Reply::Array(all) if self.transaction != Layer::Absent => all.last().cloned(),
            _ => reply.cause_of_rollback(),
        }
        .unwrap_or_else(|| reply.clone())
    }
}

/// ONCE without a command, with a record in the slot of this key.
pub(super) fn once_line(key: &str, number: u64) -> String {
    format!("ONCE {}record{number} {RECORD_MS}", &key[..3])
}
