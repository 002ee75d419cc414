//! The results of all rollouts, as a Markdown table and as a picture.

/// The colours of the curves, which are readable on white.
const COLOURS: [&str; 3] = ["#0969da", "#bc4c00", "#1a7f37"];
/// The plot in the picture: its left and bottom edges, its width and its height.
const PLOT: [f64; 4] = [60.0, 320.0, 400.0, 280.0];

/// One rollout on one cluster.
#[derive(Debug, Clone)]
pub(super) struct RolloutResult {
    pub(super) name: &'static str,
    pub(super) nodes: usize,
    pub(super) seconds: f64,
    /// The share of the busiest node in the bytes that all nodes sent.
    pub(super) busiest: f64,
    pub(super) bucket_reads: u64,
    pub(super) database_calls: u64,
    /// The requests that failed, and were repeated.
    pub(super) retries: u64,
    /// The share of this machine's processor time that was in use.
    pub(super) cpu: f64,
}

/// The heading of the table.
pub(super) const HEADING: &str = "\
| rollout | nodes and gateways | duration | speedup | busiest node | bucket reads | database calls | retries | CPU in use |
|---|---|---|---|---|---|---|---|---|";

impl RolloutResult {
    /// Returns how much faster it was than on the first cluster in `all`.
    fn speedup(&self, all: &[Self]) -> f64 {
        all.iter()
            .find(|first| first.name == self.name)
            .map_or(1.0, |first| first.seconds / self.seconds)
    }

    /// Returns its row of the table.
    pub(super) fn row(&self, all: &[Self]) -> String {
        let Self { name, nodes, seconds, bucket_reads, database_calls, retries, .. } = self;
        let (speedup, busiest, cpu) = (self.speedup(all), self.busiest * 100.0, self.cpu * 100.0);
        format!(
            "| {name} | {nodes} | {seconds:.1} s | {speedup:.1}x | {busiest:.0} % | {bucket_reads} | {database_calls} | {retries} | {cpu:.0} % |"
        )
    }
}

/// Returns the results of each rollout, in the order in which they first ran.
fn by_rollout(all: &[RolloutResult]) -> Vec<Vec<&RolloutResult>> {
    let firsts = all.iter().take_while(|result| result.nodes == all[0].nodes);
    firsts.map(|first| all.iter().filter(|result| result.name == first.name).collect()).collect()
}

/// Returns the table.
pub(super) fn table(all: &[RolloutResult]) -> String {
    let rows: Vec<String> = by_rollout(all).concat().iter().map(|result| result.row(all)).collect();
    format!("{HEADING}\n{}\n", rows.join("\n"))
}

/// Returns an SVG picture of the speedup by the number of nodes.
pub(super) fn picture(all: &[RolloutResult]) -> String {
    let [left, bottom, width, height] = PLOT;
    let least = all.first().map_or(1, |result| result.nodes) as f64;
    let most = all.iter().map(|result| result.nodes).max().unwrap_or(1) as f64;
    let ideal = most / least;
    let x = |nodes: f64| (left + width * nodes / most).round();
    let y = |speedup: f64| (bottom - height * speedup / ideal).round();
    let label = |x: f64, y: f64, anchor: &str, colour: &str, text: &str| {
        format!(r#"<text x="{x}" y="{y}" text-anchor="{anchor}" fill="{colour}">{text}</text>"#)
    };
    let (ink, grey) = ("#1f2328", "#656d76");
    let mut parts = vec![
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 660 370" font-family="sans-serif" font-size="14" role="img">"#.to_owned(),
        "<title>Speedup of a rollout by the number of nodes and gateways</title>".to_owned(),
        r#"<rect width="660" height="370" fill="white"/>"#.to_owned(),
        label(left, 22.0, "start", ink, "Speedup of a rollout with cold caches"),
        label(left + width / 2.0, bottom + 42.0, "middle", ink, "nodes, and as many gateways"),
        format!(r#"<path d="M{} {} L{} {}" stroke="{grey}" stroke-dasharray="5 5"/>"#, x(least), y(1.0), x(most), y(ideal)),
        label(x(most) + 20.0, y(ideal) + 5.0, "start", grey, "linear"),
    ];
    for step in (0..=ideal.round() as u32).map(f64::from) {
        parts.push(format!(r##"<path d="M{left} {} h{width}" stroke="#d0d7de"/>"##, y(step)));
        parts.push(label(left - 10.0, y(step) + 5.0, "end", ink, &format!("{step}x")));
    }
    let curves = by_rollout(all);
    for result in curves.iter().take(1).flatten() {
        parts.push(label(
            x(result.nodes as f64),
            bottom + 20.0,
            "middle",
            ink,
            &result.nodes.to_string(),
        ));
    }
    for (line, (curve, colour)) in (1_u32..).zip(curves.iter().zip(COLOURS)) {
        let mut points = Vec::new();
        for result in curve {
            let (x, y) = (x(result.nodes as f64), y(result.speedup(all)));
            parts.push(format!(r#"<circle cx="{x}" cy="{y}" r="4" fill="{colour}"/>"#));
            points.push(format!("{x},{y}"));
        }
        let points = points.join(" ");
        parts.push(format!(
            r#"<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2"/>"#
        ));
        if let Some(last) = curve.last() {
            let text = format!("{}: {:.1}x", last.name, last.speedup(all));
            parts.push(label(
                x(most) + 20.0,
                y(ideal) + 5.0 + 24.0 * f64::from(line),
                "start",
                colour,
                &text,
            ));
        }
    }
    parts.join("\n") + "\n</svg>\n"
}
