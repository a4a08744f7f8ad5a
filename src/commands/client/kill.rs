//! CLIENT KILL, in its old form (one address) and its new form (filters).

use std::rc::Rc;

use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{Argument, Command, Flags};
use holdfast_engine::{Args, CommandError, number};

use super::command;
use super::list::{ClientType, TYPES};
use crate::client::acl::{User, Users};
use crate::client::describe::local_address;
use crate::client::forwarding::frame::FrameKind;
use crate::client::session::{Closing, Session};
use crate::commands::ServerHandler;
use crate::node::core::Core;

pub(super) const KILL: Command<ServerHandler> = command("kill", kill)
    .arity(AtLeast(3))
    .flags(Flags::ADMIN)
    .doc(
        "2.4.0",
        "O(N) in the connections",
        "Closes connections.",
        &[Argument::one_of(
            "filter",
            &[
                Argument::string("old-format"),
                Argument::block(
                    "new-format",
                    &[
                        Argument::integer("client-id").token("ID").optional(),
                        Argument::one_of("client-type", TYPES)
                            .token("TYPE")
                            .optional(),
                        Argument::string("username").token("USER").optional(),
                        Argument::string("addr").token("ADDR").optional(),
                        Argument::string("laddr").token("LADDR").optional(),
                        Argument::integer("maxage").token("MAXAGE").optional(),
                        Argument::one_of(
                            "skipme",
                            &[Argument::word("yes", "YES"), Argument::word("no", "NO")],
                        )
                        .token("SKIPME")
                        .optional(),
                    ],
                )
                .multiple(),
            ],
        )],
    );

/// Selects the connections to close. A connection must match every filter that is set.
#[derive(Debug)]
struct Filters<'a> {
    id: Option<u64>,
    kind: Option<ClientType>,
    user: Option<Rc<User>>,
    address: Option<&'a [u8]>,
    local_address: Option<&'a [u8]>,
    age_seconds_min: Option<u64>,
    skips_caller: bool,
}

impl<'a> Filters<'a> {
    fn read(users: &Users, args: &mut Args<'a>) -> Result<Self, CommandError> {
        let mut filters = Self {
            id: None,
            kind: None,
            user: None,
            address: None,
            local_address: None,
            age_seconds_min: None,
            skips_caller: true,
        };
        while !args.is_done() {
            let [name, value] = args.take(2)? else {
                return Err(CommandError::Syntax);
            };
            filters.add(users, name, value)?;
        }
        Ok(filters)
    }

    fn add(&mut self, users: &Users, name: &[u8], value: &'a [u8]) -> Result<(), CommandError> {
        match name.to_ascii_lowercase().as_slice() {
            b"id" => {
                let id = number::parse_i64(value).filter(|id| *id > 0);
                let id = id.and_then(|id| u64::try_from(id).ok());
                self.id = Some(id.ok_or(CommandError::ClientIdNotPositive)?);
            }
            b"type" => self.kind = Some(ClientType::read(value)?),
            b"addr" => self.address = Some(value),
            b"laddr" => self.local_address = Some(value),
            b"user" => {
                let user = users.named(value).map(Rc::clone);
                let name = || String::from_utf8_lossy(value).into();
                self.user = Some(user.ok_or_else(|| CommandError::NoSuchUser(name()))?);
            }
            b"maxage" => {
                let age = number::parse_i64(value).ok_or(CommandError::AgeNotAnInteger)?;
                let age = u64::try_from(age).ok().filter(|&age| age > 0);
                self.age_seconds_min = Some(age.ok_or(CommandError::AgeNotPositive)?);
            }
            b"skipme" if value.eq_ignore_ascii_case(b"yes") => self.skips_caller = true,
            b"skipme" if value.eq_ignore_ascii_case(b"no") => self.skips_caller = false,
            _ => return Err(CommandError::Syntax),
        }
        Ok(())
    }

    fn matches(&self, session: &Session) -> bool {
        let is = |wanted: Option<&[u8]>, address: fn(&Session) -> String| {
            wanted.is_none_or(|wanted| address(session).as_bytes() == wanted)
        };
        session.closing != Closing::Now
            && self.id.is_none_or(|id| session.id.0 == id)
            && self.kind.is_none_or(|kind| ClientType::of(session) == kind)
            && self
                .user
                .as_ref()
                .is_none_or(|user| Rc::ptr_eq(user, &session.user))
            && self
                .age_seconds_min
                .is_none_or(|age| session.since.elapsed().as_secs() >= age)
            && is(self.address, Session::address)
            && is(self.local_address, local_address)
    }
}

fn kill(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if args.remaining() == 1 {
        let filters = Filters {
            id: None,
            kind: None,
            user: None,
            address: Some(args.next()?),
            local_address: None,
            age_seconds_min: None,
            skips_caller: false,
        };
        if close(core, session, &filters) == 0 {
            return Err(CommandError::NoSuchClient);
        }
        session.out.reply.ok();
        return Ok(());
    }
    let filters = Filters::read(core.clients.users(), args)?;
    let count = close(core, session, &filters);
    session.out.reply.integer(count);
    Ok(())
}

/// Closes the matching connections and returns their number.
fn close(core: &mut Core, session: &mut Session, filters: &Filters<'_>) -> i64 {
    let mut count = 0;
    let mut unsubscribed = Vec::new();
    for other in core
        .clients
        .sessions_mut()
        .iter_mut()
        .filter(|other| filters.matches(other))
    {
        if other.is_forwarded() {
            other.out.finish_as(FrameKind::Killed, 0, 0);
            // If the send fails, the follower sees the connection close with replies pending, and
            // tells its client that they will not arrive.
            drop(other.send(&mut core.process.stats_mut().traffic));
        }
        other.closing = Closing::Now;
        // Disconnect now, so that the leader learns of it before any later command.
        other.upstream = None;
        unsubscribed.push((other.id, std::mem::take(&mut other.subscriptions)));
        other.wake();
        count += 1;
    }
    for (id, subscriptions) in &unsubscribed {
        core.clients.pubsub_mut().forget(*id, subscriptions);
    }
    if !filters.skips_caller && filters.matches(session) {
        // The caller still receives the reply to this command.
        session.closing = Closing::AfterReplies;
        count += 1;
    }
    count
}
