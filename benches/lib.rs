//! What the load generators `transfer-load` and `arrivals` share: commands with random numbers in
//! them, and the splitting of replies.

use std::error::Error;

use holdfast_resp::{ReplyError, Token};

/// The placeholders in a command. Each is replaced by a number with as many digits.
const PLACEHOLDERS: [&str; 3] = ["<payer>", "<payee>", "$$"];

/// Any error ends a run.
pub type Outcome<T> = Result<T, Box<dyn Error>>;

/// The payer, the payee and the amount.
pub type Transfer = [u64; 3];

/// An xorshift64 generator with a fixed seed, so that every server gets the same load.
pub struct Random(u64);

impl Random {
    /// A transfer between two different accounts.
    pub const fn transfer(&mut self, accounts_count: u64) -> Transfer {
        let payer = self.below(accounts_count);
        let payee = (payer + 1 + self.below(accounts_count - 1)) % accounts_count;
        [payer, payee, 10 + self.below(90)]
    }

    /// A number in `0..bound`.
    pub const fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }
}

impl Default for Random {
    fn default() -> Self {
        Self(0x9e37_79b9_7f4a_7c15)
    }
}

/// Commands in RESP, with the places of their numbers.
pub struct Template {
    bytes: Vec<u8>,
    commands_count: usize,
    /// Each placeholder's offset, and its index in [`PLACEHOLDERS`].
    places: Vec<(usize, usize)>,
}

impl Template {
    /// Semicolons separate the commands. `<payer>` and `<payee>` stand for accounts, and `$$` for
    /// the amount.
    pub fn new(commands: &str) -> Self {
        let mut text = String::new();
        for command in commands.split(';') {
            text += &format!("*{}\r\n", command.split_whitespace().count());
            for word in command.split_whitespace() {
                text += &format!("${}\r\n{word}\r\n", word.len());
            }
        }
        let places = PLACEHOLDERS.iter().enumerate().flat_map(|(index, name)| {
            let offsets = text.match_indices(name);
            offsets.map(move |(offset, _)| (offset, index))
        });
        Self {
            places: places.collect(),
            commands_count: commands.split(';').count(),
            bytes: text.into_bytes(),
        }
    }

    /// Appends the commands, and returns their number.
    pub fn write(&self, transfer: Transfer, output: &mut Vec<u8>) -> usize {
        let start = output.len();
        output.extend_from_slice(&self.bytes);
        for &(offset, index) in &self.places {
            let mut number = transfer[index];
            let digits = &mut output[start + offset..][..PLACEHOLDERS[index].len()];
            for digit in digits.iter_mut().rev() {
                *digit = b'0' + (number % 10) as u8;
                number /= 10;
            }
        }
        self.commands_count
    }
}

/// The input after its first RESP2 reply, or `None` if that is incomplete. Fails on an error at any depth.
pub fn after_reply(mut input: &[u8]) -> Outcome<Option<&[u8]>> {
    let mut missing_count = 1;
    while missing_count > 0 {
        missing_count -= 1;
        match Token::take(&mut input) {
            Ok(Token::Error(text)) => {
                return Err(format!("the server replied -{}", text.escape_ascii()).into());
            }
            Err(ReplyError::Incomplete) => return Ok(None),
            token => missing_count += token?.children_count(),
        }
    }
    Ok(Some(input))
}
