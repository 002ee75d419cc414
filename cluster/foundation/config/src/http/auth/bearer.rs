//! `http.auth.bearer`: bearer tokens from a token server or identity provider.

use std::path::PathBuf;
use std::time::Duration;

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;
use crate::url;

section! {
    /// Bearer tokens from a token server or identity provider.
    pub struct BearerConfig {
        /// URL at which clients get a token; `{origin}` stands for the scheme and host of the
        /// request.
        "realm" => realm: Option<String> = None;
        /// Name of this registry in tokens.
        "service" => service: Option<String> = None;
        /// Issuer that tokens must name; any issuer with the key if absent.
        "issuer" => issuer: Option<String> = None;
        /// File with the certificate, public key or key set that verifies tokens.
        "cert" => cert: Option<PathBuf> = None;
        /// Secret in AWS Secrets Manager with the same content.
        "awsSecretsManager" => aws_secrets_manager: Option<AwsSecretsManager> = None;
        /// File with certificates. Their keys verify tokens, and so do the keys that they certify
        /// in a token's `x5c` header.
        "caBundle" => ca_bundle: Option<PathBuf> = None;
        /// Signature algorithms that the token server may use; all that fit the key if empty.
        "algorithms" => algorithms: Vec<String> = Vec::new();
        /// Tolerated difference between the clocks of the token server and the registry.
        "clockSkew" => clock_skew: Duration = Duration::from_secs(5);
        /// OIDC providers whose identity tokens are accepted.
        "oidc" => oidc: Vec<BearerOidc> = Vec::new();
        /// Token server from which the registry itself fetches tokens for its clients.
        "upstreamTokenEndpoint" => upstream_token_endpoint: Option<UpstreamTokenEndpoint> = None;
    }
}

section! {
    /// A secret in AWS Secrets Manager with the key that verifies tokens.
    pub struct AwsSecretsManager {
        /// Region of the secret.
        "region" => region: String = String::new();
        /// Name of the secret.
        "secretName" => secret_name: String = String::new();
        /// How often the secret is reloaded.
        "refreshInterval" => refresh_interval: Duration = Duration::from_secs(60);
    }
}

section! {
    /// A token server that the registry calls on behalf of its clients.
    pub struct UpstreamTokenEndpoint {
        /// URL of the server.
        "realm" => realm: String = String::new();
        /// Name of this registry in the tokens.
        "service" => service: String = String::new();
        /// Whether a plain HTTP URL is allowed.
        "allowInsecureHttp" => allow_insecure_http: bool = false;
    }
}

section! {
    /// An identity provider whose tokens are accepted.
    pub struct BearerOidc {
        /// URL of the provider.
        "issuer" => issuer: String = String::new();
        /// Accepted audiences; a token must name one of them.
        "audiences" => audiences: Vec<String> = Vec::new();
        /// Expressions that map a token's claims to a user.
        "claimMapping" => claim_mapping: ClaimMapping = ClaimMapping::default();
        /// CA certificate that verifies the provider, in PEM.
        "certificateAuthority" => certificate_authority: Option<String> = None;
        /// CA certificate file that verifies the provider.
        "certificateAuthorityFile" => certificate_authority_file: Option<PathBuf> = None;
        /// File with a bearer token for the issuer's discovery document and keys, such as a
        /// Kubernetes service account token. It is read again for each fetch.
        "discoveryTokenFile" => discovery_token_file: Option<PathBuf> = None;
        /// Whether tokens may name another issuer.
        "skipIssuerVerification" => skip_issuer_verification: bool = false;
    }
}

section! {
    /// CEL expressions that map a token's claims to a user.
    pub struct ClaimMapping {
        /// Named expressions, for use in the others.
        "variables" => variables: Vec<ClaimVariable> = Vec::new();
        /// Conditions that a token must meet.
        "validations" => validations: Vec<ClaimValidation> = Vec::new();
        /// The user's name.
        "username" => username: String = "claims.iss + '/' + claims.sub".to_owned();
        /// The user's groups; none if absent.
        "groups" => groups: Option<String> = None;
    }
}

section! {
    /// An expression with a name.
    pub struct ClaimVariable {
        /// The name.
        "name" => name: String = String::new();
        /// The expression.
        "expression" => expression: String = String::new();
    }
}

section! {
    /// A condition that a token must meet.
    pub struct ClaimValidation {
        /// The condition.
        "expression" => expression: String = String::new();
        /// The message if it is not met.
        "message" => message: String = String::new();
    }
}

impl BearerConfig {
    /// Whether tokens of the registry token protocol are checked.
    #[must_use]
    pub fn checks_registry_tokens(&self) -> bool {
        self.realm.is_some() && self.service.is_some() && self.has_key()
    }

    fn has_key(&self) -> bool {
        self.cert.is_some() || self.ca_bundle.is_some() || self.aws_secrets_manager.is_some()
    }

    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        // With `oidc`, a realm alone is enough for login challenges. A key alone would check
        // nothing.
        if !self.checks_registry_tokens() && (self.has_key() || self.oidc.is_empty()) {
            let message = "incomplete: set `realm`, `service` and one of `cert` and `awsSecretsManager`, or `oidc`; \
                           otherwise no token would be checked";
            report.problem(path, message);
        }
        if let (Some(_), Some(_)) = (&self.cert, &self.aws_secrets_manager) {
            report.problem(
                &path.key("awsSecretsManager"),
                "cannot be used with `cert`: keep one of the two",
            );
        }
        if let Some(secret) = &self.aws_secrets_manager {
            let path = path.key("awsSecretsManager");
            needed(
                &[("region", &secret.region), ("secretName", &secret.secret_name)],
                &path,
                report,
            );
        }
        for (index, oidc) in self.oidc.iter().enumerate() {
            oidc.check(&path.key("oidc").index(index), report);
        }
        if let Some(endpoint) = &self.upstream_token_endpoint {
            endpoint.check(&path.key("upstreamTokenEndpoint"), report);
        }
    }
}

impl UpstreamTokenEndpoint {
    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        needed(&[("realm", &self.realm), ("service", &self.service)], path, report);
        let path = path.key("realm");
        match url::scheme(&self.realm) {
            Some("https") => {}
            Some("http") if self.allow_insecure_http => {
                report.warning(&path, "tokens and credentials are sent without TLS")
            }
            Some("http") => {
                report.problem(&path, "must be an `https` URL unless `allowInsecureHttp` is set")
            }
            _ => report.problem(&path, "must be an absolute `https` URL"),
        }
    }
}

impl BearerOidc {
    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        needed(&[("issuer", &self.issuer)], path, report);
        if self.audiences.is_empty() {
            report.problem(
                &path.key("audiences"),
                "must name at least one audience, otherwise no token would be checked",
            );
        }
        if self.certificate_authority.is_some() && self.certificate_authority_file.is_some() {
            report.problem(
                &path.key("certificateAuthorityFile"),
                "cannot be used with `certificateAuthority`: keep one of the two",
            );
        }
        if self.discovery_token_file.is_some() && url::scheme(&self.issuer) != Some("https") {
            report.problem(
                &path.key("discoveryTokenFile"),
                "needs an `https` URL in `issuer`, or the token would be sent without TLS",
            );
        }
        let path = path.key("claimMapping");
        for (index, variable) in self.claim_mapping.variables.iter().enumerate() {
            needed(&[("name", &variable.name)], &path.key("variables").index(index), report);
        }
        for (index, validation) in self.claim_mapping.validations.iter().enumerate() {
            let keys = [("expression", &validation.expression), ("message", &validation.message)];
            needed(&keys, &path.key("validations").index(index), report);
        }
    }
}

fn needed(keys: &[(&str, &String)], path: &KeyPath, report: &ConfigReport) {
    for (key, _) in keys.iter().filter(|(_, value)| value.is_empty()) {
        report.problem(&path.key(key), "must be set");
    }
}
