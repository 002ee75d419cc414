//! Checks whether the configured services respond.

use std::{collections::BTreeSet, io, time::Duration};

use tokio::{
    net::{TcpStream, lookup_host},
    time::timeout,
};
use zot_config::{ConfigWarning, ExternalService, KeyPath};
use zot_runtime::tasks::spawn;

/// The longest wait for a connection to a service.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The services that `verify` may ask.
#[derive(Debug, Default)]
pub struct ReachableServices {
    settings: BTreeSet<KeyPath>,
    silent: BTreeSet<KeyPath>,
    offline: bool,
}

impl ReachableServices {
    /// No service may be asked.
    pub(crate) fn offline() -> Self {
        Self { offline: true, ..Self::default() }
    }

    /// Whether the service of this setting responds.
    pub fn is_at(&self, setting: &KeyPath) -> bool {
        self.settings.contains(setting)
    }

    /// Whether the service of this section may be asked: none of its addresses is silent.
    pub fn may_connect(&self, section: &KeyPath) -> bool {
        !self.offline && !self.silent.iter().any(|setting| setting.is_within(section))
    }

    /// Whether services may be asked whose addresses are not in the file, such as Amazon's.
    pub fn may_be_elsewhere(&self) -> bool {
        !self.offline
    }
}

/// Connects to every service. A service that does not respond is only a warning, because it may run
/// when the registry starts.
pub(crate) async fn probe(
    services: Vec<ExternalService>,
) -> (ReachableServices, Vec<ConfigWarning>) {
    let asked: Vec<_> = services
        .into_iter()
        .map(|service| (service.path, spawn(connect(service.address))))
        .collect();
    let (mut answering, mut warnings) = (ReachableServices::default(), Vec::new());
    for (path, connected) in asked {
        match connected.await.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(()) => {
                answering.settings.insert(path);
            }
            Err(message) => {
                answering.silent.insert(path.clone());
                warnings.push(ConfigWarning { path, message });
            }
        }
    }
    (answering, warnings)
}

async fn connect(address: String) -> Result<(), String> {
    let connected = timeout(RESPONSE_TIMEOUT, async {
        let resolved: Vec<_> = lookup_host(&address)
            .await
            .map_err(|_| format!("the host of {address} cannot be resolved"))?
            .collect();
        let refused = |error: io::Error| format!("{address} does not respond: {}", error.kind());
        TcpStream::connect(resolved.as_slice()).await.map(drop).map_err(refused)
    });
    connected.await.unwrap_or_else(|_| {
        Err(format!("{address} does not respond within {} seconds", RESPONSE_TIMEOUT.as_secs()))
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_service_that_does_not_answer_is_named() {
        let (listening, closed) = (
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
        );
        let service = |path: &str, listener: &TcpListener| ExternalService {
            path: KeyPath::of(path),
            address: listener.local_addr().unwrap().to_string(),
        };
        let services = vec![service("a", &listening), service("b", &closed)];
        let address = services[1].address.clone();
        drop(closed);
        let (answering, warnings) = probe(services).await;
        assert!(answering.is_at(&KeyPath::of("a")) && !answering.is_at(&KeyPath::of("b")));
        assert!(
            answering.may_connect(&KeyPath::of("a")) && !answering.may_connect(&KeyPath::of("b"))
        );
        assert_eq!(
            warnings.iter().map(ToString::to_string).collect::<Vec<_>>(),
            [format!("b: {address} does not respond: connection refused")]
        );
    }
}
