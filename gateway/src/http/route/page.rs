//! The URLs of the web UI, which are the same as in zot's.

use percent_encoding::percent_decode_str;
use zot_pages::{LOGO_PATH, PageAsset};

/// A page, or a file that pages load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PageRoute {
    /// `/` and `/home`.
    Home,
    /// `/explore`.
    Explore,
    /// `/image/NAME`.
    Repository(String),
    /// `/image/NAME/tag/TAG`.
    Image(String, String),
    /// `/in-use`.
    InUse,
    /// `/login`.
    Login,
    /// `/user`.
    Account,
    /// `/operations`.
    Operations,
    /// `/projects`.
    Projects,
    /// `/projects/NAME` and `/projects/NAME/TAB`. Slashes in the name are escaped.
    Project(String, ProjectSection),
    /// `/roles`.
    Roles,
    /// `/audit`.
    AuditLog,
    /// A file with an address of its own.
    Asset(PageAsset),
    /// The logo in the header of the web UI.
    Logo,
    /// A file of zot's own interface.
    File(String),
}

/// A part of a project's pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProjectSection {
    Repositories,
    Members,
    Robots,
    Policies,
    Webhooks,
    AuditLog,
    /// The retention preview, which a script adds to the policies.
    RetentionPreview,
}

impl PageRoute {
    /// The page at a path.
    pub(crate) fn at(path: &str) -> Option<Self> {
        match path.strip_suffix('/').unwrap_or(path) {
            "" | "/home" => Some(Self::Home),
            "/explore" => Some(Self::Explore),
            "/in-use" => Some(Self::InUse),
            "/login" => Some(Self::Login),
            "/user" | "/user/apikey" => Some(Self::Account),
            "/operations" => Some(Self::Operations),
            "/projects" => Some(Self::Projects),
            "/roles" => Some(Self::Roles),
            "/audit" => Some(Self::AuditLog),
            path if path.starts_with("/projects/") => {
                Self::of_project(path.strip_prefix("/projects/")?)
            }
            LOGO_PATH => Some(Self::Logo),
            path if path.starts_with("/assets/") => {
                PageAsset::ALL.into_iter().find(|asset| asset.path() == path).map(Self::Asset)
            }
            path => Self::of_image(path.strip_prefix("/image/")?),
        }
    }

    fn of_project(path: &str) -> Option<Self> {
        let (name, section) = path.split_once('/').unwrap_or((path, ""));
        let section = match section {
            "" => ProjectSection::Repositories,
            "members" => ProjectSection::Members,
            "robots" => ProjectSection::Robots,
            "policies" => ProjectSection::Policies,
            "webhooks" => ProjectSection::Webhooks,
            "audit" => ProjectSection::AuditLog,
            "retention" => ProjectSection::RetentionPreview,
            _ => return None,
        };
        Some(Self::Project(percent_decode_str(name).decode_utf8().ok()?.into_owned(), section))
    }

    /// Links escape the slashes in names, but people who type an address do not.
    fn of_image(path: &str) -> Option<Self> {
        let decoded = |text: &str| Some(percent_decode_str(text).decode_utf8().ok()?.into_owned());
        let mut parts = path.rsplitn(3, '/');
        if let (Some(tag), Some("tag"), Some(name)) = (parts.next(), parts.next(), parts.next()) {
            return Some(Self::Image(decoded(name)?, decoded(tag)?));
        }
        Some(Self::Repository(decoded(path)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_have_the_addresses_of_zot() {
        let image = |name: &str, tag: &str| PageRoute::Image(name.to_owned(), tag.to_owned());
        for (path, expected) in [
            ("/", Some(PageRoute::Home)),
            ("/home", Some(PageRoute::Home)),
            ("/explore", Some(PageRoute::Explore)),
            ("/user/apikey", Some(PageRoute::Account)),
            ("/operations", Some(PageRoute::Operations)),
            ("/image/team%2Fapp", Some(PageRoute::Repository("team/app".to_owned()))),
            ("/image/team/app", Some(PageRoute::Repository("team/app".to_owned()))),
            ("/image/team%2Fapp/tag/v1", Some(image("team/app", "v1"))),
            ("/image/team/app/tag/v1", Some(image("team/app", "v1"))),
            ("/image/a%2Ftag%2Fb", Some(PageRoute::Repository("a/tag/b".to_owned()))),
            (
                "/projects/a%2Fb/robots",
                Some(PageRoute::Project("a/b".to_owned(), ProjectSection::Robots)),
            ),
            ("/projects/a/b", None),
            ("/image/%ff", None),
            ("/assets/0/style.css", None),
            ("/v2/", None),
        ] {
            assert_eq!(PageRoute::at(path), expected, "{path}");
        }
        assert_eq!(
            PageRoute::at(&PageAsset::Style.path()),
            Some(PageRoute::Asset(PageAsset::Style))
        );
    }
}
