//! Finds the registry and the login, and sends requests to the API.

use std::{fs, io, path::PathBuf, time::Duration};

use anyhow::{Context as _, anyhow, bail};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::Args;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{
    Method, StatusCode,
    header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, IF_MATCH},
};
use serde_json::Value;
use tokio::runtime::Runtime;
use url::Url;
use zot_config::{ClientVariables, docker_logins};
use zot_http_client::{ProxyUse, client_builder};
use zot_process::escape;
use zot_runtime::tls::TrustedCertificates;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// The longest request. Applying thousands of records takes many transactions.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);

/// The largest response.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// The characters that are escaped in a name or a parameter.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

const LOGIN_HELP: &str = "set ZOT_USER and ZOT_PASSWORD, or use `--login NAME --password-stdin`";

/// The registry, the login and the output format.
#[derive(Debug, Args)]
pub struct ConnectionArguments {
    /// The registry, such as `registry.example` or `http://127.0.0.1:8080`; `$ZOT_REGISTRY` by default.
    #[arg(long, global = true, help_heading = "Registry", value_name = "URL")]
    registry: Option<String>,
    /// The user or robot that logs in; `$ZOT_USER` or that of `docker login` by default.
    #[arg(long, global = true, help_heading = "Registry", value_name = "NAME")]
    login: Option<String>,
    /// Read the password, API key or secret from standard input instead of `$ZOT_PASSWORD`.
    #[arg(long, global = true, help_heading = "Registry")]
    password_stdin: bool,
    /// Read it from a file instead, such as a service account token.
    #[arg(long, global = true, help_heading = "Registry", value_name = "FILE")]
    #[arg(conflicts_with = "password_stdin")]
    password_file: Option<PathBuf>,
    /// A PEM file with a CA to trust in addition to those of the system.
    #[arg(long, global = true, help_heading = "Registry", value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Print JSON instead of text.
    #[arg(long, global = true, help_heading = "Registry")]
    pub json: bool,
}

/// A client of one registry.
#[derive(Debug)]
pub struct ApiClient {
    pub(crate) runtime: Runtime,
    http: reqwest::Client,
    /// The URL of the registry, without a slash at its end.
    pub base: String,
    /// Its host and port.
    pub(crate) host: String,
    /// Whether standard input had the password.
    pub(crate) has_read_stdin: bool,
    authorization: Option<HeaderValue>,
}

/// A request that is being built.
#[derive(Clone)]
pub(crate) struct ApiCall<'a> {
    client: &'a ApiClient,
    method: Method,
    target: String,
    body: Option<String>,
    revision: Option<u64>,
}

impl ApiClient {
    /// Finds the registry and the login. Sends nothing yet.
    pub fn connect(arguments: &ConnectionArguments) -> anyhow::Result<Self> {
        let variables = ClientVariables::of_process();
        let given = arguments.registry.as_ref().or(variables.registry.as_ref());
        let given = given.context("name the registry with `--registry URL`, or in ZOT_REGISTRY")?;
        let scheme = if given.contains("://") { "" } else { "https://" };
        let url = Url::parse(&format!("{scheme}{given}")).context("read the registry's URL")?;
        if !url.username().is_empty() || url.password().is_some() {
            bail!("the registry's URL must have no login: {LOGIN_HELP}");
        }
        let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
        let host = format!("{}{port}", url.host_str().unwrap_or_default());
        let mut trusted = TrustedCertificates::of_system();
        if let Some(file) = &arguments.ca_file {
            trusted = trusted.and(TrustedCertificates::read(file)?);
        }
        let http = client_builder(trusted.client()?.with_no_client_auth(), ProxyUse::towards(&url))
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT);
        let authorization = authorization(arguments, &variables, &host)?.map(HeaderValue::try_from);
        let mut authorization = authorization.transpose().context("the login is not text")?;
        authorization.iter_mut().for_each(|value| value.set_sensitive(true));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Ok(Self {
            runtime: runtime.context("start the runtime")?,
            http: http.build().context("create the HTTP client")?,
            base: url.as_str().trim_end_matches('/').to_owned(),
            host,
            has_read_stdin: arguments.password_stdin,
            authorization,
        })
    }

    /// Begins a request for the path with these components.
    pub(crate) fn call(&self, method: Method, path: &[&str]) -> ApiCall<'_> {
        let mut target = String::new();
        for part in path {
            target.push('/');
            target.extend(utf8_percent_encode(part, ESCAPED));
        }
        ApiCall { client: self, method, target, body: None, revision: None }
    }

    pub(crate) fn get(&self, path: &[&str]) -> anyhow::Result<Value> {
        self.call(Method::GET, path).send()
    }
}

impl ApiCall<'_> {
    /// Adds a parameter, if it has a value.
    pub(crate) fn query(mut self, name: &str, value: Option<&str>) -> Self {
        if let Some(value) = value {
            let separator = if self.target.contains('?') { '&' } else { '?' };
            self.target += &format!("{separator}{name}={}", utf8_percent_encode(value, ESCAPED));
        }
        self
    }

    pub(crate) fn flag(self, name: &str, is_set: bool) -> Self {
        self.query(name, is_set.then_some("true"))
    }

    pub(crate) fn body(self, body: &Value) -> Self {
        Self { body: Some(body.to_string()), ..self }
    }

    /// Makes the request fail if the record no longer has this revision.
    pub(crate) fn revision(self, revision: Option<u64>) -> Self {
        Self { revision, ..self }
    }

    /// Returns the body of the response, or an empty object if it has none.
    pub(crate) fn send(self) -> anyhow::Result<Value> {
        let ApiClient { runtime, base, .. } = self.client;
        let received = runtime.block_on(receive(self.request()?));
        let (status, body) = received.map_err(|error| send_failure(base, error))?;
        if status == StatusCode::NO_CONTENT {
            return Ok(serde_json::json!({}));
        }
        match serde_json::from_slice::<Value>(&body) {
            Ok(body) if status.is_success() && body.is_object() => Ok(body),
            body => Err(refusal(base, status, &body.unwrap_or_default())),
        }
    }

    pub(crate) fn request(self) -> anyhow::Result<reqwest::RequestBuilder> {
        let ApiClient { http, base, authorization, .. } = self.client;
        // A URL parser would resolve such a name to the path of another record.
        if self.target.split(['/', '?']).skip(1).any(|part| matches!(part, "" | "." | "..")) {
            bail!("a name must not be empty, `.` or `..`");
        }
        let tag = self.revision.map(|revision| format!("\"{revision}\""));
        let tag = tag.or_else(|| (self.method == Method::PATCH).then(|| "*".to_owned()));
        let mut request = http.request(self.method, format!("{base}/zot/api/v1{}", self.target));
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if let Some(tag) = tag {
            request = request.header(IF_MATCH, tag);
        }
        if let Some(body) = self.body {
            request = request.header(CONTENT_TYPE, "application/json").body(body);
        }
        Ok(request)
    }

    /// Follows the result pages of a list under `key`, until it has `entries_max` entries.
    pub(crate) fn list(self, key: &str, entries_max: usize) -> anyhow::Result<Vec<Value>> {
        let (mut entries, mut cursor) = (Vec::new(), None::<String>);
        while entries.len() < entries_max {
            let page = self.clone().query("cursor", cursor.as_deref()).send()?;
            entries.extend(page[key].as_array().into_iter().flatten().cloned());
            cursor = page["next"].as_str().map(str::to_owned);
            if cursor.is_none() {
                break;
            }
        }
        entries.truncate(entries_max);
        Ok(entries)
    }
}

pub(crate) async fn receive(
    request: reqwest::RequestBuilder,
) -> anyhow::Result<(StatusCode, Vec<u8>)> {
    let (mut response, mut body) =
        (request.send().await.map_err(|it| it.without_url())?, Vec::new());
    while let Some(chunk) = response.chunk().await? {
        body.extend_from_slice(&chunk);
        if body.len() > RESPONSE_BYTES_MAX {
            bail!("the response has more than {RESPONSE_BYTES_MAX} bytes");
        }
    }
    Ok((response.status(), body))
}

/// Describes a request without a response, with advice for the usual mistakes about TLS.
pub(crate) fn send_failure(base: &str, error: anyhow::Error) -> anyhow::Error {
    // The HTTP client hides the type of a TLS error.
    let cause = format!("{error:#}");
    let advice = if cause.contains("InvalidContentType") {
        ", which does not use TLS (for plain HTTP, begin the URL with `http://`)"
    } else if cause.contains("UnknownIssuer") || cause.contains("is self-signed") {
        ", whose CA is not trusted (name it with `--ca-file`)"
    } else {
        ""
    };
    error.context(format!("send a request to {base}{advice}"))
}

pub(crate) fn refusal(base: &str, status: StatusCode, body: &Value) -> anyhow::Error {
    let message = body["errors"][0]["message"].as_str();
    match message.filter(|message| *message != "no endpoint has this path") {
        _ if status == StatusCode::UNAUTHORIZED => {
            anyhow!("{base} needs a login, or refused this one: {LOGIN_HELP}")
        }
        Some(message) => anyhow!("{}", escape::line(message)),
        None => anyhow!(
            "{base} responded with {status}, and not as its management API would: check the URL, and that all gateways are upgraded"
        ),
    }
}

/// The header `Authorization`: from the arguments, the environment, or Docker's file, in this order.
fn authorization(
    arguments: &ConnectionArguments,
    variables: &ClientVariables,
    host: &str,
) -> anyhow::Result<Option<String>> {
    let password = if arguments.password_stdin {
        let text = io::read_to_string(io::stdin()).context("read the password")?;
        Some(text.trim_end_matches(['\r', '\n']).to_owned())
    } else if let Some(file) = &arguments.password_file {
        let text = fs::read_to_string(file);
        let text = text.with_context(|| format!("read the password in {}", file.display()))?;
        Some(text.trim_end_matches(['\r', '\n']).to_owned())
    } else {
        variables.password.as_ref().map(|password| password.reveal().to_owned())
    };
    match (arguments.login.as_ref().or(variables.user.as_ref()), password, &variables.token) {
        (Some(user), Some(password), _) => {
            Ok(Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))))
        }
        (None, None, Some(token)) => Ok(Some(format!("Bearer {}", token.reveal()))),
        (None, None, None) => Ok(docker_login(host)),
        _ => bail!("a login needs both a name and a password: {LOGIN_HELP}"),
    }
}

/// The login that `docker login` has stored in its file. Credential helpers are not asked.
fn docker_login(host: &str) -> Option<String> {
    let file: Value = serde_json::from_slice(&fs::read(docker_logins()?).ok()?).ok()?;
    let login = file["auths"][host]["auth"].as_str().filter(|login| !login.is_empty())?;
    Some(format!("Basic {login}"))
}
