//! `--latency-dist`: shows the distribution of PING latency as one colored row per second. Each column is a latency
//! range, and its color shows the share of samples in that range.

use super::{SAMPLE_EVERY, query};
use crate::console::Console;
use crate::session::{CliError, Session};
use base::clock;
use std::fmt::Write;
use std::thread::sleep;
use std::time::Duration;

/// The default period covered by one row.
const ROW: Duration = Duration::from_secs(1);
/// The number of rows between two legends.
const ROWS_PER_LEGEND: u64 = 20;
/// The xterm palettes from 0% to 100%, in color and in grayscale.
const COLOURS: [u8; 19] =
    [0, 233, 234, 235, 237, 239, 241, 243, 245, 247, 144, 143, 142, 184, 226, 214, 208, 202, 196];
const GREYS: [u8; 13] = [0, 233, 234, 235, 237, 239, 241, 243, 245, 247, 249, 251, 253];
/// The upper bound in microseconds and the symbol of each bucket. Higher latencies use [`SLOWER`].
const BUCKETS: [(u64, char); 30] = [
    (10, '.'),
    (125, '-'),
    (250, '*'),
    (500, '#'),
    (1_000, '1'),
    (2_000, '2'),
    (3_000, '3'),
    (4_000, '4'),
    (5_000, '5'),
    (6_000, '6'),
    (7_000, '7'),
    (8_000, '8'),
    (9_000, '9'),
    (10_000, 'A'),
    (20_000, 'B'),
    (30_000, 'C'),
    (40_000, 'D'),
    (50_000, 'E'),
    (100_000, 'F'),
    (200_000, 'G'),
    (300_000, 'H'),
    (400_000, 'I'),
    (500_000, 'J'),
    (1_000_000, 'K'),
    (2_000_000, 'L'),
    (4_000_000, 'M'),
    (8_000_000, 'N'),
    (16_000_000, 'O'),
    (30_000_000, 'P'),
    (60_000_000, 'Q'),
];
const SLOWER: char = '?';

/// Prints rows until interrupted.
pub(crate) fn run(session: &mut Session, console: &mut Console) -> Result<(), CliError> {
    session.connect(console)?;
    let colours = if session.options.is_grey { &GREYS[..] } else { &COLOURS[..] };
    let interval = session.options.interval;
    let row = if interval.is_zero() { ROW } else { interval };
    let row_us = u64::try_from(row.as_micros()).unwrap_or(u64::MAX);
    let mut counts = [0; BUCKETS.len() + 1];
    let mut rows = 0_u64;
    let mut began = clock::monotonic_us();
    loop {
        let sent = clock::monotonic_us();
        query(session, console, "PING")?;
        let now = clock::monotonic_us();
        counts[BUCKETS.partition_point(|(highest, _)| *highest < now - sent)] += 1;
        if now - began > row_us {
            if rows.is_multiple_of(ROWS_PER_LEGEND) {
                console.print(legend(colours))?;
            }
            console.print(line(&counts, colours))?;
            rows += 1;
            (counts, began) = ([0; BUCKETS.len() + 1], now);
        }
        sleep(SAMPLE_EVERY);
    }
}

fn legend(colours: &[u8]) -> String {
    let rule = "-".repeat(45);
    let colours: Vec<String> =
        colours.iter().map(|colour| format!("\x1b[48;5;{colour}m ")).collect();
    let colours = colours.concat();
    format!(
        "{rule}\n\
         . - * #          .01 .125 .25 .5 milliseconds\n\
         1,2,3,...,9      from 1 to 9     milliseconds\n\
         A,B,C,D,E        10,20,30,40,50  milliseconds\n\
         F,G,H,I,J        .1,.2,.3,.4,.5       seconds\n\
         K,L,M,N,O,P,Q,?  1,2,4,8,16,30,60,>60 seconds\n\
         From 0 to 100%: {colours}\x1b[0m\n{rule}\n"
    )
}

fn line(counts: &[usize], colours: &[u8]) -> String {
    let total = counts.iter().sum::<usize>().max(1);
    let signs = BUCKETS.iter().map(|(_, sign)| *sign).chain([SLOWER]);
    let mut line = "\x1b[38;5;0m".to_owned();
    for (count, sign) in counts.iter().zip(signs) {
        let colour = colours[(count * (colours.len() - 1)).div_ceil(total)];
        let _ = write!(line, "\x1b[48;5;{colour}m{sign}");
    }
    line + "\x1b[0m\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn color_shows_the_share_of_samples() {
        let mut counts = [0; BUCKETS.len() + 1];
        (counts[0], counts[1]) = (1, 99);
        let line = line(&counts, &COLOURS);
        assert!(line.starts_with("\x1b[38;5;0m\x1b[48;5;233m.\x1b[48;5;196m-\x1b[48;5;0m*"));
        assert!(line.ends_with("\x1b[48;5;0m?\x1b[0m\n"));
    }
}
