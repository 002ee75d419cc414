//! The settings of the web UI.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use zot_config::{Config, http::auth::LoginWay};

use super::BrandLogo;

/// The settings of the web UI.
#[derive(Debug, Clone, Default)]
pub struct PageSettings {
    /// Whether users have passwords.
    pub has_passwords: bool,
    /// The identity providers, by their key, with the name for people.
    pub providers: Vec<(String, String)>,
    /// The directory with zot's own interface, which is served instead.
    pub directory: Option<Arc<Path>>,
    /// The name in the header of the web UI; empty for the usual one.
    pub brand: String,
    /// The picture beside it.
    pub logo: Option<BrandLogo>,
    /// The file of the audit log.
    pub audit: Option<PathBuf>,
    /// The configuration, without secrets, if it enables projects. Their pages show its policies.
    pub file: Arc<serde_json::Value>,
}

impl PageSettings {
    /// The web UI settings of a configuration, if it enables the web UI.
    pub(crate) fn configured(config: &Config) -> Option<Self> {
        let ui = config.extensions.ui.as_ref().filter(|ui| ui.enable)?;
        let directory = ui.directory.clone().map(Arc::from);
        let mut pages = Self {
            directory,
            brand: ui.name.clone().unwrap_or_default(),
            logo: ui.logo.as_deref().and_then(BrandLogo::read),
            audit: config.log.audit.clone(),
            ..Self::default()
        };
        if config.projects.enable {
            pages.file = Arc::new(serde_json::to_value(config).unwrap_or_default());
        }
        for way in config.http.login_ways() {
            match way {
                LoginWay::Ldap(_) | LoginWay::Htpasswd(_) => pages.has_passwords = true,
                LoginWay::OpenId(openid) => {
                    pages.providers.extend(openid.providers.iter().map(|(key, provider)| {
                        (key.clone(), provider.name.clone().unwrap_or_else(|| key.clone()))
                    }));
                }
                // They need no page.
                LoginWay::ApiKey | LoginWay::Bearer(_) | LoginWay::Certificate(_) => {}
            }
        }
        Some(pages)
    }

    pub(crate) fn have_logins(&self) -> bool {
        self.has_passwords || !self.providers.is_empty()
    }
}
