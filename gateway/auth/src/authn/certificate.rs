//! Finds the user's name in a client certificate (RFC 5280 sections 4.1.2.6 and 4.2.1.6). The
//! handshake has verified the certificate.

use std::sync::Arc;

use regex::Regex;
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};
use zot_config::http::auth::{IdentityAttribute, MutualTls};

use super::subject;
use crate::identity::{AuthRequestParts, AuthenticatedUser, CredentialKind, CredentialVerdict};

/// The parts of a certificate that may have the user's name, in the configured order.
#[derive(Debug)]
pub struct CertificateNames {
    attributes: Vec<IdentityAttribute>,
    uri_pattern: Option<Regex>,
    uri: usize,
    dns: usize,
    email: usize,
}

/// The pattern of the configuration is no regular expression.
#[derive(Debug, thiserror::Error)]
#[error("use http.auth.mtls.uriSanPattern")]
pub struct InvalidSanPattern(#[from] regex::Error);

impl CertificateNames {
    /// The settings of a configuration.
    ///
    /// # Errors
    /// The pattern is no regular expression.
    pub fn new(settings: &MutualTls) -> Result<Self, InvalidSanPattern> {
        Ok(Self {
            attributes: settings.identity_attributes.clone(),
            uri_pattern: settings.uri_san_pattern.as_deref().map(Regex::new).transpose()?,
            uri: settings.uri_san_index,
            dns: settings.dns_san_index,
            email: settings.email_san_index,
        })
    }

    /// The user that the client's certificate names, if the client sent one.
    pub(super) fn check(&self, asked: &AuthRequestParts<'_>) -> Option<CredentialVerdict> {
        let certificate = asked.peer.tls.as_ref()?.certificate.as_ref()?;
        let user = self.user(certificate);
        Some(user.map_or(CredentialVerdict::Wrong, |user| {
            CredentialVerdict::Proved(AuthenticatedUser::of_user(
                &user,
                CredentialKind::Certificate,
            ))
        }))
    }

    /// The name in a certificate in DER, from the first configured part that it has.
    fn user(&self, der: &Arc<[u8]>) -> Option<String> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let alternatives = certificate.subject_alternative_name().ok().flatten();
        let alternatives = alternatives
            .map(|extension| extension.value.general_names.as_slice())
            .unwrap_or_default();
        self.attributes.iter().find_map(|attribute| match attribute {
            IdentityAttribute::CommonName => subject::common_name(certificate.subject()),
            IdentityAttribute::Subject => subject::distinguished_name(certificate.subject()),
            IdentityAttribute::Email => nth(alternatives, self.email, |name| match name {
                GeneralName::RFC822Name(email) => Some(email),
                _ => None,
            }),
            IdentityAttribute::DnsName => nth(alternatives, self.dns, |name| match name {
                GeneralName::DNSName(name) => Some(name),
                _ => None,
            }),
            IdentityAttribute::Uri => {
                let uri = nth(alternatives, self.uri, |name| match name {
                    GeneralName::URI(uri) => Some(uri),
                    _ => None,
                });
                self.of_uri(&uri?)
            }
        })
    }

    /// The part of a URI that the pattern's first group matches; all of it without a pattern.
    fn of_uri(&self, uri: &str) -> Option<String> {
        let Some(pattern) = &self.uri_pattern else { return Some(uri.to_owned()) };
        let groups = pattern.captures(uri)?;
        groups.get(1).map(|name| name.as_str().to_owned()).filter(|name| !name.is_empty())
    }
}

fn nth<'a>(
    names: &'a [GeneralName<'a>],
    index: usize,
    of: impl Fn(&'a GeneralName<'a>) -> Option<&'a str>,
) -> Option<String> {
    names.iter().filter_map(of).nth(index).filter(|name| !name.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    use super::*;

    fn certificate(change: impl FnOnce(&mut CertificateParams)) -> Arc<[u8]> {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        Arc::from(params.self_signed(&key).unwrap().der().as_ref())
    }

    fn user(
        attributes: &[IdentityAttribute],
        settings: MutualTls,
        der: &Arc<[u8]>,
    ) -> Option<String> {
        let settings = MutualTls { identity_attributes: attributes.to_vec(), ..settings };
        CertificateNames::new(&settings).unwrap().user(der)
    }

    #[test]
    fn the_first_attribute_that_is_there_names_the_user() {
        let der = certificate(|params| {
            params.distinguished_name.push(DnType::OrganizationName, "Ex, Inc");
            params.distinguished_name.push(DnType::CommonName, "alice");
            params.subject_alt_names = vec![
                SanType::DnsName("one.example".try_into().unwrap()),
                SanType::DnsName("two.example".try_into().unwrap()),
                SanType::Rfc822Name("alice@example.org".try_into().unwrap()),
            ];
        });
        let of = |attributes: &[IdentityAttribute]| user(attributes, MutualTls::default(), &der);
        use IdentityAttribute as A;
        assert_eq!(of(&[A::CommonName]).as_deref(), Some("alice"));
        assert_eq!(of(&[A::Subject]).as_deref(), Some("CN=alice,O=Ex\\, Inc"));
        assert_eq!(of(&[A::Email]).as_deref(), Some("alice@example.org"));
        assert_eq!(of(&[A::Uri]), None);
        assert_eq!(of(&[A::Uri, A::DnsName]).as_deref(), Some("one.example"));
        let second = MutualTls { dns_san_index: 1, ..MutualTls::default() };
        assert_eq!(user(&[A::DnsName], second, &der).as_deref(), Some("two.example"));
        let third = MutualTls { dns_san_index: 2, ..MutualTls::default() };
        assert_eq!(user(&[A::DnsName], third, &der), None);
    }

    #[test]
    fn a_pattern_takes_a_part_of_a_uri() {
        let der = certificate(|params| {
            params.subject_alt_names =
                vec![SanType::URI("spiffe://example.org/workload/builder".try_into().unwrap())];
        });
        let of = |pattern: &str| {
            let settings =
                MutualTls { uri_san_pattern: Some(pattern.to_owned()), ..MutualTls::default() };
            user(&[IdentityAttribute::Uri], settings, &der)
        };
        assert_eq!(of("spiffe://example.org/workload/(.+)").as_deref(), Some("builder"));
        assert_eq!(of("spiffe://other.org/workload/(.+)"), None);
        assert_eq!(of("workload/builder()"), None, "an empty name is none");
    }

    #[test]
    fn what_names_nobody_is_nobody() {
        let der = certificate(|_| {});
        assert_eq!(
            user(
                &[IdentityAttribute::CommonName, IdentityAttribute::Subject],
                MutualTls::default(),
                &der
            ),
            None
        );
        assert_eq!(
            user(
                &[IdentityAttribute::CommonName],
                MutualTls::default(),
                &Arc::from(&b"no certificate"[..])
            ),
            None
        );
    }
}
