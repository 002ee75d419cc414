//! The types of [`crate::RegistryAdministration::check_upstream_access`].

use std::{fmt, sync::Arc};

use zot_oci::{Digest, ManifestReference};

/// A client's own credentials for an upstream. `Debug` shows nothing of them.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum UpstreamLogin {
    /// The client has none, and the upstream gets none.
    Anonymous,
    /// A user of the upstream.
    Password {
        /// The user's name.
        user: Arc<str>,
        /// The password or access token.
        password: Arc<str>,
    },
}

impl fmt::Debug for UpstreamLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Anonymous => "Anonymous",
            Self::Password { .. } => "Password",
        })
    }
}

/// The resource of a repository that is requested upstream to check a client's access.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum UpstreamProbe {
    /// A manifest.
    Manifest(ManifestReference),
    /// A blob.
    Blob(Digest),
    /// The tag list.
    Tags,
}

/// An upstream's response to a request with a client's credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpstreamAccess {
    /// It serves the resource.
    Granted,
    /// It refuses the credentials, or their access to the repository.
    Denied,
    /// It responds with "not found". That proves nothing: some registries hide repositories so.
    NotFound,
}
