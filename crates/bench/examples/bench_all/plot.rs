//! Draws latency against load as an SVG file.

use std::error::Error;
use std::path::Path;

use plotters::prelude::*;

use crate::latency::{Curve, Point, System};

const SIZE: (u32, u32) = (760, 420);
const FONT: (&str, u32) = ("sans-serif", 16);

pub(crate) fn write(path: &Path, curves: &[Curve]) -> Result<(), Box<dyn Error>> {
    let points = || curves.iter().flat_map(|curve| &curve.points);
    let rate_max = points().map(|point| point.per_second).max();
    let rate_max = f64::from(rate_max.ok_or("no system sustained the lowest rate")?);
    let ms_min = points().map(|point| point.p50_ms).fold(1.0, f64::min);
    let ms_max = points().map(|point| point.p99_ms).fold(100.0, f64::max);

    let area = SVGBackend::new(path, SIZE).into_drawing_area();
    area.fill(&WHITE)?;
    let mut chart = ChartBuilder::on(&area)
        .margin(16)
        .x_label_area_size(48)
        .y_label_area_size(60)
        .build_cartesian_2d(
            0.0..rate_max * 1.05,
            (ms_min * 0.8..ms_max * 1.5).log_scale(),
        )?;
    chart
        .configure_mesh()
        .x_desc("Offered launches or puts per second")
        .y_desc("Latency in ms")
        .x_label_formatter(&|rate| format!("{rate:.0}"))
        .y_label_formatter(&|ms| format!("{ms}"))
        .label_style(FONT)
        .max_light_lines(0)
        .bold_line_style(BLACK.mix(0.12))
        .draw()?;

    for curve in curves {
        // From the Okabe-Ito palette, which is safe for colour-blind readers.
        let colour = match curve.system {
            System::Fermata => RGBColor(0, 114, 178),
            System::Etcd => RGBColor(213, 94, 0),
        };
        let series = |ms: fn(&Point) -> f64| {
            curve
                .points
                .iter()
                .map(move |point| (f64::from(point.per_second), ms(point)))
        };
        for (name, values, style) in [
            (
                "p99",
                series(|point| point.p99_ms),
                colour.mix(0.5).stroke_width(1),
            ),
            ("p50", series(|point| point.p50_ms), colour.stroke_width(3)),
        ] {
            chart
                .draw_series(LineSeries::new(values, style.filled()).point_size(3))?
                .label(format!("{} {name}", curve.system.name()))
                .legend(move |(x, y)| PathElement::new([(x, y), (x + 20, y)], style));
        }
    }
    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::LowerRight)
        .label_font(FONT)
        .background_style(WHITE)
        .border_style(BLACK.mix(0.3))
        .draw()?;
    Ok(area.present()?)
}
