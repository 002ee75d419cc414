//! The paths of zot's extensions, which a configuration may switch on.

use zot_trust::SigningTool;

/// One of zot's extension endpoints for search and the web UI.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExtensionEndpoint {
    /// `/v2/_zot/ext/search`: executes GraphQL queries.
    Search,
    /// `/v2/_zot/ext/mgmt`: the version and the authentication methods.
    Management,
    /// `/v2/_zot/ext/userprefs`: stars and bookmarks.
    Preferences,
}

impl ExtensionEndpoint {
    /// All endpoints, in zot's order.
    pub(crate) const ALL: [Self; 3] = [Self::Search, Self::Preferences, Self::Management];

    /// The endpoint at a path.
    pub(crate) fn at(path: &str) -> Option<Self> {
        let path = path.strip_suffix('/').unwrap_or(path);
        Self::ALL.into_iter().find(|extension| extension.path() == path)
    }

    pub(crate) fn path(self) -> &'static str {
        match self {
            Self::Search => "/v2/_zot/ext/search",
            Self::Management => "/v2/_zot/ext/mgmt",
            Self::Preferences => "/v2/_zot/ext/userprefs",
        }
    }
}

/// The path of the trusted keys or certificates for a signing tool; zot's.
pub(crate) fn trusted_keys_path(tool: SigningTool) -> &'static str {
    match tool {
        SigningTool::Cosign => "/v2/_zot/ext/cosign",
        SigningTool::Notation => "/v2/_zot/ext/notation",
    }
}
