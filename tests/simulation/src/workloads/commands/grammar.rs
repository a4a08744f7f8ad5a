//! Draws the requests of the workload `commands` from its table.

use holdfast_engine::Handler;
use holdfast_engine::commands::CommandTable;
use holdfast_formats::rdb::{Compression, DumpWriter, dump_functions};

use super::request::{self, Access, Command, PREFIX, Request, Script, Source, Wrapper, leaves_of};
use super::table::{
    CODE, CONNECTION, DATABASES, FAMILIES, Family, GENERIC, LONERS, MISPLACED, SURVEYS, items_of,
};
use crate::chance::Chance;
use crate::clients::{unquoted, words_of};
use crate::plan::Plan;
use crate::workloads::Kind;

/// No step of a clock outlasts this TTL.
const TTL_SECONDS: u64 = 30 * 86_400;
const YEAR_2100_SECONDS: u64 = 4_102_444_800;

pub(super) struct Grammar {
    is_sharded: bool,
    /// Whether memory or a disk may run out. That could refuse a script in the middle of its transaction.
    may_lack_room: bool,
    /// Whether another workload relies on a loaded script.
    must_keep_scripts: bool,
    family: &'static Family,
    /// How many new numbers the run has used.
    numbers_count: u64,
    table: CommandTable,
    pub(super) chance: Chance,
}

impl Grammar {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            is_sharded: plan.groups_count() > 1,
            may_lack_room: plan.may_lack_room(),
            must_keep_scripts: plan.workloads.keys().any(Kind::loads_script),
            family: &FAMILIES[0],
            numbers_count: 10,
            table: CommandTable::default(),
            chance: Chance::named(plan.seed, "commands"),
        }
    }

    /// Turns to any family.
    pub(super) fn change_family(&mut self) {
        let fits = |it: &&Family| !(it.needs_one_group && self.is_sharded);
        // State beside keys has more ways to go wrong than another data type.
        let again = FAMILIES.iter().filter(|it| it.needs_one_group);
        let all = Vec::from_iter(FAMILIES.iter().chain(again).filter(fits));
        self.family = self.chance.any(&all);
    }

    /// Any request for a connection that has selected this database.
    pub(super) fn request(&mut self, database: u32) -> Request {
        if database != 0 && self.family.name != DATABASES.name && self.chance.percent(30) {
            return Request::plain(Command::parse("SELECT 0"));
        }
        let keeps_scripts = self.must_keep_scripts;
        let harms_others = |it: &Command| {
            it.is("FLUSHDB") && database == 0 || it.is("SCRIPT FLUSH") && keeps_scripts
        };
        let first = self.command(|it| !harms_others(it));
        if first.is(LONERS) {
            return Request::plain(first);
        }
        if self.chance.percent(22) {
            return self.transaction(first);
        }
        let command = match self.takes_script() {
            true => self.script(first),
            false => first,
        };
        let (wrapper, commands) = match self.chance.below(100) {
            0..3 => (Wrapper::Once(self.number()), vec![self.intruder(50)]),
            3..12 => (Wrapper::Once(self.number()), vec![command]),
            12..15 if self.is_write(&command) => (Wrapper::Silent, vec![command]),
            _ => return Request::plain(command),
        };
        Request { wrapper, commands }
    }

    /// A request that changes no data.
    pub(super) fn read(&mut self) -> Request {
        loop {
            let command = self.command(|_| true);
            if !self.is_write(&command) {
                return Request::plain(command);
            }
        }
    }

    fn transaction(&mut self, first: Command) -> Request {
        let guard = match self.chance.below(10) {
            0 | 1 => Some(Command::parse("ATOMIC")),
            2 => Some(self.fill("ASSERT : EXISTS EQ 1")),
            _ => None,
        };
        let once = self
            .chance
            .percent(15)
            .then(|| request::once(self.number()));
        let is_guarded = guard.is_some() || once.is_some();
        let mut commands = self.block(first, if is_guarded { 30 } else { 0 });
        // It would end the transaction, and the rest would run alone.
        commands.retain(|it| !it.is("RESET"));
        for command in &mut commands {
            if !self.may_lack_room && !command.is(MISPLACED) && self.takes_script() {
                *command = self.script(command.clone());
            }
        }
        self.mark(&mut commands);
        let at = self.chance.between(0, commands.len() as u64) as usize;
        commands.splice(at..at, guard);
        commands.splice(..0, once);
        let end = match self.chance.percent(75) {
            true => "EXEC",
            false => self
                .chance
                .any(&["DISCARD", "RESET", "EXEC NX :", "EXEC XX :"]),
        };
        commands.push(self.fill(end));
        let wrapper = Wrapper::Transaction;
        Request { wrapper, commands }
    }

    fn takes_script(&mut self) -> bool {
        self.chance.percent(if self.family.name == CODE.name {
            70
        } else {
            14
        })
    }

    fn script(&mut self, first: Command) -> Command {
        let mut calls = self.block(first, 30);
        // In a simulation, it makes a script slow.
        calls.retain(|it| !it.is("PING"));
        self.mark(&mut calls);
        let only_reads = !calls.iter().any(|it| self.is_write(it));
        let access = match only_reads && self.chance.percent(60) {
            true => Access::Reads,
            false => Access::Writes,
        };
        let source = match self.is_sharded {
            true => Source::Text,
            false => self
                .chance
                .any(&[Source::Text, Source::Loaded, Source::Library]),
        };
        if access == Access::Writes && self.chance.percent(35) {
            calls.insert(0, Command::parse("ATOMIC"));
        }
        let throws = self.chance.percent(50);
        Script {
            source,
            access,
            throws,
            calls,
        }
        .command()
    }

    /// The commands of a transaction or script. Most meet on the keys of one family.
    fn block(&mut self, first: Command, misplaced_percent: u64) -> Vec<Command> {
        let (mut commands, family) = (vec![first], self.family);
        while commands.len() < 4 && self.chance.percent(50) {
            if self.chance.percent(15) {
                self.change_family();
            }
            commands.push(self.command(|it| !it.is(LONERS)));
        }
        self.family = family;
        if self.chance.percent(35) {
            commands.push(self.intruder(misplaced_percent));
            self.chance.shuffle(&mut commands);
        }
        commands
    }

    /// Begins several writes with a unique one. Otherwise their effects could pass for those of several other requests.
    fn mark(&mut self, commands: &mut Vec<Command>) {
        if leaves_of(commands).filter(|it| self.is_write(it)).count() > 1 {
            commands.insert(0, self.fill("SET :mark %"));
        }
    }

    /// A command that changes the connection.
    fn intruder(&mut self, misplaced_percent: u64) -> Command {
        match self.chance.below(100) {
            dice if dice < misplaced_percent => self.any_of(MISPLACED),
            60.. if !self.is_sharded => self.fill("SELECT ^"),
            _ => self.any_of(CONNECTION.others),
        }
    }

    fn command(&mut self, is_wanted: impl Fn(&Command) -> bool) -> Command {
        loop {
            let table = match self.chance.below(100) {
                0..28 => self.family.builders,
                28..72 => self.family.others,
                72..89 => GENERIC,
                _ => SURVEYS,
            };
            let command = self.any_of(table);
            if is_wanted(&command) {
                return command;
            }
        }
    }

    pub(super) fn is_write(&self, command: &Command) -> bool {
        if let Some(script) = &command.1 {
            return script.calls.iter().any(|it| self.is_write(it));
        }
        let handler = self.table.find(&command.words());
        matches!(handler, Some((Handler::Write(_), _))) || command.is("FUNCTION RESTORE")
    }

    fn any_of(&mut self, table: &str) -> Command {
        let form = self.chance.any(&Vec::from_iter(items_of(table)));
        self.fill(form)
    }

    fn fill(&mut self, form: &str) -> Command {
        Command(words_of(form).map(|it| self.word(it)).collect(), None)
    }

    fn word(&mut self, form: &str) -> Vec<u8> {
        let (family, access) = (self.family.name, [Access::Reads, Access::Writes]);
        let text = match form {
            ":" => format!("{PREFIX}{family}{}", self.chance.any(&[0, 0, 1])),
            ":0" | ":1" => format!("{PREFIX}{family}{}", &form[1..]),
            "^" => self.chance.any(&[0, 2, 2, 3]).to_string(),
            "SECONDS" => TTL_SECONDS.to_string(),
            "MS" => (1000 * TTL_SECONDS).to_string(),
            "AT" => YEAR_2100_SECONDS.to_string(),
            "AT_MS" => (1000 * YEAR_2100_SECONDS).to_string(),
            "WAIT" => format!("0.{:03}", self.chance.between(10, 300)),
            "WAIT_MS" => self.chance.between(10, 300).to_string(),
            "PAYLOAD" => return payload(self.number()),
            "LIBRARY" => request::library(self.number()),
            "LIBRARIES" => {
                return dump_functions(
                    [request::library(self.number()).as_bytes()],
                    Compression::None,
                );
            }
            "BODY" => request::script(Source::Loaded, self.chance.any(&access)),
            "SHA" => request::sha(self.chance.any(&access)).as_str().to_owned(),
            _ => {
                let text = String::from_iter(form.char_indices().map(|it| match it {
                    (0, ':') => PREFIX.to_owned(),
                    (_, '%') => self.number().to_string(),
                    (_, '#') => self.chance.below(4).to_string(),
                    (_, other) => other.to_string(),
                }));
                return unquoted(&text).expect("the table's quotes are balanced");
            }
        };
        text.into_bytes()
    }

    const fn number(&mut self) -> u64 {
        self.numbers_count += 1;
        self.numbers_count
    }
}

fn payload(number: u64) -> Vec<u8> {
    let mut writer = DumpWriter::new(Compression::None);
    let written = writer.value().string(number.to_string().as_bytes());
    written.expect("writing to memory does not fail");
    writer.finish()
}
