//! Fuzzes the request parser: no input causes a panic, the result does not depend on how the input is split, every
//! returned range is inside the buffer, and a request is canonical exactly if it equals the encoder's output.
#![no_main]

use libfuzzer_sys::fuzz_target;
use resp::{Arguments, Limits, Parser, Progress, ProtocolError};

type ParseResult = (Vec<Vec<Vec<u8>>>, Option<ProtocolError>);

/// Feeds `input` in pieces of `step` bytes, removing each request from the front as a server does.
fn run(input: &[u8], step: usize, limits: Limits) -> ParseResult {
    let mut parser = Parser::new();
    let mut arguments = Arguments::new();
    let mut buffer = Vec::new();
    let mut requests = Vec::new();
    for piece in input.chunks(step) {
        buffer.extend_from_slice(piece);
        loop {
            match parser.parse(&buffer, &limits, &mut arguments) {
                Err(error) => return (requests, Some(error)),
                Ok(Progress::Incomplete { needed_hint }) => {
                    assert!(needed_hint > 0);
                    break;
                }
                Ok(Progress::Empty { consumed }) => drop(buffer.drain(..consumed)),
                Ok(Progress::Complete { consumed }) => {
                    let bytes = arguments.bytes(&buffer);
                    assert!(arguments.ranges().iter().all(|&(_, end)| end as usize <= bytes.len()));
                    let request: Vec<_> = arguments.iter(&buffer).map(<[u8]>::to_vec).collect();
                    let is_canonical = buffer[..consumed] == resp::command(&request);
                    assert_eq!(arguments.is_canonical(), is_canonical);
                    requests.push(request);
                    buffer.drain(..consumed);
                }
            }
        }
    }
    (requests, None)
}

fuzz_target!(|input: &[u8]| {
    let Some((first, input)) = input.split_first() else { return };
    let limits = Limits { authenticated: first & 1 == 0, ..Limits::default() };
    let step = usize::from(first >> 1) + 1;
    assert_eq!(run(input, step, limits), run(input, input.len().max(1), limits));
});
