//! Draws the summary as a bar chart in SVG, with one panel for each metric.
//!
//! A bar starts at the ratio 1 and points to the right if Redoubt is better. The scale is logarithmic, so a win and a loss
//! by the same factor have the same length. The background is opaque, so the chart is legible on light and dark pages.

use super::summary::{METRICS, Row, is_loss};
use harness::failure::Outcome;
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

/// Sizes in pixels.
const NAMES_WIDTH: u32 = 190;
const PANEL_WIDTH: u32 = 220;
const HEADER_HEIGHT: u32 = 84;
const ROW_HEIGHT: u32 = 24;
const MARGIN: u32 = 12;
const FONT_SIZE: u32 = 16;
/// The length of half an axis, relative to the longest bar. The rest is for the bar's label.
const AXIS_FACTOR: f64 = 1.55;
/// Blue and orange, which differ for readers with color blindness.
const BETTER: RGBColor = RGBColor(0x24, 0x56, 0xb3);
const WORSE: RGBColor = RGBColor(0xd9, 0x5f, 0x02);
const TEXT: RGBColor = RGBColor(0x1f, 0x23, 0x28);
const STRIPE: RGBColor = RGBColor(0xf0, 0xf2, 0xf5);

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

fn font(align: HPos, style: FontStyle) -> TextStyle<'static> {
    let font = ("sans-serif", FONT_SIZE).into_font().style(style);
    font.color(&TEXT).pos(Pos::new(align, VPos::Center))
}

/// Returns the chart of `rows`. The first is the mean.
pub fn draw(rows: &[&Row<'_>]) -> Outcome<String> {
    let count = u32::try_from(rows.len())?;
    let width = NAMES_WIDTH + PANEL_WIDTH * u32::try_from(METRICS.len())? + 2 * MARGIN;
    let size = (width, HEADER_HEIGHT + ROW_HEIGHT * count + MARGIN);
    let ratios = rows.iter().flat_map(|row| row.ratios).flatten();
    let longest = ratios.map(|ratio| ratio.ln().abs()).fold(0.1, f64::max);
    let mut svg = String::new();
    {
        let root = SVGBackend::with_string(&mut svg, size).into_drawing_area();
        root.fill(&WHITE)?;
        let (header, body) = root.margin(0, MARGIN, MARGIN, MARGIN).split_vertically(HEADER_HEIGHT);
        draw_header(&header)?;
        for (index, (row, area)) in rows.iter().zip(body.split_evenly((rows.len(), 1))).enumerate()
        {
            if index % 2 == 0 {
                area.fill(&STRIPE)?;
            }
            let style = if index == 0 { FontStyle::Bold } else { FontStyle::Normal };
            draw_row(&area, row, style, longest * AXIS_FACTOR)?;
        }
        root.present()?;
    }
    Ok(svg)
}

fn panels<'a>(area: &Area<'a>) -> Vec<Area<'a>> {
    area.split_horizontally(NAMES_WIDTH).1.split_evenly((1, METRICS.len()))
}

fn draw_header(area: &Area<'_>) -> Outcome {
    let title = "Redoubt relative to the better of Redis 8.8 and Valkey 9.1: a primary and 2 replicas with an AOF";
    area.draw_text(title, &font(HPos::Left, FontStyle::Bold), (4, 20))?;
    let center = i32::try_from(PANEL_WIDTH / 2)?;
    for (panel, (name, _)) in panels(area).iter().zip(METRICS) {
        panel.draw_text(name, &font(HPos::Center, FontStyle::Bold), (center, 50))?;
        let worse = font(HPos::Right, FontStyle::Normal).color(&WORSE);
        panel.draw_text("← worse", &worse, (center - 6, 70))?;
        let better = font(HPos::Left, FontStyle::Normal).color(&BETTER);
        panel.draw_text("better →", &better, (center + 6, 70))?;
    }
    Ok(())
}

/// Draws the name and the bars of a workload. `limit` is the logarithm of the ratio at the end of an axis.
fn draw_row(area: &Area<'_>, row: &Row<'_>, style: FontStyle, limit: f64) -> Outcome {
    let middle = i32::try_from(ROW_HEIGHT / 2)?;
    area.draw_text(row.name.trim_matches('*'), &font(HPos::Left, style), (4, middle))?;
    for ((panel, ratio), (_, is_higher_better)) in panels(area).iter().zip(row.ratios).zip(METRICS)
    {
        let chart = ChartBuilder::on(panel).build_cartesian_2d(-limit..limit, 0.0..1.0)?;
        let plot = chart.plotting_area();
        if let Some(ratio) = ratio {
            let (color, direction, align) = if is_loss(ratio, is_higher_better) {
                (WORSE, -1.0, HPos::Right)
            } else {
                (BETTER, 1.0, HPos::Left)
            };
            let end = direction * ratio.ln().abs();
            plot.draw(&Rectangle::new([(0.0, 0.8), (end, 0.2)], color.filled()))?;
            let position = (end + direction * limit / 25.0, 0.5);
            plot.draw(&Text::new(format!("{ratio:.2}"), position, font(align, style)))?;
        }
        plot.draw(&PathElement::new([(0.0, 0.0), (0.0, 1.0)], TEXT))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the left and the right edge of each bar with the color `fill`.
    fn bars(svg: &str, fill: &str) -> Vec<[u32; 2]> {
        let attribute = |line: &str, name: &str| -> u32 {
            let (_, rest) = line.split_once(&format!(" {name}=\"")).unwrap();
            rest.split('"').next().unwrap().parse().unwrap()
        };
        let lines = svg.lines().filter(|line| line.starts_with("<rect") && line.contains(fill));
        lines
            .map(|line| [attribute(line, "x"), attribute(line, "x") + attribute(line, "width")])
            .collect()
    }

    #[test]
    fn a_win_and_a_loss_by_the_same_factor_mirror_each_other() {
        let row = |name, ratios| Row { name, rate: None, ratios };
        let win = row("win", [Some(2.0), Some(0.5), None]);
        let loss = row("loss", [Some(0.5), Some(2.0), None]);
        let svg = draw(&[&win, &loss]).unwrap();
        let wins = bars(&svg, "#2456B3");
        let losses = bars(&svg, "#D95F02");
        assert_eq!((wins.len(), losses.len()), (2, 2), "{svg}");
        for ([center, right], [left, loss_center]) in wins.into_iter().zip(losses) {
            assert_eq!(center, loss_center);
            assert!(right - center > 50 && (right - center).abs_diff(center - left) <= 1, "{svg}");
        }
    }
}
