//! Webhooks: sends each event as a POST. By default, its attributes are headers and its data is the
//! body (CloudEvents, "HTTP Protocol Binding", binary mode). In structured mode the body has both.
//! The formats of Harbor and Distribution have no attributes.

use std::{
    str::FromStr,
    time::{Duration, SystemTime},
};

use aws_lc_rs::hmac;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use reqwest::{
    Client, ClientBuilder, Proxy, RequestBuilder, StatusCode,
    header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER},
};
use rustls::ClientConfig;
use url::Url;
use zot_config::extensions::{EventCredentials, EventSink, SinkFormat};
use zot_http_client::{ProxyUse, client_builder};
use zot_macros::boxed;

use crate::{
    BoxError, CloudEvent, CloudEventSink, OpenSinkError, SendError,
    event::{DATA_TYPE, SPEC_VERSION},
    failure::{PublicFailure, RESPONDED},
    tls,
};

/// The most bytes of a response that are read, so that the connection can be used again.
const RESPONSE_BYTES_MAX: usize = 16 * 1024;

/// The media type of Distribution's notifications, as release 2 sends it. Release 3 has the same
/// body under `v2`, which older receivers refuse.
const NOTIFICATION_TYPE: &str = "application/vnd.docker.distribution.events.v1+json";

/// The media type of CloudEvents in structured mode.
const STRUCTURED_TYPE: &str = "application/cloudevents+json";

/// The header with the HMAC of the body, as Flux's `generic-hmac` receiver expects it.
const SIGNATURE: &str = "x-signature";

/// The statuses besides 400 that refuse the event itself.
const REFUSALS: [StatusCode; 3] = [
    StatusCode::PAYLOAD_TOO_LARGE,
    StatusCode::UNSUPPORTED_MEDIA_TYPE,
    StatusCode::UNPROCESSABLE_ENTITY,
];

/// The pause after a 429 that names none.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest pause. Events do not wait for longer.
const PAUSE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Characters that a header cannot have as they are (CloudEvents, "HTTP Protocol Binding", section
/// 3.1.3.2).
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');

/// A receiver of events over HTTP.
#[derive(Debug)]
pub(crate) struct HttpSink {
    client: Client,
    address: Url,
    credentials: Option<EventCredentials>,
    /// The headers of every request.
    headers: HeaderMap,
    format: SinkFormat,
    /// Signs the body.
    key: Option<hmac::Key>,
}

/// Starts the client of a sink.
pub(crate) fn http_client(
    mut tls: ClientConfig,
    proxy: ProxyUse,
    timeout: Duration,
) -> ClientBuilder {
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    // Headers as zot writes them: simple receivers look for `Ce-Type` only. HTTP/2 has lower case in
    // any case.
    client_builder(tls, proxy).timeout(timeout).http1_title_case_headers()
}

fn address(settings: &EventSink) -> Result<Url, OpenSinkError> {
    let address = settings.urls().into_iter().find(|url| matches!(url.scheme(), "http" | "https"));
    address.ok_or(OpenSinkError::Address { expected: "http:// or https://" })
}

impl HttpSink {
    pub(crate) fn new(settings: &EventSink, timeout: Duration) -> Result<Self, OpenSinkError> {
        let proxy = ProxyUse::towards(&address(settings)?);
        let builder = http_client(tls::client(settings.tls.as_ref())?, proxy, timeout);
        let builder = match settings.proxy.as_ref().filter(|proxy| !proxy.is_empty()) {
            // The library's error may quote the URL with its login.
            Some(proxy) => {
                let malformed =
                    |_| OpenSinkError::Setting { key: "proxy", source: "it is not a URL".into() };
                builder.proxy(Proxy::all(proxy.reveal()).map_err(malformed)?)
            }
            None => builder,
        };
        Self::with_client(settings, builder)
    }

    /// Creates a sink whose connections `builder` makes.
    pub(crate) fn with_client(
        settings: &EventSink,
        builder: ClientBuilder,
    ) -> Result<Self, OpenSinkError> {
        let address = address(settings)?;
        let client = builder.build().map_err(unusable("address"))?;
        let mut headers = HeaderMap::new();
        if let Some(channel) = settings.channel.as_deref().filter(|channel| !channel.is_empty()) {
            headers.insert("ce-channel", attribute(channel).map_err(unusable("channel"))?);
        }
        for (name, value) in &settings.headers {
            let name = HeaderName::from_str(name).map_err(unusable("headers"))?;
            let mut value = HeaderValue::from_str(value.reveal()).map_err(unusable("headers"))?;
            value.set_sensitive(true);
            headers.insert(name, value);
        }
        let credentials = settings.credentials.clone();
        let key = settings.secret.as_ref();
        let key = key.map(|secret| hmac::Key::new(hmac::HMAC_SHA256, secret.reveal().as_bytes()));
        Ok(Self { client, address, credentials, headers, format: settings.format, key })
    }

    /// Returns the headers and the body for an event.
    fn encode(&self, event: &CloudEvent) -> Result<(HeaderMap, Vec<u8>), BoxError> {
        let typed = |media_type: &'static str| {
            HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(media_type))])
        };
        let data = || serde_json::to_vec(&event.data);
        let (mut headers, body) = match self.format {
            SinkFormat::CloudEvents => (attributes(event)?, data()?),
            SinkFormat::StructuredCloudEvents => (typed(STRUCTURED_TYPE), event.structured()?),
            SinkFormat::Harbor => (typed(DATA_TYPE), data()?),
            SinkFormat::Distribution => (typed(NOTIFICATION_TYPE), data()?),
        };
        headers.extend(self.headers.clone());
        if let Some(key) = &self.key {
            let signature = format!("sha256={}", hex::encode(hmac::sign(key, &body)));
            headers.insert(SIGNATURE, HeaderValue::from_str(&signature)?);
        }
        Ok((headers, body))
    }

    fn authorized(&self, request: RequestBuilder) -> RequestBuilder {
        let Some(EventCredentials { username, password, token, .. }) = &self.credentials else {
            return request;
        };
        match (username.as_deref().filter(|name| !name.is_empty()), token) {
            (Some(name), _) => {
                request.basic_auth(name, password.as_ref().map(|password| password.reveal()))
            }
            (None, Some(token)) => request.bearer_auth(token.reveal()),
            (None, None) => request,
        }
    }
}

#[boxed]
impl CloudEventSink for HttpSink {
    async fn send(&self, event: &CloudEvent) -> Result<String, SendError> {
        let (headers, body) = self.encode(event).map_err(SendError::Failed)?;
        let request =
            self.authorized(self.client.post(self.address.clone())).headers(headers).body(body);
        // The address may hold secrets.
        let mut response =
            request.send().await.map_err(|error| SendError::failed(error.without_url()))?;
        let (status, pause, mut read) = (response.status(), retry_after(response.headers()), 0);
        while let Ok(Some(piece)) = response.chunk().await {
            read += piece.len();
            if read > RESPONSE_BYTES_MAX {
                break;
            }
        }
        let reason = format!("{RESPONDED}{status}");
        match status {
            status if status.is_success() => Ok(status.to_string()),
            StatusCode::GONE => Err(SendError::Gone(reason)),
            // A retry would hold up the later events of the repository: Argo CD Image Updater also
            // responds so to every manifest without a tag.
            StatusCode::BAD_REQUEST => Err(SendError::Refused(format!(
                "{reason}; if every event gets this, check the secret"
            ))),
            status if REFUSALS.contains(&status) => Err(SendError::Refused(reason)),
            status if status.is_redirection() => Err(SendError::failed(PublicFailure(format!(
                "{reason}; redirects are not followed, use the final URL"
            )))),
            status if status == StatusCode::TOO_MANY_REQUESTS || pause.is_some() => {
                Err(SendError::Busy { reason, pause: pause.unwrap_or(PAUSE) })
            }
            _ => Err(SendError::failed(PublicFailure(reason))),
        }
    }
}

/// The pause that a receiver asks for: a number of seconds, or the date at which it ends.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let until = |end: SystemTime| end.duration_since(SystemTime::now()).unwrap_or_default();
    let pause = text
        .parse()
        .map(Duration::from_secs)
        .ok()
        .or_else(|| httpdate::parse_http_date(text).map(until).ok());
    pause.map(|pause| pause.min(PAUSE_MAX))
}

/// The attributes of an event as headers.
fn attributes(event: &CloudEvent) -> Result<HeaderMap, reqwest::header::InvalidHeaderValue> {
    let (mut headers, time) = (HeaderMap::new(), event.time());
    for (name, value) in [
        ("ce-specversion", SPEC_VERSION),
        ("ce-source", event.source()),
        ("ce-type", &event.kind),
        ("ce-id", &event.id),
        ("ce-time", &time),
    ] {
        headers.insert(name, attribute(value)?);
    }
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(DATA_TYPE));
    Ok(headers)
}

/// An attribute of an event as a header.
fn attribute(value: &str) -> Result<HeaderValue, reqwest::header::InvalidHeaderValue> {
    HeaderValue::from_str(&utf8_percent_encode(value, ENCODED).to_string())
}

fn unusable<E: Into<BoxError>>(key: &'static str) -> impl FnOnce(E) -> OpenSinkError {
    move |source| OpenSinkError::Setting { key, source: source.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_a_number_of_seconds_or_a_date() {
        let asked =
            |text: &str| retry_after(&HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())]));
        assert_eq!(asked("60"), Some(Duration::from_secs(60)));
        assert_eq!(asked("99999999"), Some(PAUSE_MAX));
        let in_an_hour =
            asked(&httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(3600))).unwrap();
        assert!((3500..=3600).contains(&in_an_hour.as_secs()), "{in_an_hour:?}");
        assert_eq!(asked("Wed, 21 Oct 2015 07:28:00 GMT"), Some(Duration::ZERO));
        assert_eq!((asked("soon"), retry_after(&HeaderMap::new())), (None, None));
    }
}
