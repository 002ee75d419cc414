//! `http.auth.ldap`: LDAP authentication.

use std::path::{Path, PathBuf};

use crate::ConfigError;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::file::read_section;
use crate::setting::secret::Secret;
use crate::setting::section::section;

section! {
    /// LDAP authentication.
    pub struct LdapConfig {
        /// Host of the LDAP server.
        "address" => address: String = String::new();
        /// Port of the LDAP server.
        "port" => port: u16 = 0;
        /// Whether the connection is made without TLS.
        "insecure" => insecure: bool = false;
        /// Whether a plain connection is upgraded with StartTLS.
        "startTLS" => start_tls: bool = false;
        /// Whether verification of the server's certificate is skipped.
        "skipVerify" => skip_verify: bool = false;
        /// Whether the user search covers the whole subtree, not only the direct children of the
        /// base DN.
        "subtreeSearch" => subtree_search: bool = false;
        /// Base DN of the user search.
        "baseDN" => base_dn: String = String::new();
        /// Attribute that holds the name a user logs in with.
        "userAttribute" => user_attribute: String = String::new();
        /// Additional filter for users.
        "userFilter" => user_filter: Option<String> = None;
        /// Attribute that holds the groups of a user.
        "userGroupAttribute" => user_group_attribute: Option<String> = None;
        /// CA certificate file that verifies the server; the system's CAs if absent.
        "caCert" => ca_cert: Option<PathBuf> = None;
        /// File with `bindDN` and `bindPassword`.
        "credentialsFile" => credentials_file: Option<PathBuf> = None;
        /// DN with which the registry binds to search for users. Prefer `credentialsFile`.
        "bindDN" => bind_dn: Option<String> = None;
        /// Password of that DN.
        "bindPassword" => bind_password: Option<Secret> = None;
    }
}

section! {
    /// The credentials with which the registry searches for users: the content of a
    /// `credentialsFile`.
    pub struct BindCredentials {
        /// The bind DN.
        "bindDN" => bind_dn: Option<String> = None;
        /// The bind password.
        "bindPassword" => bind_password: Option<Secret> = None;
    }
}

impl BindCredentials {
    /// Reads a file, in the format that its extension names.
    ///
    /// # Errors
    /// The file cannot be read, lacks a key, or has others.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        read_section(path, |credentials: &Self, report| {
            let password = credentials.bind_password.as_ref().map(Secret::reveal);
            for (key, value) in
                [("bindDN", credentials.bind_dn.as_deref()), ("bindPassword", password)]
            {
                if value.is_none_or(str::is_empty) {
                    report.problem(&KeyPath::of(key), "must be set");
                }
            }
        })
    }
}

impl LdapConfig {
    /// The credentials with which the registry searches users. Both are `None` for anonymous
    /// searches.
    ///
    /// # Errors
    /// `credentialsFile` cannot be read, or has the wrong content.
    pub fn bind_credentials(&self) -> Result<BindCredentials, ConfigError> {
        match &self.credentials_file {
            Some(path) => BindCredentials::load(path),
            None => Ok(BindCredentials {
                bind_dn: self.bind_dn.clone(),
                bind_password: self.bind_password.clone(),
            }),
        }
    }

    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        let mandatory = [
            ("userAttribute", &self.user_attribute),
            ("address", &self.address),
            ("baseDN", &self.base_dn),
        ];
        for (key, _) in mandatory.iter().filter(|(_, value)| value.is_empty()) {
            let name = key.to_lowercase();
            let name = if *key == "baseDN" { &name } else { *key };
            report.problem(
                &path.key(key),
                format!("invalid LDAP configuration, missing mandatory key: {name}"),
            );
        }
        if self.port == 0 {
            report.problem(&path.key("port"), "must be set: usually 389, or 636 for TLS");
        }
        if self.address.contains(['/', ' ']) {
            report.problem(
                &path.key("address"),
                "must be a host name or an IP address, without a scheme: `insecure` and `startTLS` choose it",
            );
        }
        if self.insecure && !self.start_tls {
            report.warning(
                &path.key("insecure"),
                "passwords are sent without encryption; consider `startTLS`",
            );
        }
        if self.skip_verify {
            report.warning(
                &path.key("skipVerify"),
                "anyone on the network path to the LDAP server can read passwords; set `caCert` instead",
            );
        }
        if self.bind_dn.is_some() != self.bind_password.is_some() {
            report.problem(&path.key("bindDN"), "set `bindDN` and `bindPassword` together");
        }
        if self.credentials_file.is_some() && self.bind_dn.is_some() {
            report.problem(
                &path.key("credentialsFile"),
                "cannot be used with `bindDN` and `bindPassword`: keep one of the two",
            );
        }
    }
}
