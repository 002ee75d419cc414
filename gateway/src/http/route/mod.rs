//! Parses paths: a pure function from a path to a [`Route`], with one variant for each endpoint.

mod extension;
mod page;
mod requirement;

use std::fmt;

use zot_contract::UploadId;
use zot_oci::{
    Digest, InvalidDigest, InvalidName, InvalidReference, InvalidTag, ManifestReference,
    RepositoryName,
};
use zot_project_service::api::{API_PREFIX, ApiRoute};
use zot_trust::SigningTool;

use super::uri::percent::{InvalidEscape, decode_path};

pub(crate) use extension::{ExtensionEndpoint, trusted_keys_path};
pub(crate) use page::{PageRoute, ProjectSection};
pub(crate) use requirement::AccessRequirement;

/// The prefix of callbacks.
const CALLBACK: &str = "/zot/auth/callback/";

/// An endpoint, whatever the method. Its `Display` is the path, which also makes the `Location`
/// headers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Route {
    /// `/`, for browsers only. To other clients the path is unknown, so [`Route::parse`] does not
    /// know it either.
    Home,
    /// `/v2/` (end-1).
    Base,
    /// `/v2/_catalog`.
    Catalog,
    /// `/v2/_oci/ext/discover`.
    Discover,
    /// `/v2/<name>/tags/list` (end-8).
    Tags {
        /// The repository.
        repository: RepositoryName,
    },
    /// `/v2/<name>/manifests/<reference>` (end-3, end-7, end-9).
    Manifest {
        /// The repository.
        repository: RepositoryName,
        /// The tag or digest.
        reference: ManifestReference,
    },
    /// `/v2/<name>/blobs/<digest>` (end-2, end-10).
    Blob {
        /// The repository.
        repository: RepositoryName,
        /// The blob.
        digest: Digest,
    },
    /// `/v2/<name>/blobs/uploads/` (end-4, end-11).
    Uploads {
        /// The repository.
        repository: RepositoryName,
    },
    /// `/v2/<name>/blobs/uploads/<id>` (end-5, end-6, end-13, end-14).
    Upload {
        /// The repository.
        repository: RepositoryName,
        /// The upload.
        upload: UploadId,
    },
    /// `/v2/<name>/referrers/<digest>` (end-12).
    Referrers {
        /// The repository.
        repository: RepositoryName,
        /// The subject of the referrers.
        subject: Digest,
    },
    /// `/v2/<name>/_zot/replication`: messages of other sites.
    Replication {
        /// The repository.
        repository: RepositoryName,
    },
    /// `/v2/<name>/_zot/accepted/<digest>`: an upstream image to accept despite its cooldown.
    AcceptedImage {
        /// The repository.
        repository: RepositoryName,
        /// The image.
        digest: Digest,
    },
    /// `/v2/<name>/_zot/restored/<tag>`: a tag to point to an image in its history again.
    RestoredTag {
        /// The repository.
        repository: RepositoryName,
        /// The tag; never a digest.
        reference: ManifestReference,
    },
    /// `/zot/auth/login`: sends the browser to an identity provider.
    Login,
    /// `/zot/auth/callback/<provider>`: the browser returns here.
    Callback {
        /// The provider's name in the configuration.
        provider: String,
    },
    /// `/zot/auth/logout`: ends a session.
    Logout,
    /// `/zot/auth/apikey`: the API keys of a user.
    ApiKeys,
    /// `/zot/auth/sessions`: the browser sessions of a user.
    Sessions,
    /// `/zot/auth/token`: gives a token for credentials.
    Token,
    /// `/zot/api/v1/…`: the management API. It has a router of its own, so [`Route::parse`] does
    /// not know it.
    Api(ApiRoute),
    /// The metrics, at the path of the configuration. So [`Route::parse`] does not know it.
    Metrics,
    /// The keys and certificates whose signatures of a signing tool are trusted, if they are
    /// verified. So [`Route::parse`] does not know it.
    TrustedKeys(SigningTool),
    /// An endpoint of zot's extensions, if they are configured. So [`Route::parse`] does not know
    /// it.
    Extension(ExtensionEndpoint),
    /// A page of the web UI, if it is enabled. So [`Route::parse`] does not know it either.
    Page(PageRoute),
    /// `/livez`.
    Live,
    /// `/readyz`.
    Ready,
    /// `/startupz`.
    Started,
}

/// The reason why a path is not an endpoint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RouteError {
    /// No endpoint has such a path.
    #[error("no endpoint has this path")]
    Unknown,
    /// An escape in it is malformed or not allowed.
    #[error(transparent)]
    Escape(InvalidEscape),
    /// The name of the repository is invalid.
    #[error(transparent)]
    Name(InvalidName),
    /// The digest is invalid.
    #[error(transparent)]
    Digest(InvalidDigest),
    /// The tag is invalid. Texts without a colon count as tags.
    #[error(transparent)]
    Tag(InvalidTag),
    /// The ID cannot be one of an upload.
    #[error("upload is unknown")]
    Upload,
}

impl Route {
    /// Parses the path of a request's target, without its query.
    pub(crate) fn parse(path: &str) -> Result<Self, RouteError> {
        // An escaped slash is no mistake there, because the name of a project may have one.
        if path.starts_with(API_PREFIX) {
            return Err(RouteError::Unknown);
        }
        let path = decode_path(path).map_err(RouteError::Escape)?;
        match path.as_ref() {
            "/v2" | "/v2/" => Ok(Self::Base),
            "/v2/_catalog" => Ok(Self::Catalog),
            "/v2/_oci/ext/discover" => Ok(Self::Discover),
            "/zot/auth/login" => Ok(Self::Login),
            "/zot/auth/logout" => Ok(Self::Logout),
            "/zot/auth/apikey" => Ok(Self::ApiKeys),
            "/zot/auth/sessions" => Ok(Self::Sessions),
            "/zot/auth/token" => Ok(Self::Token),
            "/livez" => Ok(Self::Live),
            "/readyz" => Ok(Self::Ready),
            "/startupz" => Ok(Self::Started),
            path if path.starts_with(CALLBACK) => Self::callback(&path[CALLBACK.len()..]),
            path => Self::of_repository(path.strip_prefix("/v2/").ok_or(RouteError::Unknown)?),
        }
    }

    fn callback(provider: &str) -> Result<Self, RouteError> {
        if provider.is_empty() || provider.contains('/') {
            return Err(RouteError::Unknown);
        }
        Ok(Self::Callback { provider: provider.to_owned() })
    }

    /// A repository's name may contain slashes and the words of endpoints, so the end of the path
    /// decides.
    fn of_repository(path: &str) -> Result<Self, RouteError> {
        if let Some(name) = path.strip_suffix("/tags/list") {
            return Ok(Self::Tags { repository: named(name)? });
        }
        if let Some(name) =
            path.strip_suffix("/blobs/uploads").or_else(|| path.strip_suffix("/blobs/uploads/"))
        {
            return Ok(Self::Uploads { repository: named(name)? });
        }
        let (head, last) = path.rsplit_once('/').ok_or(RouteError::Unknown)?;
        let (name, kind) = head.rsplit_once('/').ok_or(RouteError::Unknown)?;
        match kind {
            "manifests" => Self::manifest(named(name)?, last),
            "blobs" => Ok(Self::Blob {
                repository: named(name)?,
                digest: last.parse().map_err(RouteError::Digest)?,
            }),
            "uploads" => {
                Self::upload(name.strip_suffix("/blobs").ok_or(RouteError::Unknown)?, last)
            }
            "referrers" => Ok(Self::Referrers {
                repository: named(name)?,
                subject: last.parse().map_err(RouteError::Digest)?,
            }),
            "_zot" if last == "replication" => Ok(Self::Replication { repository: named(name)? }),
            "restored" => Ok(Self::RestoredTag {
                repository: named(name.strip_suffix("/_zot").ok_or(RouteError::Unknown)?)?,
                reference: ManifestReference::Tag(last.parse().map_err(RouteError::Tag)?),
            }),
            "accepted" => Ok(Self::AcceptedImage {
                repository: named(name.strip_suffix("/_zot").ok_or(RouteError::Unknown)?)?,
                digest: last.parse().map_err(RouteError::Digest)?,
            }),
            _ => Err(RouteError::Unknown),
        }
    }

    fn manifest(repository: RepositoryName, reference: &str) -> Result<Self, RouteError> {
        let reference = reference.parse().map_err(|invalid| match invalid {
            InvalidReference::Digest(invalid) => RouteError::Digest(invalid),
            InvalidReference::Tag(invalid) => RouteError::Tag(invalid),
        })?;
        Ok(Self::Manifest { repository, reference })
    }

    fn upload(name: &str, id: &str) -> Result<Self, RouteError> {
        Ok(Self::Upload {
            repository: named(name)?,
            upload: id.parse().map_err(|_| RouteError::Upload)?,
        })
    }

    /// The methods of the endpoint, as an `Allow` header lists them (RFC 9110 section 10.2.1).
    pub(crate) fn allow(&self) -> &str {
        match self {
            Self::Base
            | Self::Catalog
            | Self::Discover
            | Self::Tags { .. }
            | Self::Referrers { .. } => "GET, HEAD, OPTIONS",
            Self::Manifest { .. } => "GET, HEAD, PUT, DELETE, OPTIONS",
            Self::Blob { .. } => "GET, HEAD, DELETE",
            Self::Uploads { .. } | Self::Replication { .. } => "POST",
            Self::Upload { .. } => "GET, HEAD, PATCH, PUT, DELETE",
            Self::AcceptedImage { .. } | Self::RestoredTag { .. } => "PUT",
            Self::Home => "GET",
            Self::Api(api) => api.allow(),
            // They change something, so HEAD must not do it.
            Self::Login | Self::Callback { .. } => "GET",
            Self::Logout => "POST, OPTIONS",
            Self::ApiKeys | Self::TrustedKeys(_) => "GET, HEAD, POST, DELETE, OPTIONS",
            Self::Sessions => "GET, HEAD, DELETE, OPTIONS",
            Self::Token => "GET, HEAD, POST, OPTIONS",
            Self::Extension(ExtensionEndpoint::Search) => "GET, HEAD, POST, OPTIONS",
            Self::Extension(ExtensionEndpoint::Management) => "GET, HEAD, OPTIONS",
            Self::Extension(ExtensionEndpoint::Preferences) => "PUT, OPTIONS",
            Self::Page(_) | Self::Metrics | Self::Live | Self::Ready | Self::Started => "GET, HEAD",
        }
    }

    /// The name of the endpoint in metrics.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Home | Self::Page(_) => "home",
            Self::Base => "base",
            Self::Catalog => "catalog",
            Self::Discover => "discover",
            Self::Tags { .. } => "tags",
            Self::Manifest { .. } | Self::AcceptedImage { .. } | Self::RestoredTag { .. } => {
                "manifests"
            }
            Self::Blob { .. } => "blobs",
            Self::Uploads { .. } | Self::Upload { .. } => "uploads",
            Self::Referrers { .. } => "referrers",
            Self::Replication { .. } => "replication",
            Self::Login | Self::Callback { .. } | Self::Logout | Self::Sessions => "login",
            Self::ApiKeys => "apikeys",
            Self::Api(_) => "projects",
            Self::TrustedKeys(_) => "trustedkeys",
            Self::Token => "token",
            Self::Extension(_) => "search",
            Self::Metrics => "metrics",
            Self::Live | Self::Ready | Self::Started => "health",
        }
    }

    /// The repository that the endpoint is about, if there is one.
    pub(crate) fn repository(&self) -> Option<&RepositoryName> {
        match self {
            Self::Tags { repository }
            | Self::Manifest { repository, .. }
            | Self::Blob { repository, .. }
            | Self::Uploads { repository }
            | Self::Upload { repository, .. }
            | Self::Replication { repository }
            | Self::AcceptedImage { repository, .. }
            | Self::RestoredTag { repository, .. }
            | Self::Referrers { repository, .. } => Some(repository),
            Self::Home | Self::Page(_) | Self::Base | Self::Catalog | Self::Discover => None,
            Self::Login | Self::Callback { .. } | Self::Logout | Self::Sessions => None,
            Self::ApiKeys | Self::Token | Self::TrustedKeys(_) | Self::Extension(_) => None,
            Self::Api(_) | Self::Metrics | Self::Live | Self::Ready | Self::Started => None,
        }
    }
}

fn named(name: &str) -> Result<RepositoryName, RouteError> {
    name.parse().map_err(RouteError::Name)
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Home => f.write_str("/"),
            Self::Base => f.write_str("/v2/"),
            Self::Catalog => f.write_str("/v2/_catalog"),
            Self::Discover => f.write_str("/v2/_oci/ext/discover"),
            Self::Tags { repository } => write!(f, "/v2/{repository}/tags/list"),
            Self::Manifest { repository, reference } => {
                write!(f, "/v2/{repository}/manifests/{reference}")
            }
            Self::Blob { repository, digest } => write!(f, "/v2/{repository}/blobs/{digest}"),
            Self::Uploads { repository } => write!(f, "/v2/{repository}/blobs/uploads/"),
            Self::Upload { repository, upload } => {
                write!(f, "/v2/{repository}/blobs/uploads/{upload}")
            }
            Self::Referrers { repository, subject } => {
                write!(f, "/v2/{repository}/referrers/{subject}")
            }
            Self::Replication { repository } => write!(f, "/v2/{repository}/_zot/replication"),
            Self::AcceptedImage { repository, digest } => {
                write!(f, "/v2/{repository}/_zot/accepted/{digest}")
            }
            Self::RestoredTag { repository, reference } => {
                write!(f, "/v2/{repository}/_zot/restored/{reference}")
            }
            Self::Login => f.write_str("/zot/auth/login"),
            Self::Callback { provider } => write!(f, "{CALLBACK}{provider}"),
            Self::Logout => f.write_str("/zot/auth/logout"),
            Self::ApiKeys => f.write_str("/zot/auth/apikey"),
            Self::Sessions => f.write_str("/zot/auth/sessions"),
            Self::Token => f.write_str("/zot/auth/token"),
            Self::TrustedKeys(tool) => f.write_str(trusted_keys_path(*tool)),
            Self::Extension(extension) => f.write_str(extension.path()),
            Self::Page(_) => f.write_str("/home"),
            Self::Api(api) => write!(f, "{api}"),
            Self::Metrics => f.write_str("/metrics"),
            Self::Live => f.write_str("/livez"),
            Self::Ready => f.write_str("/readyz"),
            Self::Started => f.write_str("/startupz"),
        }
    }
}

#[cfg(test)]
mod tests;
