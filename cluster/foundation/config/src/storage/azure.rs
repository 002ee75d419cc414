//! `storageDriver` with the name `azure`: a container of Azure Blob Storage.

use super::driver_section::{BucketLocation, BucketSection, DriverSection, choices, require};
use crate::external_service::ExternalService;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::secret::Secret;
use crate::setting::section::section;

section! {
    /// An Azure Blob Storage container.
    pub struct AzureConfig {
        /// Prefix of every object key.
        "rootdirectory" => root_directory: String = String::new();
        /// Name of the storage account.
        "accountname" => account_name: String = String::new();
        /// Account key, if it is not in `credentials`.
        "accountkey" => account_key: Option<Secret> = None;
        /// Name of the container.
        "container" => container: String = String::new();
        /// Credentials of the registry.
        "credentials" => credentials: Option<AzureCredentials> = None;
        /// Domain of the service, if it is not the public one.
        "realm" => realm: Option<String> = None;
        /// URL of the service, if it is not the public one.
        "serviceurl" => service_url: Option<String> = None;
        /// Connection string of the account, in place of its name, key and URL.
        "connectionstring" => connection_string: Option<Secret> = None;
        /// Whether verification of the service's certificate is skipped.
        "skipverify" => skip_verify: bool = false;
    }
}

section! {
    /// Credentials for Azure.
    pub struct AzureCredentials {
        /// `shared_key`, `client_secret` or `default_credentials`.
        "type" => kind: String = "default_credentials".to_owned();
        /// Account key.
        "accountkey" => account_key: Option<Secret> = None;
        /// Tenant ID.
        "tenantid" => tenant_id: Option<String> = None;
        /// Client ID.
        "clientid" => client_id: Option<String> = None;
        /// Client secret.
        "secret" => secret: Option<Secret> = None;
    }
}

/// The domain of the public service.
const REALM: &str = "core.windows.net";

/// The published account of Azurite, for which `UseDevelopmentStorage=true` stands.
const DEVELOPMENT_STORAGE: &str = "AccountName=devstoreaccount1;\
    AccountKey=Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw==;\
    BlobEndpoint=http://127.0.0.1:10000/devstoreaccount1";

/// The authentication methods.
const CREDENTIALS: [&str; 3] = ["shared_key", "client_secret", "default_credentials"];

impl AzureConfig {
    /// The URL of the service, without a slash at its end.
    #[must_use]
    pub fn endpoint(&self) -> String {
        let given = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
        let realm = given(&self.realm).unwrap_or_else(|| REALM.to_owned());
        let url = given(&self.service_url)
            .unwrap_or_else(|| format!("https://{}.blob.{realm}", self.account_name));
        url.trim_end_matches('/').to_owned()
    }

    /// The shared access signature in the connection string, as a query.
    #[must_use]
    pub fn shared_access_signature(&self) -> Option<String> {
        let signature = self.connection("SharedAccessSignature")?;
        Some(signature.trim_start_matches('?').to_owned())
    }

    /// The value of a name in the connection string.
    fn connection(&self, name: &str) -> Option<String> {
        let text = self.connection_string.as_ref()?.reveal();
        let is_development = connection_value(text, "UseDevelopmentStorage")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let implied = || connection_value(DEVELOPMENT_STORAGE, name).filter(|_| is_development);
        connection_value(text, name).or_else(implied).map(str::to_owned)
    }

    /// The account that `BlobEndpoint` names. Azure prints connection strings with a shared access
    /// signature without `AccountName`.
    fn account_of_endpoint(&self) -> Option<String> {
        let endpoint = self.connection("BlobEndpoint")?;
        let (_, rest) = endpoint.split_once("://")?;
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        let in_host = host.split_once('.').filter(|_| host.contains(".blob."));
        // Emulators have the account in the path.
        let in_path = path.split('/').next().filter(|account| !account.is_empty());
        // A custom domain does not reveal the account. Only a key needs its real name, to sign.
        let domain = self.account_key.is_none().then_some(host);
        in_host.map(|(account, _)| account).or(in_path).or(domain).map(str::to_owned)
    }

    /// Warns of parts of the connection string that Azure's SDK would refuse. Shows none of them:
    /// they may be secret.
    fn check_connection_string(&self, path: &KeyPath, report: &ConfigReport) {
        let Some(text) = &self.connection_string else { return };
        let path = path.key("connectionstring");
        if text.reveal().split(';').any(|part| !part.trim().is_empty() && !part.contains('=')) {
            report.warning(&path, "has a part that is not `Name=value`, which has no effect");
        }
        if self.connection("DefaultEndpointsProtocol").is_some_and(|protocol| {
            !["http", "https"].contains(&protocol.to_ascii_lowercase().as_str())
        }) {
            report.warning(
                &path,
                "`DefaultEndpointsProtocol` is neither `https` nor `http`; using `https`",
            );
        }
    }

    fn check_credentials(&self, path: &KeyPath, report: &ConfigReport) {
        let Some(credentials) = &self.credentials else { return };
        let path = path.key("credentials");
        let kind = credentials.kind.as_str();
        if !CREDENTIALS.contains(&kind) {
            report.problem(&path.key("type"), format!("must be {}", choices(&CREDENTIALS)));
        }
        let has_key = self.account_key.is_some() || credentials.account_key.is_some();
        if kind == "shared_key" && !has_key && self.shared_access_signature().is_none() {
            report.problem(&path.key("accountkey"), "is required for `shared_key`");
        }
        let needed = [
            ("tenantid", credentials.tenant_id.is_none()),
            ("clientid", credentials.client_id.is_none()),
            ("secret", credentials.secret.is_none()),
        ];
        for (key, _) in needed.iter().filter(|(_, missing)| *missing && kind == "client_secret") {
            report.problem(&path.key(key), "is required for `client_secret`");
        }
    }
}

/// The value of a name in a connection string. The last one counts, as in Azure's SDK.
fn connection_value<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = text.rsplit(';').filter_map(|pair| pair.split_once('='));
    let (_, value) = pairs.find(|(found, _)| found.trim().eq_ignore_ascii_case(name))?;
    Some(value.trim()).filter(|value| !value.is_empty())
}

impl DriverSection for AzureConfig {
    fn settle(&mut self, _: &KeyPath, _: &ConfigReport) {
        self.account_key =
            self.account_key.take().or(self.connection("AccountKey").map(Secret::new));
        if self.account_name.is_empty() {
            let named = self.connection("AccountName").or_else(|| self.account_of_endpoint());
            self.account_name = named.unwrap_or_default();
        }
        self.service_url = self.service_url.take().or(self.connection("BlobEndpoint"));
        self.realm = self.realm.take().or(self.connection("EndpointSuffix"));
        let protocol = self.connection("DefaultEndpointsProtocol");
        if self.service_url.is_none() && protocol.is_some_and(|it| it.eq_ignore_ascii_case("http"))
        {
            self.service_url = Some(self.endpoint().replacen("https", "http", 1));
        }
        // An object's key cannot be empty, so the service needs a prefix.
        if matches!(self.root_directory.as_str(), "" | "/") {
            "/zot".clone_into(&mut self.root_directory);
        }
    }

    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        let keys = [("accountname", &*self.account_name), ("container", &*self.container)];
        require("azure", &keys, path, report);
        self.check_credentials(path, report);
        self.check_connection_string(path, report);
    }

    fn identity(&self) -> Vec<(&'static str, String)> {
        let root = self.root_directory.trim_matches('/');
        vec![
            ("accountname", self.account_name.clone()),
            ("container", self.container.clone()),
            ("rootdirectory", format!("/{root}")),
        ]
    }

    fn services(&self, path: &KeyPath) -> Vec<ExternalService> {
        let url = self.service_url.as_deref().filter(|url| !url.is_empty());
        url.and_then(|url| ExternalService::at_url(path.key("serviceurl"), url, "https"))
            .into_iter()
            .collect()
    }
}

impl BucketSection for AzureConfig {
    fn location(&self) -> BucketLocation {
        BucketLocation {
            endpoint: self.service_url.clone(),
            bucket: format!("azure://{}/{}", self.account_name, self.container),
            prefix: self.root_directory.trim_matches('/').to_owned(),
        }
    }
}
