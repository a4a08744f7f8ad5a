//! Properties that hold for any input. The fuzz targets search for a counter-example, guided by
//! coverage; `tests/random_input.rs` tries a bounded number of inputs in each run of the tests.

use bytes::BytesMut;
use holdfast_resp::{CommandParser, Limits, Progress, ProtocolError, Stage};
use holdfast_resp::{encode_command, read_command};

/// The parsed commands, the number of unconsumed bytes, and the error, if any.
type Outcome = (Vec<Vec<Vec<u8>>>, usize, Option<ProtocolError>);

/// The first byte of `input` chooses how the rest is cut into reads.
pub(crate) fn commands_do_not_depend_on_how_bytes_arrive(input: &[u8]) {
    let Some((&choice, stream)) = input.split_first() else {
        return;
    };
    let limits = Limits {
        bulk_bytes_max: 1 << 20,
        stage: if choice & 1 == 0 {
            Stage::Authenticated
        } else {
            Stage::Unauthenticated
        },
    };
    let whole = feed(stream, stream.len().max(1), &limits);
    let pieces = feed(stream, usize::from(choice >> 1) + 1, &limits);
    assert_eq!(whole, pieces);
    // Re-encode the commands in the strict form, and run both parsers on them.
    let mut encoded = BytesMut::new();
    for command in &whole.0 {
        encode_command(command, &mut encoded);
    }
    let unlimited = Limits {
        bulk_bytes_max: usize::MAX,
        stage: Stage::Authenticated,
    };
    assert_eq!(
        feed(&encoded, encoded.len().max(1), &unlimited),
        (whole.0, 0, None)
    );
    what_is_read_is_what_would_be_written(&encoded);
}

/// Any input that `read_command` accepts must re-encode to the same bytes.
pub(crate) fn what_is_read_is_what_would_be_written(input: &[u8]) {
    let mut rest = input;
    let mut arguments = Vec::new();
    while let Ok(consumed) = read_command(rest, &mut arguments) {
        let mut encoded = BytesMut::new();
        encode_command(&arguments, &mut encoded);
        assert_eq!(encoded, rest[..consumed]);
        rest = &rest[consumed..];
        arguments.clear();
    }
}

fn feed(stream: &[u8], piece_bytes: usize, limits: &Limits) -> Outcome {
    let mut parser = CommandParser::new();
    let mut buffer = Vec::new();
    let mut commands = Vec::new();
    for piece in stream.chunks(piece_bytes) {
        buffer.extend_from_slice(piece);
        loop {
            match parse_both_ways(&mut parser, &buffer, limits) {
                Ok(Progress::Incomplete { missing_bytes_hint }) => {
                    assert_ne!(missing_bytes_hint, 0);
                    break;
                }
                Ok(Progress::Empty { consumed_bytes }) => {
                    buffer.drain(..consumed_bytes);
                }
                Ok(Progress::Command { consumed_bytes }) => {
                    commands.push(parser.arguments(&buffer).map(<[u8]>::to_vec).collect());
                    buffer.drain(..consumed_bytes);
                }
                Err(error) => return (commands, 0, Some(error)),
            }
        }
    }
    (commands, buffer.len(), None)
}

/// Calls `parse`, and asserts that the `parse_small` fast path agrees whenever it succeeds.
fn parse_both_ways(
    parser: &mut CommandParser,
    input: &[u8],
    limits: &Limits,
) -> Result<Progress, ProtocolError> {
    let mut arguments = Vec::new();
    let small = parser.parse_small(input, limits, |argument| arguments.push(argument));
    let parsed = parser.parse(input, limits);
    if let Some(consumed_bytes) = small {
        let expected = match arguments.len() {
            0 => Progress::Empty { consumed_bytes },
            _ => Progress::Command { consumed_bytes },
        };
        assert_eq!(parsed, Ok(expected));
        assert!(parser.arguments(input).eq(arguments));
    }
    parsed
}
