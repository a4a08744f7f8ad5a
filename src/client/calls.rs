//! [`Call`]: a command line with its commands looked up. Admission resolves a request once, and
//! everything after it reads the result. [`Queued`] keeps a call of a transaction until EXEC.
//!
//! Only this module knows where ONCE and ASSERT name the command that they run.

use std::rc::Rc;

use holdfast_engine::command::Flags;
use smallvec::SmallVec;

use crate::client::registry::{Registered, Registry};

/// The number of arguments before the wrapped command: `ONCE key ttl-ms`.
pub(crate) const WRAPPED_AT: usize = 3;
/// The same for `ASSERT key command [arg ...] op operand`.
const ASSERTED_AT: usize = 2;

/// The arguments of a line. Those of most lines fit on the stack.
pub(crate) type Words<'a> = SmallVec<&'a [u8], 16>;

/// A command with its line, which need not be well-formed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call<'a> {
    pub(crate) command: &'a Registered,
    pub(crate) arguments: &'a [&'a [u8]],
    /// The command that ONCE or ASSERT names, if it is known.
    pub(crate) inner: Option<&'a Registered>,
}

impl<'a> Call<'a> {
    /// A call that runs no other command.
    pub(crate) const fn plain(command: &'a Registered, arguments: &'a [&'a [u8]]) -> Self {
        Self {
            command,
            arguments,
            inner: None,
        }
    }

    /// Looks up the commands of a line. `None` if its own is unknown.
    #[inline]
    pub(crate) fn resolve(registry: &'a Registry, arguments: &'a [&'a [u8]]) -> Option<Self> {
        let mut call = Self::plain(registry.find(arguments).command()?, arguments);
        call.inner = inner_at(call.command).and_then(|at| match arguments.get(at..)? {
            line if at == WRAPPED_AT => registry.find(line).command(),
            [name, .., _, _] => registry.command(name),
            _ => None,
        });
        Some(call)
    }

    /// The call that ONCE wraps.
    #[inline]
    pub(crate) fn wrapped(&self) -> Option<Self> {
        let inner = self
            .inner
            .filter(|_| self.command.has(Flags::WRAPS_COMMAND))?;
        Some(Self::plain(inner, &self.arguments[WRAPPED_AT..]))
    }

    /// This call without any ONCE before it.
    #[inline]
    pub(crate) fn unwrapped(&self) -> Self {
        self.wrapped().unwrap_or(*self)
    }

    /// The line that an ASSERT runs: `command key [arg ...]`.
    pub(crate) fn asserted_line(&self) -> Words<'a> {
        let &[_, key, name, ref rest @ .., _, _] = self.arguments else {
            return Words::new();
        };
        [name, key].iter().chain(rest).copied().collect()
    }

    /// The first result of `look` for this command, and then for the one that it runs.
    #[inline]
    pub(crate) fn find_map<T>(
        &self,
        mut look: impl FnMut(&Registered, &[&[u8]]) -> Option<T>,
    ) -> Option<T> {
        look(self.command, self.arguments).or_else(|| match self.wrapped() {
            Some(wrapped) => look(wrapped.command, wrapped.arguments),
            None => look(self.inner?, &self.asserted_line()),
        })
    }

    /// Whether `test` holds for this command, or for the one that it runs.
    pub(crate) fn any(&self, mut test: impl FnMut(&Registered, &[&[u8]]) -> bool) -> bool {
        let found = self.find_map(|command, line| test(command, line).then_some(()));
        found.is_some()
    }
}

/// Where the lines of a command name another one that it runs.
#[inline]
pub(crate) fn inner_at(command: &Registered) -> Option<usize> {
    match command.has(Flags::WRAPS_COMMAND) {
        true => Some(WRAPPED_AT),
        false => command.has(Flags::ASSERTS).then_some(ASSERTED_AT),
    }
}

/// A call that owns its line, in one allocation.
#[derive(Debug)]
pub(crate) struct Queued {
    registry: Rc<Registry>,
    command_id: usize,
    inner_id: Option<usize>,
    /// Each argument behind its length.
    line: Box<[u8]>,
}

impl Queued {
    pub(crate) fn new(registry: &Rc<Registry>, call: &Call<'_>) -> Self {
        let sizes = call
            .arguments
            .iter()
            .map(|it| size_of::<usize>() + it.len());
        let mut line = Vec::with_capacity(sizes.sum());
        for argument in call.arguments {
            line.extend_from_slice(&argument.len().to_ne_bytes());
            line.extend_from_slice(argument);
        }
        Self {
            registry: Rc::clone(registry),
            command_id: call.command.id,
            inner_id: call.inner.map(|it| it.id),
            line: line.into(),
        }
    }

    pub(crate) fn command(&self) -> &Registered {
        self.registry.with_id(self.command_id)
    }

    pub(crate) fn arguments(&self) -> Words<'_> {
        let (mut arguments, mut rest) = (Words::new(), &*self.line);
        while let Some((length, behind)) = rest.split_first_chunk() {
            let argument;
            (argument, rest) = behind.split_at(usize::from_ne_bytes(*length));
            arguments.push(argument);
        }
        arguments
    }

    /// Lends the call to `run`.
    pub(crate) fn with<T>(&self, run: impl FnOnce(&Call<'_>) -> T) -> T {
        run(&Call {
            command: self.command(),
            arguments: &self.arguments(),
            inner: self.inner_id.map(|id| self.registry.with_id(id)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each command that a call runs, with its arguments.
    fn runs(call: &Call<'_>) -> String {
        let mut found = Vec::new();
        call.any(|command, line| {
            let arguments = line[command.name_words..].join(&b' ');
            found.push(format!(
                "{}({})",
                command.full_name,
                arguments.escape_ascii()
            ));
            false
        });
        found.join(" ")
    }

    #[test]
    fn a_line_resolves_to_the_same_calls_before_and_after_it_is_queued() {
        let registry = Rc::new(Registry::new());
        let long = format!("del{}", " k".repeat(40));
        for (line, want) in [
            ("SET k ", "set(k )"),
            ("config GET x", "config|get(x)"),
            (&long, &format!("del({})", &long[4..])),
            ("ONCE r 1", "once(r 1)"),
            ("ONCE r 1 nosuch k", "once(r 1 nosuch k)"),
            ("ONCE r 1 INCR k", "once(r 1 INCR k) incr(k)"),
            (
                "ONCE r 1 SCRIPT LOAD x",
                "once(r 1 SCRIPT LOAD x) script|load(x)",
            ),
            (
                "ONCE r 1 ONCE s 1 GET k",
                "once(r 1 ONCE s 1 GET k) once(s 1 GET k)",
            ),
            ("ASSERT k GET EQ 1", "assert(k GET EQ 1) get(k)"),
            ("ASSERT k HGET f EQ 1", "assert(k HGET f EQ 1) hget(k f)"),
            ("ASSERT k GET EQ", "assert(k GET EQ)"),
            ("ASSERT", "assert()"),
            ("ATOMIC k GET EQ 1", "atomic(k GET EQ 1)"),
        ] {
            let arguments: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let call = Call::resolve(&registry, &arguments).unwrap();
            assert_eq!(runs(&call), want);
            assert_eq!(Queued::new(&registry, &call).with(runs), want);
        }
    }
}
