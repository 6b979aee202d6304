//! Writes line charts as SVG, without a graphics library.

#![allow(
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    clippy::float_cmp,
    reason = "figures for people, far from the ends of their types"
)]

use std::fmt::Write as _;

/// One chart: lines over a common axis.
pub struct Chart<'a> {
    /// The title.
    pub title: &'a str,
    /// The label of the vertical axis.
    pub unit: &'a str,
    /// Name, colour and points of each line.
    pub lines: Vec<Line<'a>>,
}

/// Name, colour and points.
pub type Line<'a> = (&'a str, &'a str, Vec<(f64, f64)>);

const WIDTH: f64 = 360.0;
const HEIGHT: f64 = 220.0;
const MARGIN: f64 = 56.0;
const LETTER_WIDTH: f64 = 7.0;
/// Values that fit below a chart.
const TICKS_MAX: u32 = 8;

/// Draws the charts in rows of `columns`. `axis` is the label of their horizontal axis.
pub fn svg_in_rows(axis: &str, charts: &[Chart<'_>], columns: usize) -> String {
    let wide = columns as f64 * (WIDTH + 2.0 * MARGIN);
    let mut text = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{wide}\" height=\"{}\" font-family=\"sans-serif\" font-size=\"12\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n",
        charts.len().div_ceil(columns) as f64 * (HEIGHT + 2.0 * MARGIN)
    );
    for (at, chart) in charts.iter().enumerate() {
        let left = (at % columns) as f64 * (WIDTH + 2.0 * MARGIN) + MARGIN;
        let top = (at / columns) as f64 * (HEIGHT + 2.0 * MARGIN) + MARGIN;
        let _ = write!(
            text,
            "<g transform=\"translate({left},{top})\">\n{}</g>\n",
            chart.draw(axis)
        );
    }
    text + "</svg>\n"
}

impl Chart<'_> {
    fn draw(&self, axis: &str) -> String {
        let points = || self.lines.iter().flat_map(|(_, _, points)| points);
        let most = |of: fn(&(f64, f64)) -> f64| points().map(of).fold(f64::MIN_POSITIVE, f64::max);
        let x_most = most(|point| point.0);
        let y_most = round_up(most(|point| point.1));
        let x = |value: f64| value / x_most * WIDTH;
        let y = |value: f64| HEIGHT - value / y_most * HEIGHT;
        let mut text = format!(
            "<text x=\"0\" y=\"-28\" font-size=\"14\">{}</text>\n<text x=\"{WIDTH}\" y=\"{}\" text-anchor=\"end\">{axis}</text>\n\
             <text x=\"-40\" y=\"-10\">{}</text>\n",
            self.title,
            HEIGHT + 36.0,
            self.unit
        );
        for quarter in 0..=4 {
            let value = y_most * f64::from(quarter) / 4.0;
            let at = y(value);
            let _ = writeln!(
                text,
                "<line x1=\"0\" x2=\"{WIDTH}\" y1=\"{at:.1}\" y2=\"{at:.1}\" stroke=\"#ddd\"/><text x=\"-6\" y=\"{:.1}\" text-anchor=\"end\">{}</text>",
                at + 4.0,
                short(value)
            );
        }
        for value in ticks(
            self.lines.first().map_or(&[][..], |(_, _, points)| points),
            x_most,
        ) {
            let at = x(value);
            let _ = writeln!(
                text,
                "<text x=\"{at:.1}\" y=\"{}\" text-anchor=\"middle\">{value}</text>",
                HEIGHT + 18.0
            );
        }
        let mut legend_x = 0.0;
        for (name, colour, points) in &self.lines {
            let path: Vec<_> = points
                .iter()
                .map(|&(px, py)| format!("{:.1},{:.1}", x(px), y(py)))
                .collect();
            let _ = writeln!(
                text,
                "<polyline points=\"{}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"1.2\"/><text x=\"{legend_x}\" y=\"{}\" fill=\"{colour}\">{name}</text>",
                path.join(" "),
                HEIGHT + 36.0
            );
            legend_x += (name.len() + 2) as f64 * LETTER_WIDTH;
        }
        text
    }
}

/// The values below a chart: those of the points if they fit, otherwise round ones up to `most`.
fn ticks(points: &[(f64, f64)], most: f64) -> Vec<f64> {
    if points.len() <= TICKS_MAX as usize {
        return points.iter().map(|point| point.0).collect();
    }
    let step = round_up(most / f64::from(TICKS_MAX - 1));
    (0..TICKS_MAX)
        .map(|tick| f64::from(tick) * step)
        .filter(|value| *value <= most)
        .collect()
}

/// Rounds up to 1, 2, 5, 10, 20, 50, ...
fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf(value.log10().floor());
    [1.0, 2.0, 5.0, 10.0]
        .into_iter()
        .map(|step| step * power)
        .find(|step| *step >= value)
        .unwrap_or(value)
}

fn short(value: f64) -> String {
    if value >= 100.0 || value.fract() == 0.0 {
        format!("{value:.0}")
    } else {
        format!("{value:.2}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_holds_its_lines() {
        let lines = vec![("one", "red", vec![(1.0, 10.0), (2.0, 0.0)])];
        let drawn = svg_in_rows(
            "load",
            &[Chart {
                title: "T",
                unit: "ms",
                lines,
            }],
            1,
        );
        assert!(
            drawn.starts_with("<svg") && drawn.ends_with("</svg>\n"),
            "{drawn}"
        );
        assert!(
            drawn.contains("points=\"180.0,0.0 360.0,220.0\""),
            "{drawn}"
        );
        for text in [">T<", ">ms<", ">one<", ">load<"] {
            assert!(drawn.contains(text), "{text}: {drawn}");
        }
    }

    #[test]
    fn many_points_get_round_ticks() {
        let points: Vec<_> = (1..=TICKS_MAX + 1)
            .map(|at| (f64::from(at) * 30.0, 0.0))
            .collect();
        assert_eq!(
            ticks(&points[..TICKS_MAX as usize], 240.0)[..2],
            [30.0, 60.0]
        );
        assert_eq!(
            ticks(&points, 270.0),
            [0.0, 50.0, 100.0, 150.0, 200.0, 250.0]
        );
    }

    #[test]
    fn an_axis_ends_at_a_round_number() {
        assert_eq!(
            [3.0, 10.0, 0.3, 51.0, 1.0].map(round_up),
            [5.0, 10.0, 0.5, 100.0, 1.0]
        );
    }
}
