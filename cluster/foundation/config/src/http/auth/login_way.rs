//! The configured authentication methods.
//!
//! Code that treats them differently matches on [`LoginWay`] without `_`, so that the compiler
//! names each place that a new method needs.

use super::{AuthConfig, BearerConfig, HtpasswdConfig, LdapConfig, MutualTls, OpenId};
use crate::http::HttpTls;

/// An authentication method, with its settings.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum LoginWay<'a> {
    /// With a password of an LDAP directory.
    Ldap(&'a LdapConfig),
    /// With a password of a file.
    Htpasswd(&'a HtpasswdConfig),
    /// With an API key in place of a password.
    ApiKey,
    /// With a token of a token server or identity provider.
    Bearer(&'a BearerConfig),
    /// In the browser, at a provider.
    OpenId(&'a OpenId),
    /// With a client certificate.
    Certificate(Option<&'a MutualTls>),
}

impl AuthConfig {
    /// The authentication methods. Passwords are checked in this order.
    pub(in crate::http) fn ways<'a>(&'a self, tls: Option<&HttpTls>) -> Vec<LoginWay<'a>> {
        let Self {
            htpasswd,
            api_key: _,
            ldap,
            bearer,
            openid,
            mtls,
            // These are about all ways, and are none.
            fail_delay_seconds: _,
            credential_cache: _,
            secure_session: _,
            session_keys_file: _,
            session_driver: _,
        } = self;
        let has_authority = tls.is_some_and(HttpTls::authenticates_users);
        [
            ldap.as_ref().map(LoginWay::Ldap),
            htpasswd.as_ref().map(LoginWay::Htpasswd),
            self.makes_api_keys().then_some(LoginWay::ApiKey),
            bearer.as_ref().map(LoginWay::Bearer),
            openid.as_ref().map(LoginWay::OpenId),
            has_authority.then_some(LoginWay::Certificate(mtls.as_ref())),
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

impl LoginWay<'_> {
    /// Whether clients send a name and a password, or something in its place.
    #[must_use]
    pub fn is_sent_as_password(self) -> bool {
        match self {
            Self::Ldap(_) | Self::Htpasswd(_) | Self::ApiKey => true,
            Self::Bearer(_) | Self::OpenId(_) | Self::Certificate(_) => false,
        }
    }

    /// Whether a single sign-on login starts a session.
    #[must_use]
    pub fn starts_sessions(self) -> bool {
        match self {
            Self::Ldap(_) | Self::Htpasswd(_) | Self::OpenId(_) => true,
            Self::ApiKey | Self::Bearer(_) | Self::Certificate(_) => false,
        }
    }

    /// Whether users who log in like this can make API keys.
    pub(super) fn allows_new_keys(self) -> bool {
        match self {
            Self::Ldap(_) | Self::Htpasswd(_) | Self::OpenId(_) | Self::Certificate(_) => true,
            Self::ApiKey | Self::Bearer(_) => false,
        }
    }

    /// Whether this method provides a user's groups.
    pub(crate) fn provides_groups(self) -> bool {
        match self {
            Self::Ldap(ldap) => ldap.user_group_attribute.is_some(),
            Self::Bearer(bearer) => !bearer.oidc.is_empty(),
            Self::OpenId(_) => true,
            Self::Htpasswd(_) | Self::ApiKey | Self::Certificate(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::HttpConfig;

    #[test]
    fn passwords_are_checked_by_the_directory_first() {
        let mut http = HttpConfig::default();
        assert!(!http.has_logins());
        http.auth.htpasswd = Some(HtpasswdConfig::default());
        http.auth.ldap = Some(LdapConfig::default());
        assert!(matches!(http.login_ways()[..], [LoginWay::Ldap(_), LoginWay::Htpasswd(_)]));
    }

    #[test]
    fn a_provider_brings_api_keys_and_an_authority_brings_certificates() {
        let mut http = HttpConfig::default();
        http.auth.openid = Some(OpenId::default());
        assert!(matches!(http.login_ways()[..], [LoginWay::ApiKey, LoginWay::OpenId(_)]));
        let tls = HttpTls { cacert: Some("ca".into()), ..HttpTls::default() };
        let http = HttpConfig { tls: Some(tls), ..HttpConfig::default() };
        assert_eq!(http.login_ways(), [LoginWay::Certificate(None)]);
        assert!(!http.has_sessions());
    }
}
