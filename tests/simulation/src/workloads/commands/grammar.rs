//! Draws the requests of the workload `commands` from its table.

use holdfast_engine::Handler;
use holdfast_engine::commands::CommandTable;
use holdfast_formats::rdb::{Compression, DumpWriter, dump_functions};

use super::request::{self, Access, Command, PREFIX, Request, Source, Wrapper};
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
        let scripts_percent = if self.family.name == CODE.name { 80 } else { 8 };
        if self.chance.percent(scripts_percent) {
            return self.script(first);
        }
        let (wrapper, commands) = match self.chance.below(100) {
            0..2 => (Wrapper::Once(self.number()), vec![self.intruder(50)]),
            2..7 => (Wrapper::Once(self.number()), vec![first]),
            7..9 if self.is_write(&first) => (Wrapper::Silent, vec![first]),
            9..28 => return self.transaction(first),
            _ => return Request::plain(first),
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
            3 => Some(request::once(self.number())),
            _ => None,
        };
        let mut commands = self.block(first, if guard.is_some() { 30 } else { 0 });
        // It would end the transaction, and the rest would run alone.
        commands.retain(|it| !it.is("RESET"));
        commands.splice(..0, guard);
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

    fn script(&mut self, first: Command) -> Request {
        let mut commands = self.block(first, 30);
        // In a simulation, it makes a script slow.
        commands.retain(|it| !it.is("PING"));
        let only_reads = !commands.iter().any(|it| self.is_write(it));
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
        let wrapper = Wrapper::Script(source, access);
        Request { wrapper, commands }
    }

    /// The commands of a transaction or script.
    fn block(&mut self, first: Command, misplaced_percent: u64) -> Vec<Command> {
        let mut commands = vec![first];
        while commands.len() < 4 && self.chance.percent(50) {
            commands.push(self.command(|it| !it.is(LONERS)));
        }
        if self.chance.percent(35) {
            commands.push(self.intruder(misplaced_percent));
            self.chance.shuffle(&mut commands);
        }
        // Otherwise its effects could pass for those of several other requests.
        if commands.iter().filter(|it| self.is_write(it)).count() > 1 {
            commands.insert(0, self.fill("SET :mark %"));
        }
        commands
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
        let handler = self.table.find(&command.words());
        matches!(handler, Some((Handler::Write(_), _))) || command.is("FUNCTION RESTORE")
    }

    fn any_of(&mut self, table: &str) -> Command {
        let form = self.chance.any(&Vec::from_iter(items_of(table)));
        self.fill(form)
    }

    fn fill(&mut self, form: &str) -> Command {
        Command(words_of(form).map(|it| self.word(it)).collect())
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
