//! The reader against the encoder, and against damaged and oversized input.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::{Protocol, Reply};

/// An encoded reply, and the `Debug` text of each of its tokens.
type Sample = (Vec<u8>, Vec<String>);

fn sample(token: Token<'_>) -> Sample {
    let mut reply = Reply::new(match token {
        Token::NullBulk | Token::NullArray => Protocol::Resp2,
        _ => Protocol::Resp3,
    });
    match token {
        Token::Simple(text) => reply.simple(text),
        Token::Error(text) => reply.error(text),
        Token::Integer(value) => reply.integer(value),
        Token::Bulk(bytes) => reply.bulk(bytes),
        Token::NullBulk | Token::Null => reply.null(),
        Token::Array(count) => reply.array(count),
        Token::NullArray => reply.null_array(),
        Token::Boolean(value) => reply.boolean(value),
        Token::Double(text) => reply.double_text(text),
        Token::BigNumber(text) => reply.big_number(&String::from_utf8_lossy(text)),
        Token::BulkError(text) => {
            reply.raw(&[format!("!{}\r\n", text.len()).as_bytes(), text, b"\r\n"].concat());
        }
        Token::Verbatim(format, text) => reply.verbatim(*format, text),
        Token::Map(pairs) => reply.map(pairs),
        Token::Set(count) => reply.set(count),
        Token::Push(count) => reply.push(count),
        Token::Attribute(pairs) => reply.attribute(pairs),
    }
    (reply.joined().to_vec(), vec![format!("{token:?}")])
}

fn any_byte() -> impl Strategy<Value = u8> {
    prop_oneof![any::<u8>(), prop::sample::select(&b"\r\n$*-019"[..])]
}

fn any_reply() -> impl Strategy<Value = Sample> {
    let parts = (
        0..12_usize,
        "[ -~]{0,9}",
        vec(any_byte(), 0..120),
        any::<i64>(),
    );
    let scalar = parts.prop_map(|(kind, line, bytes, number)| {
        let kinds = [
            Token::Simple(line.as_bytes()),
            Token::Error(line.as_bytes()),
            Token::Double(line.as_bytes()),
            Token::BigNumber(line.as_bytes()),
            Token::Integer(number >> (bytes.len() % 64)),
            Token::Boolean(number < 0),
            Token::Bulk(&bytes),
            Token::BulkError(&bytes),
            Token::Verbatim(b"txt", &bytes),
            Token::NullBulk,
            Token::NullArray,
            Token::Null,
        ];
        sample(kinds[kind])
    });
    scalar.prop_recursive(4, 40, 6, |inner| {
        (0..4, vec(inner, 0..6)).prop_map(|(kind, children)| {
            let (mut bytes, mut texts) = sample(match (kind, children.len()) {
                (0, count) => Token::Array(count),
                (1, count) => Token::Set(count),
                (2, count) => Token::Push(count),
                (_, count) if count % 2 == 0 => Token::Map(count / 2),
                (_, count) => Token::Attribute(count / 2),
            });
            for child in children {
                bytes.extend(child.0);
                texts.extend(child.1);
            }
            (bytes, texts)
        })
    })
}

fn flatten(token: Token<'_>, children: Vec<Vec<String>>) -> Option<Vec<String>> {
    Some([vec![format!("{token:?}")], children.concat()].concat())
}

fn scan(input: &[u8]) -> Result<Option<usize>, ReplyError> {
    ReplyScanner::default().scan(input)
}

/// Appends one byte at a time.
fn scan_slowly(input: &[u8]) -> Result<Option<usize>, ReplyError> {
    let mut scanner = ReplyScanner::default();
    (0..=input.len())
        .find_map(|end| scanner.scan(&input[..end]).transpose())
        .transpose()
}

fn refusal(stream: &mut dyn BufRead, bytes_max: usize) -> Option<ReplyError> {
    read_reply(stream, bytes_max).err()?.downcast().ok()
}

proptest! {
    #[test]
    fn an_encoded_reply_is_read_back_and_the_next_is_left((bytes, texts) in any_reply()) {
        assert_eq!(tokens(&bytes).map(|token| format!("{token:?}")).collect::<Vec<_>>(), texts);
        let twice = bytes.repeat(2);
        assert_eq!([scan(&twice), scan_slowly(&twice)], [Ok(Some(bytes.len())); 2]);
        let (mut folded, mut read) = (&twice[..], &twice[..]);
        assert_eq!(fold_reply(&mut folded, 4, flatten), Ok(texts));
        assert_eq!(read_reply(&mut read, bytes.len())?, bytes);
        assert_eq!([folded, read], [&bytes[..]; 2]);
    }

    #[test]
    fn every_prefix_of_a_reply_is_incomplete((bytes, _) in any_reply()) {
        for end in 0..bytes.len() {
            assert_eq!(scan(&bytes[..end]), Ok(None));
            let read = read_reply(&mut &bytes[..end], usize::MAX).map_err(|error| error.kind());
            assert_eq!(read, Err(io::ErrorKind::UnexpectedEof));
            assert_eq!(refusal(&mut &bytes[..], end), Some(ReplyError::TooLarge));
        }
    }

    #[test]
    fn all_readers_agree_on_a_damaged_reply(
        (mut bytes, _) in any_reply(),
        changes in vec((any::<prop::sample::Index>(), any_byte()), 1..4),
    ) {
        for (place, byte) in changes {
            *place.get_mut(&mut bytes) = byte;
        }
        bytes.push(b'\n');
        assert_eq!(scan_slowly(&bytes), scan(&bytes));
        let size = scan(&bytes).and_then(|size| size.ok_or(ReplyError::Incomplete));
        let mut rest = &bytes[..];
        assert_eq!(fold_reply(&mut rest, 99, flatten).map(|_| bytes.len() - rest.len()), size);
        assert_eq!(read_reply(&mut &bytes[..], usize::MAX).ok().map(|it| it.len()), size.ok());
    }
}

#[test]
fn malformed_tokens_are_refused() {
    let lines =
        "|\n|?|:|:x|:01|:9223372036854775808|$-2|$+1|%-1|#x|_x|+a\nb|+a\rb|$1\r\nab|=3\r\ntxt";
    for line in lines.split('|') {
        let input = format!("{line}\r\n");
        assert_eq!(
            scan(input.as_bytes()),
            Err(ReplyError::Malformed),
            "{line:?}"
        );
    }
}

#[test]
fn huge_declared_lengths_neither_overflow_nor_allocate() {
    for marker in "$=!*~>%|".chars() {
        let input = format!("{marker}{}\r\n", i64::MAX).repeat(5);
        assert_eq!(scan(input.as_bytes()), Ok(None));
        assert_eq!(
            fold_reply(&mut input.as_bytes(), 9, flatten),
            Err(ReplyError::Incomplete)
        );
    }
}

#[test]
fn only_trees_have_a_depth_limit() {
    let nested = |depth| "*1\r\n".repeat(depth) + "_\r\n";
    let fold = |depth| fold_reply(&mut nested(depth).as_bytes(), 3, |_, _| Some(()));
    assert_eq!([fold(3), fold(4)], [Ok(()), Err(ReplyError::TooDeep)]);
    assert_eq!(scan_slowly(nested(200_000).as_bytes()), Ok(Some(800_003)));
}

/// With quadratic parsing, this test would run for hours.
#[test]
fn long_tokens_may_arrive_byte_by_byte() {
    let line = format!("+{}\r\n", "x".repeat(1_000_000));
    let bulk = format!("$1000000\r\n{}\r\n", "\n".repeat(1_000_000));
    for input in [line, bulk] {
        assert_eq!(scan_slowly(input.as_bytes()), Ok(Some(input.len())));
    }
}

#[test]
fn the_line_limit_does_not_apply_to_bulk_strings() {
    let mut endless = io::BufReader::new(io::repeat(b'+'));
    assert_eq!(
        refusal(&mut endless, usize::MAX),
        Some(ReplyError::TooLarge)
    );
    let (bulk, _) = sample(Token::Bulk(&vec![0; 2 * LINE_BYTES_MAX]));
    assert!(read_reply(&mut &bulk[..], usize::MAX).is_ok_and(|reply| reply == bulk));
}
