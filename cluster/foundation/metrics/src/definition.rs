//! The definition of a metric, which is registered when it is first used.

use std::sync::OnceLock;

use prometheus::{Opts, core::Collector};

use crate::register;

/// A metric: its name, its explanation, and its labels.
pub(crate) struct MetricDefinition<V, const LABELS: usize> {
    name: &'static str,
    help: &'static str,
    labels: [&'static str; LABELS],
    /// The series; nothing if the definition is wrong.
    vector: OnceLock<Option<V>>,
}

impl<V: Collector + Clone + 'static, const LABELS: usize> MetricDefinition<V, LABELS> {
    pub(crate) const fn new(
        name: &'static str,
        help: &'static str,
        labels: [&'static str; LABELS],
    ) -> Self {
        Self { name, help, labels, vector: OnceLock::new() }
    }

    /// Returns the series, which the first call makes.
    pub(crate) fn vector(
        &self,
        make: impl FnOnce(Opts, &[&str]) -> prometheus::Result<V>,
    ) -> Option<&V> {
        let registered = || {
            let vector = make(Opts::new(self.name, self.help), &self.labels)?;
            register(vector.clone()).map(|()| vector)
        };
        let made = || {
            registered()
                .inspect_err(
                    |error| tracing::error!(metric = self.name, %error, "cannot register a metric"),
                )
                .ok()
        };
        self.vector.get_or_init(made).as_ref()
    }
}
