//! The documentation that `COMMAND DOCS` returns for a command and its arguments.

/// The documentation of one command.
#[derive(Clone, Copy, Debug)]
pub struct Docs {
    /// One line on what it does.
    pub summary: &'static str,
    /// The version that introduced it: of Redis, or of Holdfast for its own commands.
    pub since: &'static str,
    /// Its time complexity.
    pub complexity: &'static str,
    /// Its arguments, in order.
    pub arguments: &'static [Argument],
    /// The version that deprecated it, and its replacement.
    pub deprecated: Option<(&'static str, &'static str)>,
    /// It is for servers and tests (`syscmd`).
    pub is_of_the_system: bool,
}

impl Docs {
    /// Empty documentation.
    pub const NONE: Self = Self {
        summary: "",
        since: "",
        complexity: "",
        arguments: &[],
        deprecated: None,
        is_of_the_system: false,
    };
}

/// The type of an argument.
#[derive(Clone, Copy, Debug)]
pub enum ArgumentKind {
    /// Any bytes.
    String,
    /// An integer.
    Integer,
    /// A floating point number.
    Double,
    /// A key, found by the specification with this index.
    Key(u8),
    /// A glob pattern.
    Pattern,
    /// A glob pattern of keys, found by the specification with this index.
    KeyPattern(u8),
    /// A time in seconds or milliseconds since 1970.
    UnixTime,
    /// A keyword without a value.
    Token,
    /// One of these.
    OneOf(&'static [Argument]),
    /// All of these, together.
    Block(&'static [Argument]),
}

/// One argument of a command.
#[derive(Clone, Copy, Debug)]
pub struct Argument {
    /// Its name.
    pub name: &'static str,
    /// Its type.
    pub kind: ArgumentKind,
    /// The keyword that precedes it.
    pub token: Option<&'static str>,
    /// It may be left out.
    pub optional: bool,
    /// It may be repeated.
    pub multiple: bool,
    /// Its keyword is repeated with it.
    pub multiple_token: bool,
}

impl Argument {
    /// Creates a required, single argument.
    pub const fn new(name: &'static str, kind: ArgumentKind) -> Self {
        Self {
            name,
            kind,
            token: None,
            optional: false,
            multiple: false,
            multiple_token: false,
        }
    }

    /// A key found by the first key specification.
    pub const fn key(name: &'static str) -> Self {
        Self::new(name, ArgumentKind::Key(0))
    }

    /// Any bytes.
    pub const fn string(name: &'static str) -> Self {
        Self::new(name, ArgumentKind::String)
    }

    /// An integer.
    pub const fn integer(name: &'static str) -> Self {
        Self::new(name, ArgumentKind::Integer)
    }

    /// A floating point number.
    pub const fn double(name: &'static str) -> Self {
        Self::new(name, ArgumentKind::Double)
    }

    /// A keyword without a value. `name` is its lower-case form.
    pub const fn word(name: &'static str, token: &'static str) -> Self {
        Self::new(name, ArgumentKind::Token).token(token)
    }

    /// A choice between arguments.
    pub const fn one_of(name: &'static str, choices: &'static [Argument]) -> Self {
        Self::new(name, ArgumentKind::OneOf(choices))
    }

    /// A group of arguments.
    pub const fn block(name: &'static str, parts: &'static [Argument]) -> Self {
        Self::new(name, ArgumentKind::Block(parts))
    }

    /// Sets the keyword that precedes it.
    pub const fn token(mut self, token: &'static str) -> Self {
        self.token = Some(token);
        self
    }

    /// Makes it optional.
    pub const fn optional(mut self) -> Self {
        self.optional = true;
        self
    }

    /// Makes it repeatable.
    pub const fn multiple(mut self) -> Self {
        self.multiple = true;
        self
    }
}
