//! Parsing of positions, distances and units, and formatting of distances and coordinates in replies.

use engine::{Args, CommandError, Context};
use spec::Arg;
use values::geo::{Position, Shape};
use values::string::parse_double;

/// The units and their lengths in meters, in the order of the documentation.
const UNITS: [(&str, f64); 4] = [("M", 1.0), ("KM", 1000.0), ("FT", 0.3048), ("MI", 1609.34)];

/// The specification of the unit argument.
pub(super) const UNIT: Arg = Arg::one_of(
    "unit",
    &[Arg::word("m", "M"), Arg::word("km", "KM"), Arg::word("ft", "FT"), Arg::word("mi", "MI")],
);

/// Parses a unit and returns its length in meters.
///
/// # Errors
/// Returns an error if the unit is unknown.
pub(super) fn unit(word: &[u8]) -> Result<f64, CommandError> {
    UNITS
        .into_iter()
        .find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()))
        .map(|(_, metres)| metres)
        .ok_or_else(|| {
            CommandError::text("ERR unsupported unit provided. please use M, KM, FT, MI")
        })
}

/// Parses a longitude and a latitude.
///
/// # Errors
/// Returns `NotFloat` if either is not a number, or an error if they are out of range.
pub(super) fn position(args: &mut Args<'_>) -> Result<Position, CommandError> {
    let (longitude, latitude) = (args.bytes()?, args.bytes()?);
    let longitude = parse_double(longitude).ok_or(CommandError::NotFloat)?;
    let latitude = parse_double(latitude).ok_or(CommandError::NotFloat)?;
    Position::new(longitude, latitude).ok_or_else(|| {
        CommandError::text(format!(
            "ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}"
        ))
    })
}

fn numeric(word: &[u8], name: &str) -> Result<f64, CommandError> {
    parse_double(word).ok_or_else(|| CommandError::text(format!("ERR need numeric {name}")))
}

/// Parses a radius and its unit.
///
/// # Errors
/// Returns an error if either is invalid.
pub(super) fn circle(args: &mut Args<'_>) -> Result<(Shape, f64), CommandError> {
    let radius = numeric(args.bytes()?, "radius")?;
    if radius < 0.0 {
        return Err(CommandError::text("ERR radius cannot be negative"));
    }
    Ok((Shape::Circle { radius }, unit(args.bytes()?)?))
}

/// Parses a width, a height and their unit.
///
/// # Errors
/// Returns an error if any of them is invalid.
pub(super) fn rectangle(args: &mut Args<'_>) -> Result<(Shape, f64), CommandError> {
    let width = numeric(args.bytes()?, "width")?;
    let height = numeric(args.bytes()?, "height")?;
    if width < 0.0 || height < 0.0 {
        return Err(CommandError::text("ERR height or width cannot be negative"));
    }
    Ok((Shape::Box { width, height }, unit(args.bytes()?)?))
}

/// Writes a distance to the reply.
pub(super) fn write_distance(cx: &mut Context<'_>, distance: f64) {
    cx.reply.bulk(format_distance(distance));
}

/// Formats a distance with 4 decimal places. Integer arithmetic is much faster than exact formatting, and has the same
/// result unless the distance is close to a tie.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range is checked")]
fn format_distance(distance: f64) -> String {
    let scaled = distance * 10_000.0;
    if scaled > 0.0 && scaled < 1e12 && (scaled.fract() - 0.5).abs() > 0.001 {
        let rounded = (scaled + 0.5) as u64;
        let mut whole = itoa::Buffer::new();
        let mut fraction = itoa::Buffer::new();
        // The leading 1 preserves the fraction's zeros.
        let fraction = &fraction.format(10_000 + rounded % 10_000)[1..];
        return [whole.format(rounded / 10_000), ".", fraction].concat();
    }
    format!("{distance:.4}")
}

/// Writes a longitude and a latitude to the reply.
pub(super) fn write_position(cx: &mut Context<'_>, point: Position) {
    cx.reply.array(2);
    for degrees in [point.longitude, point.latitude] {
        cx.reply.double(degrees);
    }
}

#[cfg(test)]
mod tests {
    use base::random::Random;

    #[test]
    fn distances_equal_exact_formatting() {
        let mut random = Random::from_seed(42);
        let samples = (0..50_000).map(|case| {
            let digits = f64::from(u32::try_from(random.below(1 << 32) >> (case % 32)).unwrap());
            digits / [7.0, 32.0, 100.0, 100_000.0, 999_983.0][case % 5]
        });
        for distance in samples.chain([0.0, -0.0, 0.000_05, 0.999_96, 1e15, f64::NAN]) {
            assert_eq!(super::format_distance(distance), format!("{distance:.4}"));
        }
    }
}
