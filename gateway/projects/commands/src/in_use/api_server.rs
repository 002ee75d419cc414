//! Reads whole lists from a Kubernetes API server, one result page at a time.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use reqwest::StatusCode;
use serde_json::Value;
use url::Url;
use zot_http_client::{ProxyUse, client_builder};
use zot_process::escape;
use zot_runtime::tls::TrustedCertificates;
use zot_timing::{ExponentialBackoff, jitter};

use crate::client::receive;

/// Where a pod finds its cluster.
const IN_CLUSTER_URL: &str = "https://kubernetes.default.svc";
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

const PAGE_OBJECTS: &str = "250";
const PAGES_MAX: usize = 20_000;

/// The API server gives up after a minute.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(70);
const ATTEMPTS_MAX: usize = 5;
const PAUSES: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(500), Duration::from_secs(4));

/// The API server and its login.
#[derive(Debug, Args)]
pub(super) struct ApiServerArguments {
    /// The API server, such as that of `kubectl proxy`. By default, the pod's own cluster, with the
    /// pod's service account.
    #[arg(long, value_name = "URL")]
    api_server: Option<Url>,
    /// A file with the bearer token for the API server.
    #[arg(long, value_name = "FILE")]
    api_token_file: Option<PathBuf>,
    /// A PEM file with the CA of the API server.
    #[arg(long, value_name = "FILE")]
    api_ca_file: Option<PathBuf>,
}

/// A client of an API server.
pub(super) struct ApiServer {
    http: reqwest::Client,
    base: String,
    token: Option<String>,
}

impl ApiServer {
    pub(super) fn new(arguments: &ApiServerArguments) -> anyhow::Result<Self> {
        let url = arguments.api_server.as_ref();
        // The pod's token goes to no other server.
        let of_pod = |name: &str| url.is_none().then(|| Path::new(SERVICE_ACCOUNT).join(name));
        let token = arguments.api_token_file.clone().or_else(|| of_pod("token")).map(|file| {
            fs::read_to_string(&file).with_context(|| {
                format!(
                    "read the token in {} (outside of a pod, use `--api-server`)",
                    file.display()
                )
            })
        });
        let token = token.transpose()?.map(|token| token.trim().to_owned());
        let trusted = match arguments.api_ca_file.clone().or_else(|| of_pod("ca.crt")) {
            Some(file) => TrustedCertificates::read(&file)?,
            None => TrustedCertificates::of_system(),
        };
        let proxy = url.map_or(ProxyUse::Direct, ProxyUse::towards);
        let http = client_builder(trusted.client()?.with_no_client_auth(), proxy);
        Ok(Self {
            http: http.timeout(REQUEST_TIMEOUT).build().context("create the HTTP client")?,
            base: url.map_or(IN_CLUSTER_URL, Url::as_str).trim_end_matches('/').to_owned(),
            token,
        })
    }

    /// Calls `take` with the kind and the content of each object at a path. All result pages are of
    /// one snapshot, and only the server ends the list: a page may be short or empty.
    pub(super) async fn list(
        &self,
        path: &str,
        take: &mut dyn FnMut(&str, &Value),
    ) -> anyhow::Result<()> {
        let mut cursor = String::new();
        for _ in 0..PAGES_MAX {
            let page = self.get_page(path, &cursor).await?;
            let kind = page["kind"].as_str().and_then(|kind| kind.strip_suffix("List"));
            let (Some(kind), Some(objects), true) =
                (kind, page["items"].as_array(), page["metadata"].is_object())
            else {
                bail!("the response is no Kubernetes list: check `--api-server`");
            };
            objects.iter().for_each(|object| take(kind, object));
            let next = page["metadata"]["continue"].as_str().unwrap_or_default();
            if next.is_empty() {
                return Ok(());
            }
            ensure!(
                next != cursor,
                "the server repeats a result page: check the proxies before it"
            );
            next.clone_into(&mut cursor);
        }
        bail!("the list has more than {PAGES_MAX} result pages: split it with `--namespace`")
    }

    async fn get_page(&self, path: &str, cursor: &str) -> anyhow::Result<Value> {
        let (mut pauses, mut attempts) = (PAUSES, 1);
        loop {
            let request = self.http.get(format!("{}{path}", self.base));
            let mut request = request.query(&[("limit", PAGE_OBJECTS), ("continue", cursor)]);
            if let Some(token) = &self.token {
                request = request.bearer_auth(token);
            }
            let error = match receive(request).await {
                Ok((StatusCode::OK, body)) => {
                    return serde_json::from_slice(&body).context("read the response as JSON");
                }
                Ok((status, body))
                    if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS =>
                {
                    refusal(status, &body)
                }
                Ok((status, body)) => return Err(refusal(status, &body)),
                Err(error) => error,
            };
            if attempts == ATTEMPTS_MAX {
                return Err(error);
            }
            attempts += 1;
            tokio::time::sleep(jitter(pauses.next_pause())).await;
        }
    }
}

fn refusal(status: StatusCode, body: &[u8]) -> anyhow::Error {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let message = escape::line(body["message"].as_str().unwrap_or("no reason"));
    let advice = match status {
        StatusCode::UNAUTHORIZED => "check the token",
        StatusCode::FORBIDDEN => "grant the service account `list` on this resource",
        StatusCode::NOT_FOUND => "check `--resource` and `--api-server`",
        _ => "run the command again",
    };
    anyhow!("the API server responded with {status} ({message}): {advice}")
}
