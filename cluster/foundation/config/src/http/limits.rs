//! `http.limits`: limits on connections, sizes and times. zot has no such section.

use std::time::Duration;

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;

/// The largest result page that the processes of a cluster request from each other.
const PAGE_ENTRIES_MAX: usize = 10_000;

section! {
    /// Limits on connections, sizes and durations.
    pub struct HttpLimits {
        /// Maximum manifest size, in bytes; the specification asks for at least 4 MiB.
        "manifestBytesMax" => manifest_bytes_max: u64 = 4 * 1024 * 1024;
        /// Maximum entries in one result page of tags or repositories, at most 10,000; a larger `n`
        /// is served in pages of this size.
        "pageEntriesMax" => page_entries_max: usize = PAGE_ENTRIES_MAX;
        /// Number of connections that are served at a time; a further one replaces an unused one,
        /// or waits.
        "connectionsMax" => connections_max: usize = 8192;
        /// Maximum number of downloads that have buffers at a time; further ones take turns.
        "downloadsMax" => downloads_max: usize = 256;
        /// Maximum number of uploads that are received at a time; further ones wait.
        "uploadsMax" => uploads_max: usize = 512;
        /// How long a pull waits for a node, database or bucket to come back before it gets 503.
        "outageWait" => outage_wait: Duration = Duration::from_secs(20);
        /// The same for repositories of an upstream, to which clients can fall back.
        "upstreamOutageWait" => upstream_outage_wait: Duration = Duration::ZERO;
        /// Timeout for reading all headers of a request.
        "headerReadTimeout" => header_read_timeout: Duration = Duration::from_secs(10);
        /// How long an idle connection is kept for the next request.
        "keepAliveTimeout" => keep_alive_timeout: Duration = Duration::from_secs(120);
        /// How long requests in progress may take to finish during a graceful shutdown.
        "drainTimeout" => drain_timeout: Duration = Duration::from_secs(10);
    }
}

impl HttpLimits {
    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        let zeros = [
            ("manifestBytesMax", self.manifest_bytes_max == 0),
            ("pageEntriesMax", self.page_entries_max == 0),
            ("connectionsMax", self.connections_max == 0),
            ("downloadsMax", self.downloads_max == 0),
            ("uploadsMax", self.uploads_max == 0),
            ("headerReadTimeout", self.header_read_timeout.is_zero()),
            ("keepAliveTimeout", self.keep_alive_timeout.is_zero()),
        ];
        for (key, _) in zeros.iter().filter(|(_, zero)| *zero) {
            report.problem(&path.key(key), "must be greater than zero");
        }
        if self.page_entries_max > PAGE_ENTRIES_MAX {
            report.problem(
                &path.key("pageEntriesMax"),
                format!("must be at most {PAGE_ENTRIES_MAX}, is {}", self.page_entries_max),
            );
        }
    }
}
