//! `http.limits`: limits on connections, sizes and times. zot has no such section.

use std::time::Duration;

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;

/// The largest result page that the processes of a cluster request from each other.
const PAGE_ENTRIES_MAX: usize = 10_000;
/// The buffers of a download or upload take about 2 MiB.
const TRANSFERS_PER_GIB: usize = 512;
/// A higher limit on downloads or uploads no longer protects the memory of most machines.
const PLAUSIBLE_TRANSFERS_MAX: usize = 16 * TRANSFERS_PER_GIB;
/// A gateway's lanes and gRPC streams for bodies, to each node.
const NODE_STREAMS_MAX: usize = 2500;
/// How long containerd waits for the headers of a response.
const CONTAINERD_TIMEOUT: Duration = Duration::from_secs(30);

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
        for (key, count) in [("downloadsMax", self.downloads_max), ("uploadsMax", self.uploads_max)]
        {
            if count > PLAUSIBLE_TRANSFERS_MAX {
                let message = format!(
                    "lets slow clients occupy about {} GiB of memory: set it to {PLAUSIBLE_TRANSFERS_MAX} or less; further transfers wait for their turn",
                    count / TRANSFERS_PER_GIB
                );
                report.warning(&path.key(key), message);
            }
        }
        for (key, wait) in
            [("outageWait", self.outage_wait), ("upstreamOutageWait", self.upstream_outage_wait)]
        {
            if wait >= CONTAINERD_TIMEOUT {
                let message = format!(
                    "containerd gives up after {CONTAINERD_TIMEOUT:?}, and then reports a timeout instead of the outage: set a shorter time, such as `20s`"
                );
                report.warning(&path.key(key), message);
            }
        }
    }

    /// Warns if transfers can use up a gateway's streams to a node.
    pub(crate) fn check_in_cluster(&self, path: &KeyPath, report: &ConfigReport) {
        let streams = self.downloads_max.saturating_mul(3).saturating_add(self.uploads_max);
        if streams >= NODE_STREAMS_MAX {
            let message = format!(
                "three times `downloadsMax` plus `uploadsMax` is {streams}, so slow clients can block all transfers to a node: keep it below {NODE_STREAMS_MAX}, and add gateways instead"
            );
            report.warning(path, message);
        }
    }
}
