//! The files that the authentication methods need.

use super::NamedFile;
use crate::ConfigError;
use crate::http::HttpConfig;
use crate::http::auth::{BearerOidc, LoginWay, SessionDriver};
use crate::key_path::KeyPath;
use crate::projects::ProjectsConfig;

/// Every file of `http.auth` that will be read.
pub(super) fn files(http: &HttpConfig) -> Vec<NamedFile> {
    let (auth, path) = (&http.auth, KeyPath::of("http.auth"));
    let mut files = vec![(path.key("sessionKeysFile"), auth.session_keys_file.clone())];
    if let Some(SessionDriver::Redis(redis)) = &auth.session_driver {
        files.extend(redis.files(&path.key("sessionDriver")));
    }
    files.extend(http.login_ways().into_iter().flat_map(|way| of_way(way, &path)));
    files
}

/// The files of `projects.robotIssuers`.
pub(super) fn files_of_robots(projects: &ProjectsConfig) -> Vec<NamedFile> {
    of_issuers(&projects.robot_issuers, &KeyPath::of("projects.robotIssuers"))
}

fn of_issuers(issuers: &[BearerOidc], path: &KeyPath) -> Vec<NamedFile> {
    let mut files = Vec::new();
    for (index, oidc) in issuers.iter().enumerate() {
        let path = path.index(index);
        files.push((path.key("certificateAuthorityFile"), oidc.certificate_authority_file.clone()));
        files.push((path.key("discoveryTokenFile"), oidc.discovery_token_file.clone()));
    }
    files
}

fn of_way(way: LoginWay<'_>, path: &KeyPath) -> Vec<NamedFile> {
    match way {
        LoginWay::Ldap(ldap) => vec![
            (path.key("ldap.caCert"), ldap.ca_cert.clone()),
            (path.key("ldap.credentialsFile"), ldap.credentials_file.clone()),
        ],
        LoginWay::Htpasswd(htpasswd) => {
            vec![(path.key("htpasswd.path"), Some(htpasswd.path.clone()))]
        }
        LoginWay::Bearer(bearer) => {
            let mut files = vec![
                (path.key("bearer.cert"), bearer.cert.clone()),
                (path.key("bearer.caBundle"), bearer.ca_bundle.clone()),
            ];
            files.extend(of_issuers(&bearer.oidc, &path.key("bearer.oidc")));
            files
        }
        LoginWay::OpenId(openid) => {
            let mut files = Vec::new();
            for (name, provider) in &openid.providers {
                let path = path.key("openid.providers").entry(name);
                files.push((path.key("credentialsFile"), provider.credentials_file.clone()));
                files.push((path.key("keypath"), provider.key_path.clone()));
            }
            files
        }
        // `http.tls` names the CA of client certificates.
        LoginWay::ApiKey | LoginWay::Certificate(_) => Vec::new(),
    }
}

/// Reads the files with keys and credentials.
pub(super) fn read_credentials(http: &HttpConfig) -> Vec<(KeyPath, Result<(), ConfigError>)> {
    let path = KeyPath::of("http.auth");
    let mut read = vec![(path.key("sessionKeysFile"), http.auth.session_keys().map(drop))];
    for way in http.login_ways() {
        match way {
            LoginWay::OpenId(openid) => {
                for (name, provider) in &openid.providers {
                    let path = path.key("openid.providers").entry(name).key("credentialsFile");
                    read.push((path, provider.client().map(drop)));
                }
            }
            // The crate of the logins reads their files.
            LoginWay::Ldap(_) | LoginWay::Htpasswd(_) | LoginWay::Bearer(_) => {}
            LoginWay::ApiKey | LoginWay::Certificate(_) => {}
        }
    }
    read
}
