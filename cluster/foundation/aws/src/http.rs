//! The HTTP client below the SDK. It uses the proxies in `HTTPS_PROXY`, `HTTP_PROXY` and
//! `NO_PROXY`.

use aws_smithy_http_client::{
    Builder, Connector,
    proxy::ProxyConfig,
    tls::{Provider, rustls_provider::CryptoMode},
};
use aws_smithy_runtime_api::{
    box_error::BoxError,
    client::{
        http::{
            HttpClient, HttpConnector, HttpConnectorFuture, HttpConnectorSettings,
            SharedHttpClient, SharedHttpConnector,
        },
        orchestrator::HttpRequest,
        runtime_components::{RuntimeComponents, RuntimeComponentsBuilder},
    },
};
use aws_smithy_types::config_bag::ConfigBag;
use http::{Uri, uri::Scheme};
use zot_http_client::is_near;

/// Creates a client for services of AWS and for the sources of this machine's credentials.
#[must_use]
pub fn http_client() -> SharedHttpClient {
    let [direct, proxied] = [ProxyConfig::disabled(), ProxyConfig::from_env()].map(client);
    SharedHttpClient::new(AwsHttpClients { plain: Builder::new().build_http(), direct, proxied })
}

fn client(proxies: ProxyConfig) -> SharedHttpClient {
    Builder::new().build_with_connector_fn(move |settings, components| {
        let mut connector = Connector::builder()
            .tls_provider(Provider::Rustls(CryptoMode::AwsLc))
            .proxy_config(proxies.clone());
        connector.set_connector_settings(settings.cloned());
        connector.set_sleep_impl(components.and_then(RuntimeComponents::sleep_impl));
        connector.build()
    })
}

/// The clients for different hosts. Each is created when it is first used, because those with TLS
/// read all certificates of the system.
#[derive(Debug, Clone)]
struct AwsHttpClients {
    /// For near hosts, without TLS.
    plain: SharedHttpClient,
    /// For near hosts, with TLS.
    direct: SharedHttpClient,
    /// For all other hosts, through a proxy if the environment names one.
    proxied: SharedHttpClient,
}

impl AwsHttpClients {
    fn to(&self, uri: &str) -> &SharedHttpClient {
        match uri.parse::<Uri>() {
            Ok(uri) if !uri.host().is_some_and(is_near) => &self.proxied,
            Ok(uri) if uri.scheme() == Some(&Scheme::HTTP) => &self.plain,
            _ => &self.direct,
        }
    }
}

impl HttpClient for AwsHttpClients {
    fn http_connector(
        &self,
        settings: &HttpConnectorSettings,
        components: &RuntimeComponents,
    ) -> SharedHttpConnector {
        SharedHttpConnector::new(AwsHttpConnector {
            clients: self.clone(),
            settings: settings.clone(),
            components: components.clone(),
        })
    }

    /// Reads the certificates before the first request, whose time is short.
    fn validate_base_client_config(
        &self,
        components: &RuntimeComponentsBuilder,
        config: &ConfigBag,
    ) -> Result<(), BoxError> {
        self.proxied.validate_base_client_config(components, config)
    }
}

/// Sends the requests of one client of the SDK.
#[derive(Debug)]
struct AwsHttpConnector {
    clients: AwsHttpClients,
    settings: HttpConnectorSettings,
    components: RuntimeComponents,
}

impl HttpConnector for AwsHttpConnector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        self.clients
            .to(request.uri())
            .http_connector(&self.settings, &self.components)
            .call(request)
    }
}
