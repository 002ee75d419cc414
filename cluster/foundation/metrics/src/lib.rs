//! Prometheus metrics.
//!
//! A crate defines its metrics as statics, in a file `metrics.rs`, and counts where things happen.
//! They all belong to the process, like its log:
//!
//! ```
//! use zot_metrics::Counters;
//!
//! static PULLS: Counters<1> = Counters::new("pulls_total", "Pulls by repository.", ["repo"]);
//!
//! PULLS.add(["app"], 1);
//! assert!(zot_metrics::text().contains("pulls_total{repo=\"app\"} 1\n"));
//! ```
//!
//! Each combination of label values is a series, which costs memory here and in Prometheus. So the
//! number of values of a label must have a limit that clients cannot exceed.

mod caches;
mod definition;
mod disk_space;
mod process;
mod stores;

use std::{sync::LazyLock, time::Duration};

use parking_lot::Mutex;
use prometheus::{
    GaugeVec, HistogramOpts, HistogramVec, IntCounterVec, Registry, TextEncoder,
    core::Collector,
    local::{LocalHistogram, LocalIntCounter},
};

pub use caches::MeasuredCache;
use definition::MetricDefinition;
pub use disk_space::DiskSpace;
pub use stores::{MeasuredStore, StoreCall};

/// The media type of [`text`].
pub const MEDIA_TYPE: &str = prometheus::TEXT_FORMAT;

/// Buckets for durations from a millisecond to ten minutes, in seconds. They include all those of
/// zot.
pub const SECONDS: &[f64] =
    &[0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0, 30.0, 60.0, 600.0];

/// No buckets. Such a histogram has only the number of its values and their sum, which suffices for
/// an average.
pub const AVERAGE: &[f64] = &[f64::INFINITY];

/// The metrics that have been used.
static REGISTRY: LazyLock<Registry> = LazyLock::new(Registry::new);

/// Functions that update gauges.
static READINGS: Mutex<Vec<Box<dyn Fn() + Send + Sync>>> = Mutex::new(Vec::new());

/// Numbers that only grow, one for each combination of label values.
pub struct Counters<const LABELS: usize>(MetricDefinition<IntCounterVec, LABELS>);

/// Numbers that go up and down, one for each combination of label values.
pub struct Gauges<const LABELS: usize>(MetricDefinition<GaugeVec, LABELS>);

/// Distributions of durations, one for each combination of label values.
pub struct Histograms<const LABELS: usize> {
    definition: MetricDefinition<HistogramVec, LABELS>,
    /// The upper bounds of the buckets, in seconds.
    buckets: &'static [f64],
}

/// One number of [`Counters`], for places where the search for it would take too long.
#[derive(Clone, Debug)]
pub struct Counter(Option<prometheus::IntCounter>);

/// One that is part of a gauge until it is dropped.
#[derive(Debug)]
pub struct GaugeGuard(Option<prometheus::Gauge>);

/// One distribution of [`Histograms`], for places where the search for it would take too long.
#[derive(Clone, Debug)]
pub struct Histogram(Option<prometheus::Histogram>);

impl<const LABELS: usize> Counters<LABELS> {
    /// Defines counters. The name must end in `_total`.
    pub const fn new(
        name: &'static str,
        help: &'static str,
        labels: [&'static str; LABELS],
    ) -> Self {
        Self(MetricDefinition::new(name, help, labels))
    }

    /// Adds to the counter with these label values. Zero makes it appear.
    pub fn add(&self, values: [&str; LABELS], more: u64) {
        self.of(values).add(more);
    }

    /// Finds the counter with these label values.
    pub fn of(&self, values: [&str; LABELS]) -> Counter {
        Counter(self.0.vector(IntCounterVec::new).map(|vector| vector.with_label_values(&values)))
    }
}

impl<const LABELS: usize> Gauges<LABELS> {
    /// Defines gauges.
    pub const fn new(
        name: &'static str,
        help: &'static str,
        labels: [&'static str; LABELS],
    ) -> Self {
        Self(MetricDefinition::new(name, help, labels))
    }

    /// Sets the gauge with these label values.
    pub fn set(&self, values: [&str; LABELS], value: f64) {
        if let Some(vector) = self.vector() {
            vector.with_label_values(&values).set(value);
        }
    }

    /// Adds to the gauge with these label values, or subtracts from it.
    pub fn add(&self, values: [&str; LABELS], more: f64) {
        if let Some(vector) = self.vector() {
            vector.with_label_values(&values).add(more);
        }
    }

    /// Adds one to the gauge with these label values, until the result is dropped.
    pub fn count(&self, values: [&str; LABELS]) -> GaugeGuard {
        let gauge = self.vector().map(|vector| vector.with_label_values(&values));
        if let Some(gauge) = &gauge {
            gauge.inc();
        }
        GaugeGuard(gauge)
    }

    /// Removes all gauges, because their label values may no longer exist.
    pub fn clear(&self) {
        if let Some(vector) = self.vector() {
            vector.reset();
        }
    }

    fn vector(&self) -> Option<&GaugeVec> {
        self.0.vector(GaugeVec::new)
    }
}

impl<const LABELS: usize> Histograms<LABELS> {
    /// Defines distributions with `buckets`. The name must end in `_seconds`.
    pub const fn new(
        name: &'static str,
        help: &'static str,
        labels: [&'static str; LABELS],
        buckets: &'static [f64],
    ) -> Self {
        Self { definition: MetricDefinition::new(name, help, labels), buckets }
    }

    /// Adds a duration to the distribution with these label values.
    pub fn observe(&self, values: [&str; LABELS], duration: Duration) {
        self.of(values).observe(duration);
    }

    /// Finds the distribution with these label values.
    pub fn of(&self, values: [&str; LABELS]) -> Histogram {
        let make = |options, labels: &[&str]| {
            HistogramVec::new(HistogramOpts::from(options).buckets(self.buckets.to_vec()), labels)
        };
        Histogram(self.definition.vector(make).map(|vector| vector.with_label_values(&values)))
    }
}

/// A part of a [`Counter`] for one thread, without the cost of sharing it.
#[derive(Debug)]
pub struct OwnCounter(Option<LocalIntCounter>);

/// A part of a [`Histogram`] for one thread, without the cost of sharing it.
#[derive(Debug)]
pub struct OwnHistogram(Option<LocalHistogram>);

impl OwnCounter {
    /// Adds to this part.
    pub fn add(&self, more: u64) {
        if let Some(counter) = &self.0 {
            counter.inc_by(more);
        }
    }

    /// Moves what was added here to the counter, where others see it.
    pub fn flush(&self) {
        self.0.iter().for_each(LocalIntCounter::flush);
    }
}

impl OwnHistogram {
    /// Adds a duration to this part.
    pub fn observe(&self, duration: Duration) {
        if let Some(histogram) = &self.0 {
            histogram.observe(duration.as_secs_f64());
        }
    }

    /// Moves what was added here to the distribution, where others see it.
    pub fn flush(&self) {
        self.0.iter().for_each(LocalHistogram::flush);
    }
}

impl Counter {
    /// Returns a part of it for one thread.
    pub fn own(&self) -> OwnCounter {
        OwnCounter(self.0.as_ref().map(prometheus::IntCounter::local))
    }

    /// Adds to the counter.
    pub fn add(&self, more: u64) {
        if let Some(counter) = &self.0 {
            counter.inc_by(more);
        }
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        if let Some(gauge) = &self.0 {
            gauge.dec();
        }
    }
}

impl Histogram {
    /// Returns a part of it for one thread.
    pub fn own(&self) -> OwnHistogram {
        OwnHistogram(self.0.as_ref().map(prometheus::Histogram::local))
    }

    /// Adds a duration.
    pub fn observe(&self, duration: Duration) {
        if let Some(histogram) = &self.0 {
            histogram.observe(duration.as_secs_f64());
        }
    }
}

/// Calls `read` before each scrape, so that it can set gauges. It must be quick and must not wait.
pub fn before_each_scrape(read: impl Fn() + Send + Sync + 'static) {
    READINGS.lock().push(Box::new(read));
}

/// All metrics of this process that have a value, in the text format of Prometheus.
pub fn text() -> String {
    READINGS.lock().iter().for_each(|read| read());
    let mut text =
        TextEncoder::new().encode_to_string(&REGISTRY.gather()).unwrap_or_else(|error| {
            tracing::error!(%error, "could not write the metrics");
            String::new()
        });
    process::write(&mut text);
    text
}

fn register(collector: impl Collector + 'static) -> prometheus::Result<()> {
    REGISTRY.register(Box::new(collector))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(name: &str) -> Vec<String> {
        text().lines().filter(|line| line.starts_with(name)).map(str::to_owned).collect()
    }

    #[test]
    fn each_combination_of_labels_is_a_series() {
        static COUNTERS: Counters<2> = Counters::new("tested_total", "Tests.", ["a", "b"]);
        assert!(lines("tested_total").is_empty());
        COUNTERS.add(["1", "x"], 2);
        COUNTERS.add(["1", "x"], 3);
        COUNTERS.add(["1", "a \"b\"\n"], 0);
        assert_eq!(
            lines("tested_total"),
            [r#"tested_total{a="1",b="a \"b\"\n"} 0"#, r#"tested_total{a="1",b="x"} 5"#]
        );
    }

    #[test]
    fn gauges_are_set_before_each_answer() {
        static GAUGE: Gauges<1> = Gauges::new("tested_now", "The number of answers.", ["of"]);
        before_each_scrape(|| GAUGE.add(["text"], 1.0));
        let first = lines("tested_now");
        assert_ne!(lines("tested_now"), first);
        GAUGE.clear();
        GAUGE.set(["else"], 0.5);
        assert!(lines("tested_now").contains(&"tested_now{of=\"else\"} 0.5".to_owned()));
        let counted = GAUGE.count(["else"]);
        assert!(lines("tested_now").contains(&"tested_now{of=\"else\"} 1.5".to_owned()));
        drop(counted);
        assert!(lines("tested_now").contains(&"tested_now{of=\"else\"} 0.5".to_owned()));
    }

    #[test]
    fn durations_are_in_seconds() {
        static PRECISE: Histograms<0> =
            Histograms::new("tested_seconds", "Durations.", [], &[0.1, 1.0]);
        static AVERAGES: Histograms<0> =
            Histograms::new("average_seconds", "Durations.", [], AVERAGE);
        for metric in [&PRECISE, &AVERAGES] {
            metric.observe([], Duration::from_millis(250));
            metric.observe([], Duration::from_secs(2));
        }
        let expected = [
            "_bucket{le=\"0.1\"} 0",
            "_bucket{le=\"1\"} 1",
            "_bucket{le=\"+Inf\"} 2",
            "_sum 2.25",
            "_count 2",
        ];
        assert_eq!(lines("tested_seconds"), expected.map(|line| format!("tested_seconds{line}")));
        assert_eq!(
            lines("average_seconds"),
            expected[2..].iter().map(|line| format!("average_seconds{line}")).collect::<Vec<_>>()
        );
    }

    #[test]
    fn a_wrong_definition_only_lacks_its_series() {
        static WRONG: Counters<1> = Counters::new("not a name", "", ["of"]);
        WRONG.add(["this"], 1);
        assert!(lines("not a name").is_empty());
    }

    #[test]
    fn the_process_is_measured() {
        for name in
            ["process_resident_memory_bytes", "process_open_fds", "process_start_time_seconds"]
        {
            let line = lines(name).pop().unwrap_or_else(|| panic!("{name} is missing"));
            assert!(line.split(' ').next_back().unwrap().parse::<f64>().unwrap() > 0.0, "{line}");
        }
        // The test may take less than the system counts.
        assert_eq!(lines("process_cpu_seconds_total").len(), 1);
    }
}
