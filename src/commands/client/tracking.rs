//! Client-side caching: CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR.

use std::cell::Cell;

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags, Routing};
use holdfast_engine::{Args, CommandError};

use super::command;
use crate::client::Clients;
use crate::client::describe::redirection;
use crate::client::session::{Session, SessionId};
use crate::client::tracking::options::{Choice, Mode, TrackingOptions};
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::node::push::tracking;

pub(super) const TRACKING: Command<ServerHandler> = command("tracking", tracking)
    .arity(AtLeast(3))
    .flags(Flags::USES_LEADER_SESSION)
    .routing(Routing::Tracks)
    .doc(
        "6.0.0",
        "O(N) in the prefixes",
        "Turns invalidation messages for client-side caching on or off.",
        &[
            Argument::one_of(
                "status",
                &[Argument::word("on", "ON"), Argument::word("off", "OFF")],
            ),
            Argument::integer("client-id").token("REDIRECT").optional(),
            Argument {
                multiple: true,
                multiple_token: true,
                ..Argument::string("prefix").token("PREFIX").optional()
            },
            Argument::word("bcast", "BCAST").optional(),
            Argument::word("optin", "OPTIN").optional(),
            Argument::word("optout", "OPTOUT").optional(),
            Argument::word("noloop", "NOLOOP").optional(),
        ],
    );

pub(super) const TRACKINGINFO: Command<ServerHandler> = command("trackinginfo", info)
    .arity(Exactly(2))
    .flags(Flags::USES_LEADER_SESSION)
    .doc(
        "6.2.0",
        "O(1)",
        "Returns this connection's tracking settings.",
        &[],
    );

pub(super) const GETREDIR: Command<ServerHandler> = command("getredir", get_redirection)
    .arity(Exactly(2))
    .flags(Flags::USES_LEADER_SESSION)
    .doc(
        "6.0.0",
        "O(1)",
        "Returns the id of the connection that receives this connection's invalidations.",
        &[],
    );

pub(super) const CACHING: Command<ServerHandler> = command("caching", caching)
    .arity(Exactly(3))
    .flags(Flags::USES_LEADER_SESSION)
    .routing(Routing::ChoosesCaching)
    .doc(
        "6.0.0",
        "O(1)",
        "In OPTIN or OPTOUT mode, sets whether the keys of the next command are tracked.",
        &[Argument::one_of(
            "mode",
            &[Argument::word("yes", "YES"), Argument::word("no", "NO")],
        )],
    );

/// The parsed options of CLIENT TRACKING.
#[derive(Debug, Default)]
struct Options<'a> {
    redirect: Option<SessionId>,
    prefixes: Vec<&'a [u8]>,
    broadcast: bool,
    opt_in: bool,
    opt_out: bool,
    no_loop: bool,
}

impl<'a> Options<'a> {
    fn read(clients: &Clients, args: &mut Args<'a>) -> Result<Self, CommandError> {
        let mut options = Self::default();
        while !args.is_done() {
            if args.remaining() > 1 && args.accept("REDIRECT") {
                if options.redirect.is_some() {
                    return Err(CommandError::RedirectionTwice);
                }
                let id = SessionId(u64::try_from(args.next_i64()?).unwrap_or(0));
                if !clients.sessions().contains(id) {
                    return Err(CommandError::RedirectionUnknown);
                }
                options.redirect = Some(id);
            } else if args.remaining() > 1 && args.accept("PREFIX") {
                options.prefixes.push(args.next()?);
            } else if args.accept("BCAST") {
                options.broadcast = true;
            } else if args.accept("OPTIN") {
                options.opt_in = true;
            } else if args.accept("OPTOUT") {
                options.opt_out = true;
            } else if args.accept("NOLOOP") {
                options.no_loop = true;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }

    /// Returns the new tracking mode, or an error if it conflicts with the current one.
    fn mode(&self, before: Option<&Mode>) -> Result<Mode, CommandError> {
        let was_broadcast = before.map(|mode| matches!(mode, Mode::Broadcast(_)));
        if !self.broadcast && !self.prefixes.is_empty() {
            return Err(CommandError::PrefixWithoutBroadcast);
        }
        if was_broadcast.is_some_and(|was| was != self.broadcast) {
            return Err(CommandError::TrackingSwitch("BCAST", " on/off"));
        }
        if self.broadcast && (self.opt_in || self.opt_out) {
            return Err(CommandError::ChoiceWithBroadcast);
        }
        let choice = match (self.opt_in, self.opt_out) {
            (true, true) => return Err(CommandError::TwoChoices),
            (true, false) => Choice::OptIn,
            (false, true) => Choice::OptOut,
            (false, false) => Choice::All,
        };
        if let Some(Mode::Keys(before)) = before
            && matches!(
                (before, choice),
                (Choice::OptIn, Choice::OptOut) | (Choice::OptOut, Choice::OptIn)
            )
        {
            return Err(CommandError::TrackingSwitch("OPTIN/OPTOUT", ""));
        }
        if !self.broadcast {
            return Ok(Mode::Keys(choice));
        }
        self.prefixes_with(before).map(Mode::Broadcast)
    }

    /// Merges the new prefixes with the existing ones, sorted. No prefix means all keys.
    fn prefixes_with(&self, before: Option<&Mode>) -> Result<Vec<Box<[u8]>>, CommandError> {
        let mut all: Vec<Box<[u8]>> = match before {
            Some(Mode::Broadcast(prefixes)) => prefixes.clone(),
            _ => Vec::new(),
        };
        for (at, prefix) in self.prefixes.iter().enumerate() {
            let overlaps = |other: &[u8]| other.starts_with(prefix) || prefix.starts_with(other);
            let shown = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let existing = all.iter().find(|other| overlaps(other));
            let provided = self
                .prefixes
                .iter()
                .skip(at + 1)
                .find(|other| overlaps(other));
            let other = match (existing, provided) {
                (Some(other), _) => format!("an existing prefix '{}'", shown(other)),
                (None, Some(other)) => format!("another provided prefix '{}'", shown(other)),
                (None, None) => continue,
            };
            return Err(CommandError::PrefixOverlaps {
                prefix: shown(prefix).into(),
                other: other.into(),
            });
        }
        all.extend(self.prefixes.iter().map(|&prefix| prefix.into()));
        if self.prefixes.is_empty() {
            all.push(Box::default());
        }
        all.sort_unstable();
        all.dedup();
        Ok(all)
    }
}

fn tracking(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let status = args.next()?;
    let options = Options::read(&core.clients, args)?;
    if status.eq_ignore_ascii_case(b"off") {
        tracking::end_tracking(core, session);
    } else if status.eq_ignore_ascii_case(b"on") {
        let before = session.tracking.as_ref().map(|options| &options.mode);
        let mode = options.mode(before)?;
        let options = TrackingOptions {
            mode,
            no_loop: options.no_loop,
            redirect: options.redirect,
            has_chosen: Cell::new(false),
            declared: Default::default(),
            is_broken: Cell::new(false),
            awaits_target: Cell::new(false),
        };
        tracking::begin_tracking(core, session, options);
    } else {
        return Err(CommandError::Syntax);
    }
    session.out.reply.ok();
    Ok(())
}

fn info(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let redirect = redirection(session);
    let options = session.tracking.clone();
    let mut flags = vec![if options.is_some() { "on" } else { "off" }];
    if let Some(options) = &options {
        match options.mode {
            Mode::Broadcast(_) => flags.push("bcast"),
            Mode::Keys(Choice::All) => {}
            Mode::Keys(Choice::OptIn) => {
                flags.push("optin");
                flags.extend(options.has_chosen.get().then_some("caching-yes"));
            }
            Mode::Keys(Choice::OptOut) => {
                flags.push("optout");
                flags.extend(options.has_chosen.get().then_some("caching-no"));
            }
        }
        flags.extend(options.no_loop.then_some("noloop"));
        flags.extend(options.is_broken.get().then_some("broken_redirect"));
    }
    let mut prefixes = options
        .as_ref()
        .map_or(Vec::new(), |options| options.prefixes().to_vec());
    prefixes.sort();
    let reply = &mut session.out.reply;
    reply.map(3);
    reply.bulk(b"flags");
    reply.set(flags.len());
    for flag in flags {
        reply.bulk(flag.as_bytes());
    }
    reply.bulk(b"redirect");
    reply.integer(redirect);
    reply.bulk(b"prefixes");
    reply.array(prefixes.len());
    for prefix in prefixes {
        reply.bulk(&prefix);
    }
    Ok(())
}

fn get_redirection(
    _core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let redirect = redirection(session);
    session.out.reply.integer(redirect);
    Ok(())
}

fn caching(_: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let options = session.tracking.as_ref();
    let options = options.ok_or(CommandError::CachingWithoutTracking)?;
    let (wanted, refusal) = if args.accept("YES") {
        (Choice::OptIn, CommandError::CachingMode("YES", "OPTIN"))
    } else if args.accept("NO") {
        (Choice::OptOut, CommandError::CachingMode("NO", "OPTOUT"))
    } else {
        return Err(CommandError::Syntax);
    };
    if options.mode != Mode::Keys(wanted) {
        return Err(refusal);
    }
    options.has_chosen.set(true);
    session.out.reply.ok();
    Ok(())
}
