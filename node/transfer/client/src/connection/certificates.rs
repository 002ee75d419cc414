//! TLS for connections to an upstream, from `tlsVerify` and `certDir`.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use rustls::ClientConfig;
use url::Url;
use zot_config::extensions::SyncRegistry;
use zot_runtime::{
    telemetry::chain,
    tls::{self, TrustedCertificates},
};

use super::{ClientError, host_and_port};

/// The directory in which Docker looks for certificates, with a directory for each registry.
const DOCKER_CERTIFICATES: &str = "/etc/docker/certs.d";

/// The TLS configurations for a registry and for the hosts that it names. Both trust the same
/// certificates. Only the registry gets this process's own certificate.
pub(super) struct RegistryTlsConfigs {
    pub(super) for_registry: ClientConfig,
    pub(super) for_others: ClientConfig,
}

/// The files of a directory, named as Docker names them.
#[derive(Default)]
struct DockerCertificateFiles {
    /// `*.crt`: trusted certificates, besides those of the system.
    trusted: Vec<PathBuf>,
    /// `*.cert`: our own certificate, with its key in `*.key`.
    own: Option<PathBuf>,
}

impl RegistryTlsConfigs {
    pub(super) fn new(config: &SyncRegistry, url: &Url) -> Result<Self, ClientError> {
        Self::with_docker(Path::new(DOCKER_CERTIFICATES), config, url)
    }

    /// Reads the certificates in `certDir`, or without one, those that Docker trusts for this
    /// registry.
    fn with_docker(docker: &Path, config: &SyncRegistry, url: &Url) -> Result<Self, ClientError> {
        let mut files = DockerCertificateFiles::default();
        if let Some(directory) = &config.cert_dir {
            files.find(directory)?;
            // Docker keeps the files for one host in a directory of its name.
            let for_host = directory.join(host_and_port(url));
            if for_host.is_dir() {
                files.find(&for_host)?;
            }
        }
        let builder = match (config.tls_verify, &config.cert_dir) {
            (true, Some(_)) => files.trusted()?.client()?,
            (true, None) => trusted_by_docker(&docker.join(host_and_port(url))).client()?,
            (false, _) => tls::client_of_any_server()?,
        };
        let mut for_others = builder.clone().with_no_client_auth();
        let mut for_registry = match &files.own {
            Some(cert) => tls::with_certificate(builder, cert, &cert.with_extension("key"))?,
            None => for_others.clone(),
        };
        let protocols: &[&[u8]] =
            if config.disable_http2 { &[b"http/1.1"] } else { &[b"h2", b"http/1.1"] };
        for tls in [&mut for_registry, &mut for_others] {
            tls.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        }
        Ok(Self { for_registry, for_others })
    }
}

/// Returns the certificates of this system and those in a directory of Docker. The configuration
/// does not name this directory, so a wrong file in it is no error.
fn trusted_by_docker(directory: &Path) -> TrustedCertificates {
    let mut files = DockerCertificateFiles::default();
    let found = if directory.is_dir() { files.find(directory) } else { Ok(()) };
    found.and_then(|()| files.trusted()).unwrap_or_else(|error| {
        let directory = directory.display();
        tracing::warn!(%directory, error = %chain(&error), "could not read the certificates in {directory}, ignoring them");
        TrustedCertificates::of_system()
    })
}

impl DockerCertificateFiles {
    fn find(&mut self, directory: &Path) -> Result<(), ClientError> {
        let entries = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let entries =
            entries.map_err(|source| ClientError::Read { path: directory.to_owned(), source })?;
        for path in entries.into_iter().map(|entry| entry.path()) {
            match path.extension().and_then(|extension| extension.to_str()) {
                Some("crt") => self.trusted.push(path),
                Some("cert") => self.own = Some(path),
                _ => {}
            }
        }
        Ok(())
    }

    fn trusted(&self) -> Result<TrustedCertificates, ClientError> {
        let read = |all: TrustedCertificates, path: &PathBuf| {
            Ok(all.and(TrustedCertificates::read(path)?))
        };
        self.trusted.iter().try_fold(TrustedCertificates::of_system(), read)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::net::{TcpListener, TcpStream};
    use tokio_rustls::{
        TlsAcceptor, TlsConnector,
        rustls::{
            ServerConfig,
            pki_types::{PrivateKeyDer, ServerName, pem::PemObject as _},
        },
    };

    use super::*;

    /// A registry whose certificate signs itself.
    struct Registry {
        certificate: String,
        acceptor: TlsAcceptor,
        listener: TcpListener,
    }

    impl Registry {
        async fn start() -> Self {
            let key = rcgen::KeyPair::generate().unwrap();
            let mut params = rcgen::CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            let certificate = params.self_signed(&key).unwrap();
            tls::install_provider();
            let key = PrivateKeyDer::from_pem_slice(key.serialize_pem().as_bytes()).unwrap();
            let server = ServerConfig::builder()
                .with_no_client_auth()
                .with_single_cert(vec![certificate.der().clone()], key)
                .unwrap();
            Self {
                certificate: certificate.pem(),
                acceptor: TlsAcceptor::from(Arc::new(server)),
                listener: TcpListener::bind("127.0.0.1:0").await.unwrap(),
            }
        }

        fn url(&self) -> Url {
            format!("https://{}", self.listener.local_addr().unwrap()).parse().unwrap()
        }

        /// Whether a client with these certificates connects.
        async fn is_accepted(&self, certificates: RegistryTlsConfigs) -> bool {
            let socket = TcpStream::connect(self.listener.local_addr().unwrap()).await.unwrap();
            let connector = TlsConnector::from(Arc::new(certificates.for_registry));
            let accepted = async {
                self.acceptor.accept(self.listener.accept().await.unwrap().0).await.is_ok()
            };
            tokio::join!(
                accepted,
                connector.connect(ServerName::try_from("127.0.0.1").unwrap(), socket)
            )
            .0
        }
    }

    #[tokio::test]
    async fn a_registry_that_signs_itself_is_accepted_if_its_certificate_is_in_the_directory() {
        let (registry, directory) = (Registry::start().await, tempfile::tempdir().unwrap());
        let accepts = async |tls_verify: bool| {
            let config = SyncRegistry {
                cert_dir: Some(directory.path().to_owned()),
                tls_verify,
                ..SyncRegistry::default()
            };
            registry.is_accepted(RegistryTlsConfigs::new(&config, &registry.url()).unwrap()).await
        };
        assert!(!accepts(true).await);
        assert!(accepts(false).await);
        fs::write(directory.path().join("ca.crt"), &registry.certificate).unwrap();
        assert!(accepts(true).await);
    }

    #[tokio::test]
    async fn without_a_directory_the_certificates_that_docker_trusts_for_the_registry_count() {
        let (registry, docker) = (Registry::start().await, tempfile::tempdir().unwrap());
        let accepts = async || {
            let certificates = RegistryTlsConfigs::with_docker(
                docker.path(),
                &SyncRegistry::default(),
                &registry.url(),
            )
            .unwrap();
            registry.is_accepted(certificates).await
        };
        assert!(!accepts().await);
        let of_registry = docker.path().join(host_and_port(&registry.url()));
        fs::create_dir(&of_registry).unwrap();
        fs::write(of_registry.join("ca.crt"), &registry.certificate).unwrap();
        assert!(accepts().await);
        fs::write(of_registry.join("ca.crt"), "not a certificate").unwrap();
        assert!(
            !accepts().await,
            "the registry is used nevertheless, with the certificates of the system"
        );
    }
}
