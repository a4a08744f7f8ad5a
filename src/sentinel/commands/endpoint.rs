//! The commands of a Sentinel port. `server::sentinel` serves the connections.
//!
//! Such a client has no session, so it cannot reach the data, and pauses, scripts, ACL users and
//! loading do not affect it. The command table supplies only names and arities.

use std::rc::Rc;

use holdfast_config::Config;
use holdfast_engine::command::Flags;
use holdfast_engine::{Args, CommandError};
use holdfast_net::Port;
use holdfast_resp::{Protocol, Reply};
use sha2::{Digest as _, Sha256};

use super::subscriptions::{Subscriptions, Topic};
use super::{Asker, info};
use crate::client::acl::DEFAULT_USER;
use crate::client::refusal::Refusal;
use crate::client::registry::{Found, Registered, Registry};
use crate::client::session::SessionId;
use crate::node::core::Core;
use crate::node::greeting::{HelloOptions, checked_name, write_greeting};
use crate::sentinel;
use crate::sentinel::events::Event;

/// The commands of a Sentinel port, apart from the subcommands of SENTINEL.
const SERVED: [&str; 17] = [
    "auth",
    "client",
    "client|getname",
    "client|id",
    "client|setinfo",
    "client|setname",
    "client|tracking",
    "hello",
    "info",
    "ping",
    "psubscribe",
    "publish",
    "punsubscribe",
    "quit",
    "role",
    "subscribe",
    "unsubscribe",
];

/// One connection to a Sentinel port.
#[derive(Debug)]
pub(crate) struct SentinelClient {
    /// The output that has not been sent yet.
    pub(crate) reply: Reply,
    id: SessionId,
    asker: Asker,
    is_authenticated: bool,
    name: Box<[u8]>,
    subscriptions: Subscriptions,
    /// Held while there are subscriptions.
    subscriber_token: Option<Rc<()>>,
}

/// What the connection does after a command.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Continue,
    Close,
    /// It has the leader run SENTINEL FAILOVER, and relays the reply.
    Failover,
}

impl SentinelClient {
    /// A new client, which is told the nodes' ports of this kind.
    pub(crate) fn new(config: &Config, id: SessionId, port_kind: Port) -> Self {
        Self {
            reply: Reply::default(),
            id,
            asker: Asker {
                port_kind,
                is_at_sentinel_port: true,
            },
            is_authenticated: config.sentinel.password.is_empty(),
            name: Box::default(),
            subscriptions: Subscriptions::default(),
            subscriber_token: None,
        }
    }

    /// Whether the client has authenticated, or does not need to.
    pub(crate) fn may_run_commands(&self, config: &Config) -> bool {
        self.is_authenticated || config.sentinel.password.is_empty()
    }

    /// The memory that its subscriptions use.
    pub(crate) const fn subscribed_bytes(&self) -> usize {
        self.subscriptions.bytes()
    }

    /// Writes an event if the client is subscribed to it.
    pub(crate) fn deliver(&mut self, event: &Event) {
        if event.port_kind == self.asker.port_kind {
            let (channel, text) = (event.channel.as_bytes(), event.text.as_bytes());
            self.subscriptions.deliver(channel, text, &mut self.reply);
        }
    }

    /// Runs one command line and writes its reply.
    pub(crate) fn execute(&mut self, core: &mut Core, address: &str, line: &[&[u8]]) -> Next {
        let registry = Rc::clone(core.execution.registry());
        let result = match self.admit(&core.config, &registry, line) {
            Ok(command) => self.run(core, command, line).map_err(|error| {
                if error == CommandError::WrongPassword {
                    core.clients
                        .failures()
                        .login(Some(DEFAULT_USER), address, "sentinel");
                }
                error.text(core.compatibility())
            }),
            Err(refusal) => Err(refusal.text(core.compatibility())),
        };
        let events = &core.features.sentinel.events;
        self.subscriber_token = (self.subscriptions.count() > 0).then(|| events.subscriber_token());
        result.unwrap_or_else(|text| {
            self.reply.error(text);
            Next::Continue
        })
    }

    fn admit<'r>(
        &self,
        config: &Config,
        registry: &'r Registry,
        line: &[&[u8]],
    ) -> Result<&'r Registered, Refusal> {
        let is_served = |name: &str| name.starts_with("sentinel") || SERVED.contains(&name);
        let container = line.first().and_then(|name| registry.command(name));
        let container = container
            .filter(|container| is_served(container.full_name))
            .ok_or_else(|| Refusal::unknown_command(line))?;
        let command = match registry.find(line) {
            Found::Command(command) if is_served(command.full_name) => command,
            _ => return Err(Refusal::unknown_subcommand(container.full_name, line)),
        };
        if !command.spec.arity.accepts(line.len()) {
            return Err(Refusal::Arity(command.full_name));
        }
        if !self.may_run_commands(config) && !command.has(Flags::NO_AUTH) {
            return Err(Refusal::NotAuthenticated);
        }
        if self.is_in_subscriber_mode()
            && !command.has(Flags::CHANGES_SUBSCRIPTIONS)
            && !command.has(Flags::ALLOW_SUBSCRIBED)
        {
            return Err(Refusal::SubscriberMode(command.full_name));
        }
        Ok(command)
    }

    fn run(
        &mut self,
        core: &mut Core,
        command: &Registered,
        line: &[&[u8]],
    ) -> Result<Next, CommandError> {
        let args = &mut Args::new(line, command.name_words);
        let (name, reply) = (command.full_name, &mut self.reply);
        let topic = if name.starts_with('p') {
            Topic::Pattern
        } else {
            Topic::Channel
        };
        match name {
            "subscribe" | "psubscribe" => {
                self.subscriptions.add(topic, name, args.take_rest(), reply);
            }
            "unsubscribe" | "punsubscribe" => {
                self.subscriptions
                    .remove(topic, name, args.take_rest(), reply);
            }
            "publish" => return Err(CommandError::SentinelPublish),
            "ping" => self.ping(args.take_rest())?,
            "auth" => self.auth(&core.config, args.take_rest())?,
            "hello" => self.hello(&core.config, args)?,
            "info" => {
                let text = info::text(core, self.asker, args.take_rest());
                reply.verbatim(*b"txt", text.as_bytes());
            }
            "role" => {
                reply.array(2);
                reply.bulk(b"sentinel");
                reply.array(1);
                reply.bulk(sentinel::master_name(&core.config).as_bytes());
            }
            "client|id" => reply.integer(i64::try_from(self.id.0).unwrap_or(i64::MAX)),
            "client|getname" => {
                reply.bulk_or_null(Some(&*self.name).filter(|name| !name.is_empty()));
            }
            "client|setname" => {
                self.name = checked_name(args.next()?)?.into();
                reply.ok();
            }
            "client|setinfo" => reply.ok(),
            // rueidis asks for it on every connection. There are no keys to invalidate here.
            "client|tracking" if args.accept("ON") || args.accept("OFF") => reply.ok(),
            "client|tracking" => return Err(CommandError::Syntax),
            "quit" => {
                reply.ok();
                return Ok(Next::Close);
            }
            "sentinel|failover" => {
                super::check_name(core, args.next()?)?;
                return Ok(Next::Failover);
            }
            _ => super::answer(core, self.asker, line, reply)?,
        }
        Ok(Next::Continue)
    }

    fn is_in_subscriber_mode(&self) -> bool {
        self.reply.protocol() == Protocol::Resp2 && self.subscriptions.count() > 0
    }

    fn ping(&mut self, arguments: &[&[u8]]) -> Result<(), CommandError> {
        match arguments {
            [_, _, ..] => return Err(CommandError::WrongArity("ping".into())),
            _ if self.is_in_subscriber_mode() => {
                self.reply.array(2);
                self.reply.bulk(b"pong");
                self.reply
                    .bulk(arguments.first().copied().unwrap_or_default());
            }
            [message] => self.reply.bulk(message),
            [] => self.reply.simple("PONG"),
        }
        Ok(())
    }

    fn auth(&mut self, config: &Config, arguments: &[&[u8]]) -> Result<(), CommandError> {
        match arguments {
            [_] if config.sentinel.password.is_empty() => Err(CommandError::AuthWithoutPassword),
            [password] => self.authenticate(config, DEFAULT_USER, password),
            [user, password] => self.authenticate(config, user, password),
            _ => Err(CommandError::Syntax),
        }?;
        self.reply.ok();
        Ok(())
    }

    fn authenticate(
        &mut self,
        config: &Config,
        user: &[u8],
        password: &[u8],
    ) -> Result<(), CommandError> {
        let wanted = &config.sentinel.password;
        // Comparing hashes keeps the time independent of how much of the password is right.
        let is_right = wanted.is_empty() || Sha256::digest(wanted) == Sha256::digest(password);
        if user != DEFAULT_USER || !is_right {
            return Err(CommandError::WrongPassword);
        }
        self.is_authenticated = true;
        Ok(())
    }

    fn hello(&mut self, config: &Config, args: &mut Args<'_>) -> Result<(), CommandError> {
        let HelloOptions {
            protocol,
            credentials,
            name,
        } = HelloOptions::read(args)?;
        if let Some(credentials) = credentials {
            self.authenticate(config, credentials.user, credentials.password)?;
        }
        if !self.may_run_commands(config) {
            return Err(CommandError::HelloNotAuthenticated);
        }
        if let Some(name) = name {
            self.name = name.into();
        }
        if let Some(protocol) = protocol {
            self.reply.set_protocol(protocol);
        }
        write_greeting(config, &mut self.reply, self.id, "sentinel", None);
        Ok(())
    }
}
