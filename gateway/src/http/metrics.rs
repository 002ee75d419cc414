//! Measures requests, and serves the metrics of the process (`extensions.metrics`).

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc, LazyLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use axum::{
    http::{HeaderValue, Method, StatusCode, header},
    response::Response,
};
use parking_lot::Mutex;
use zot_config::extensions::MetricsConfig;
use zot_metrics::{
    AVERAGE, Counter, Counters, Histograms, OwnCounter, OwnHistogram, SECONDS, before_each_scrape,
};
use zot_oci::RepositoryName;

use super::{response::render::response, route::Route};

/// Stands for all repositories beyond the limit. No repository can have this name.
const OTHERS: &str = "(others)";
/// Stands for no repository, as with zot. Repositories whose requests failed count as none, because
/// clients can make up any number of names.
const NONE: &str = "N/A";

static REQUESTS: Counters<2> =
    Counters::new("zot_http_requests_total", "Requests, by method and status.", ["method", "code"]);
static ENDPOINTS: Counters<4> = Counters::new(
    "zot_http_endpoint_requests_total",
    "Requests, by endpoint, method, status, and whether the gateway or the registry behind it produced the response.",
    ["endpoint", "method", "code", "decided_by"],
);
static LATENCY: Histograms<1> = Histograms::new(
    "zot_http_method_latency_seconds",
    "Time from a request to the end of its response, by method.",
    ["method"],
    SECONDS,
);
static FIRST_BYTE: Histograms<1> = Histograms::new(
    "zot_http_first_byte_seconds",
    "Time from a request to the first byte of the response body, by endpoint.",
    ["endpoint"],
    SECONDS,
);
static BYTES: Counters<1> = Counters::new(
    "zot_http_body_bytes_total",
    "Bytes in request bodies (in) and response bodies (out).",
    ["direction"],
);
static RECEIVED: LazyLock<Counter> = LazyLock::new(|| BYTES.of(["in"]));
static SENT: LazyLock<Counter> = LazyLock::new(|| BYTES.of(["out"]));
static REPOSITORY_LATENCY: Histograms<1> = Histograms::new(
    "zot_http_repo_latency_seconds",
    "Time from a request to the end of its response, by repository.",
    ["repo"],
    AVERAGE,
);
static UPLOADS: Counters<1> =
    Counters::new("zot_repo_uploads_total", "Manifests pushed, by repository.", ["repo"]);
static DOWNLOADS: Counters<1> =
    Counters::new("zot_repo_downloads_total", "Manifests pulled, by repository.", ["repo"]);

/// Measures requests.
pub(super) struct RequestMeter {
    /// The path of the metrics, unless they have a port of their own.
    path: Option<String>,
    shelf: Arc<RequestSeries>,
}

/// The series of requests. Each thread counts on a part of its own: threads that count together
/// take as long as a tenth of a small request.
struct RequestSeries {
    parts: [Mutex<RequestSeriesShard>; PARTS],
    repositories_max: usize,
    /// The repositories with series of their own.
    repositories: Mutex<HashSet<RepositoryName>>,
}

/// The parts of a shelf. Threads beyond this number share them.
pub(super) const PARTS: usize = 16;

#[derive(Default)]
struct RequestSeriesShard {
    kinds: HashMap<RequestKind, KindSeries>,
    repositories: HashMap<RepositoryName, RepositorySeries>,
    others: Option<RepositorySeries>,
    none: Option<RepositorySeries>,
}

/// A request at its end.
pub(super) struct RequestMeasurement<'a> {
    pub(super) kind: RequestKind,
    pub(super) repository: Option<&'a RepositoryName>,
    pub(super) took: Duration,
    pub(super) first_byte: Duration,
}

/// Requests that are counted together.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct RequestKind {
    pub(super) endpoint: &'static str,
    pub(super) method: &'static str,
    pub(super) status: u16,
    /// Whether the request got to the registry.
    pub(super) passed: bool,
}

struct KindSeries {
    requests: OwnCounter,
    endpoint: OwnCounter,
    latency: OwnHistogram,
    first_byte: OwnHistogram,
}

struct RepositorySeries {
    latency: OwnHistogram,
    uploads: OwnCounter,
    downloads: OwnCounter,
}

impl RequestMeter {
    /// Measures as the configuration says.
    pub(super) fn new(metrics: &MetricsConfig) -> Self {
        let path = metrics.prometheus.listen.is_none().then(|| metrics.prometheus.path.clone());
        let shelf = Arc::new(RequestSeries {
            parts: Default::default(),
            repositories_max: metrics.repositories_max,
            repositories: Mutex::default(),
        });
        let gathered = Arc::downgrade(&shelf);
        before_each_scrape(move || gathered.upgrade().iter().for_each(|shelf| shelf.gather()));
        Self { path, shelf }
    }

    /// Whether a path is that of the metrics.
    pub(super) fn serves(&self, path: &str) -> bool {
        self.path.as_deref() == Some(path)
    }

    /// Counts a request, unless it was for the metrics.
    pub(super) fn count(&self, request: &RequestMeasurement<'_>) {
        if request.kind.endpoint != Route::Metrics.name() {
            self.shelf.count(request);
        }
    }
}

impl RequestSeries {
    fn count(
        &self,
        RequestMeasurement { kind, repository, took, first_byte }: &RequestMeasurement<'_>,
    ) {
        let mut part = self.parts[own_part()].lock();
        let series = part.kinds.entry(*kind).or_insert_with(|| KindSeries::of(*kind));
        series.requests.add(1);
        series.endpoint.add(1);
        series.latency.observe(*took);
        series.first_byte.observe(*first_byte);
        let series =
            self.series_of(&mut part, repository.filter(|_| (200..400).contains(&kind.status)));
        series.latency.observe(*took);
        match (kind.endpoint, kind.method, kind.status) {
            ("manifests", "PUT", 201) => series.uploads.add(1),
            ("manifests", "GET", 200) => series.downloads.add(1),
            _ => {}
        }
    }

    fn series_of<'p>(
        &self,
        part: &'p mut RequestSeriesShard,
        repository: Option<&RepositoryName>,
    ) -> &'p RepositorySeries {
        let Some(name) = repository else {
            return part.none.get_or_insert_with(|| RepositorySeries::of(NONE));
        };
        if !part.repositories.contains_key(name) && !self.admits(name) {
            return part.others.get_or_insert_with(|| RepositorySeries::of(OTHERS));
        }
        part.repositories.entry(name.clone()).or_insert_with(|| RepositorySeries::of(name.as_str()))
    }

    /// Whether a repository may have series of its own.
    fn admits(&self, name: &RepositoryName) -> bool {
        let mut repositories = self.repositories.lock();
        repositories.contains(name)
            || repositories.len() < self.repositories_max && repositories.insert(name.clone())
    }

    /// Moves what the threads counted to where Prometheus reads it.
    fn gather(&self) {
        for part in &self.parts {
            let part = part.lock();
            for KindSeries { requests, endpoint, latency, first_byte } in part.kinds.values() {
                [requests, endpoint].into_iter().for_each(OwnCounter::flush);
                [latency, first_byte].into_iter().for_each(OwnHistogram::flush);
            }
            for RepositorySeries { latency, uploads, downloads } in
                part.repositories.values().chain(&part.others).chain(&part.none)
            {
                latency.flush();
                [uploads, downloads].into_iter().for_each(OwnCounter::flush);
            }
        }
    }
}

/// The number of the part on which this thread counts.
pub(super) fn own_part() -> usize {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static OWN: usize = THREADS.fetch_add(1, Ordering::Relaxed) % PARTS;
    }
    OWN.with(|own| *own)
}

impl KindSeries {
    fn of(RequestKind { endpoint, method, status, passed }: RequestKind) -> Self {
        let (code, decided_by) = (status.to_string(), if passed { "registry" } else { "gateway" });
        Self {
            requests: REQUESTS.of([method, &code]).own(),
            endpoint: ENDPOINTS.of([endpoint, method, &code, decided_by]).own(),
            latency: LATENCY.of([method]).own(),
            first_byte: FIRST_BYTE.of([endpoint]).own(),
        }
    }
}

impl RepositorySeries {
    fn of(repository: &str) -> Self {
        let labels = [repository];
        Self {
            latency: REPOSITORY_LATENCY.of(labels).own(),
            uploads: UPLOADS.of(labels).own(),
            downloads: DOWNLOADS.of(labels).own(),
        }
    }
}

/// Counts bytes that a client sent.
pub(super) fn received(bytes: usize) {
    RECEIVED.add(bytes as u64);
}

/// Counts bytes that are sent to a client.
pub(super) fn sent(bytes: usize) {
    SENT.add(bytes as u64);
}

/// The name of a method. Clients can make up any number of others.
pub(super) fn method_name(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::HEAD => "HEAD",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
        Method::OPTIONS => "OPTIONS",
        _ => "other",
    }
}

/// All metrics of this process.
pub(super) fn show() -> Response {
    let mut response = response(StatusCode::OK, zot_metrics::text());
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(zot_metrics::MEDIA_TYPE));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(start: &str) -> Vec<String> {
        zot_metrics::text()
            .lines()
            .filter(|line| line.starts_with(start))
            .map(str::to_owned)
            .collect()
    }

    fn count(meter: &RequestMeter, endpoint: &'static str, status: u16, repository: &str) {
        let kind = RequestKind { endpoint, method: "GET", status, passed: true };
        let time = Duration::from_millis(1);
        let repository = repository.parse().unwrap();
        meter.count(&RequestMeasurement {
            kind,
            repository: Some(&repository),
            took: time,
            first_byte: time,
        });
    }

    #[test]
    fn repositories_beyond_the_limit_and_made_up_ones_have_no_series() {
        let meter =
            RequestMeter::new(&MetricsConfig { repositories_max: 2, ..MetricsConfig::default() });
        for (repository, status) in [
            ("made/up", 404),
            ("metered/a", 200),
            ("metered/b", 200),
            ("metered/c", 200),
            ("metered/a", 200),
        ] {
            count(&meter, "manifests", status, repository);
        }
        let downloads = lines("zot_repo_downloads_total");
        for expected in
            [r#"{repo="metered/a"} 2"#, r#"{repo="metered/b"} 1"#, r#"{repo="(others)"} 1"#]
        {
            assert!(
                downloads.iter().any(|line| line.ends_with(expected)),
                "{expected} in {downloads:?}"
            );
        }
        assert!(
            !downloads.iter().any(|line| line.contains("metered/c") || line.contains("made/up")),
            "{downloads:?}"
        );
    }
}
