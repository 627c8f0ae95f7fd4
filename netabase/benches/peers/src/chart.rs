//! Draws the puts per second as an SVG picture, in the style of the other pictures of the documentation.

use std::fmt::Write;

use crate::Result;
use crate::load::{Operation, VALUE_BYTES, callers_text};
use crate::report::Report;
use crate::systems::{NODES, System};

const BARS: &[(System, &str, &str)] = &[
    #[cfg(feature = "hiqlite")]
    (System::Hiqlite, "hiqlite", "hiqlite"),
    (System::Etcd, "etcd", "etcd"),
    (System::Client, "client", "Netabase, used through a client"),
    (System::Embedded, "embedded", "Netabase in your program"),
];

const WIDTH: f64 = 860.0;
const MARGIN: f64 = 10.0;
const BAR_WIDTH: f64 = 42.0;
const BAR_GAP: f64 = 5.0;
/// The bars stand on this line, and the longest has this length.
const GROUND: f64 = 300.0;
const BAR_LENGTH_MAX: f64 = 200.0;

const HEAD: &str = r##"<style>
text { font: 15px system-ui, -apple-system, "Segoe UI", "DejaVu Sans", sans-serif; fill: #1f2328 }
.small { font-size: 13px; fill: #59636e }
.ground { stroke: #d1d9e0 } .hiqlite { fill: #d1d9e0; stroke: #59636e }
.etcd { fill: #f6f8fa; stroke: #59636e } .client { fill: #b6e3ff; stroke: #0969da } .embedded { fill: #0969da; stroke: #0969da }
@media (prefers-color-scheme: dark) {
text { fill: #e6edf3 } .small { fill: #9198a1 } .ground { stroke: #3d444d } .hiqlite { fill: #3d444d; stroke: #9198a1 }
.etcd { fill: #151b23; stroke: #9198a1 } .client { fill: #163a66; stroke: #58a6ff } .embedded { fill: #58a6ff; stroke: #58a6ff }
}
</style>
"##;

/// Fails if no puts were measured.
pub(crate) fn draw(report: &Report) -> Result<String> {
    let callers = report.callers(Operation::Put);
    let rate = |system, callers| report.median(system, Operation::Put, callers).map(|median| median.per_second);
    let rates = BARS.iter().flat_map(|(system, ..)| callers.iter().filter_map(|callers| rate(*system, *callers)));
    let rate_max = rates.reduce(f64::max).ok_or("a picture needs puts of etcd, client or embedded")?;

    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} 370\" width=\"{WIDTH}\" height=\"370\" role=\"img\" \
         aria-labelledby=\"t d\">\n<title id=\"t\">Puts per second</title>\n<desc id=\"d\">{}</desc>\n{HEAD}",
        description(report)
    );
    writeln!(svg, r#"<text x="{MARGIN}" y="28" font-weight="600">Puts per second</text>"#)?;
    let mut x = MARGIN;
    for &(_, class, name) in BARS {
        writeln!(
            svg,
            r#"<rect class="{class}" x="{x}" y="44" width="14" height="14" rx="3"/><text x="{}" y="56">{name}</text>"#,
            x + 22.0
        )?;
        x += 60.0 + 7.5 * name.len() as f64;
    }
    let group_width = (WIDTH - 2.0 * MARGIN) / callers.len() as f64;
    for (group, callers) in callers.iter().enumerate() {
        let middle = MARGIN + (group as f64 + 0.5) * group_width;
        let mut x = middle - (BARS.len() as f64 * (BAR_WIDTH + BAR_GAP) - BAR_GAP) / 2.0;
        for &(system, class, _) in BARS {
            if let Some(rate) = rate(system, *callers) {
                let length = (rate / rate_max * BAR_LENGTH_MAX).max(1.0);
                let top = GROUND - length;
                writeln!(
                    svg,
                    r#"<rect class="{class}" x="{x:.1}" y="{top:.1}" width="{BAR_WIDTH}" height="{length:.1}"/>"#
                )?;
                let (center, above) = (x + BAR_WIDTH / 2.0, top - 7.0);
                let number = thousands(rate);
                writeln!(
                    svg,
                    r#"<text class="small" x="{center:.1}" y="{above:.1}" text-anchor="middle">{number}</text>"#
                )?;
            }
            x += BAR_WIDTH + BAR_GAP;
        }
        let name = callers_text(*callers);
        writeln!(svg, r#"<text x="{middle:.1}" y="{}" text-anchor="middle">{name}</text>"#, GROUND + 24.0)?;
    }
    writeln!(svg, r#"<path class="ground" d="M{MARGIN} {GROUND}H{}"/>"#, WIDTH - MARGIN)?;
    writeln!(svg, r#"<text class="small" x="{MARGIN}" y="{}">{}</text>"#, GROUND + 56.0, description(report))?;
    svg.push_str("</svg>\n");
    Ok(svg)
}

/// Describes the measurement.
fn description(report: &Report) -> String {
    let versions: Vec<String> = ["etcd", "hiqlite", "netabase"]
        .iter()
        .filter_map(|software| Some(format!("{software} {}", report.versions.get(software)?)))
        .collect();
    format!(
        "{NODES} nodes on one machine with {} cores, {VALUE_BYTES}-byte values, synced to disk. {}.",
        report.cores,
        versions.join(", ")
    )
}

/// `12345.6` -> `12,346`.
fn thousands(number: f64) -> String {
    let number = number.round() as u64;
    if number < 1_000 { number.to_string() } else { format!("{},{:03}", number / 1_000, number % 1_000) }
}
