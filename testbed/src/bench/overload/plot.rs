//! Draws the logins per second of Holdfast and l2tpns against the offered load.

use super::OverloadResult;
use super::cases::{ALL_LOADS, L2TPNS, SLOW_RADIUS};

const LABELS: [&str; ALL_LOADS.len()] = ["Paced", "2 × capacity", "10 × capacity", "All at once"];

/// Returns an SVG image, or `None` unless both servers have run with all loads.
pub(crate) fn draw(results: &[OverloadResult]) -> Option<String> {
    let (x, y) = (|load: usize| 90 + 140 * load, |rate: f64| 250.0 - 5.0 * rate);
    let text = |x: usize, y: f64, text: &str| format!("<text x='{x}' y='{y:.0}'>{text}</text>\n");
    let mut svg =
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 620 290' width='620' font-family='sans-serif' \
        font-size='13' text-anchor='middle'>\n<rect width='620' height='290' fill='white'/>\n"
            .to_owned();
    svg +=
        &text(310, 22.0, "Logins per second by offered load, with a RADIUS server that serves 40 per second");
    for rate in [0.0, 10.0, 20.0, 30.0, 40.0] {
        svg += &format!("<path d='M50 {}H530' stroke='#ddd'/>\n", y(rate));
        svg += &text(32, y(rate) + 4.0, &rate.to_string());
    }
    svg.extend(LABELS.iter().enumerate().map(|(load, label)| text(x(load), 274.0, label)));
    for (case, name, colour) in [(L2TPNS, "l2tpns", "#d55e00"), (SLOW_RADIUS, "Holdfast", "#0072b2")] {
        let rates =
            Vec::from_iter(results.iter().filter(|it| it.case == case.name).map(|it| it.logins_per_second));
        let label = text(570, y(*rates.get(LABELS.len() - 1)?) + 4.0, name);
        let points = Vec::from_iter(
            rates.iter().enumerate().map(|(load, rate)| format!("{},{:.0}", x(load), y(*rate))),
        );
        svg += &format!(
            "<polyline points='{}' fill='none' stroke='{colour}' stroke-width='3'/>\n",
            points.join(" ")
        );
        svg += &format!("<g fill='{colour}'>{label}</g>\n");
    }
    Some(svg + "</svg>\n")
}
