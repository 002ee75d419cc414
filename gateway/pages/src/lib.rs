//! The web UI. Each page is complete HTML without JavaScript, and needs one request; a script adds
//! the buttons that change something.
//!
//! All user-supplied text passes through the macro `html!`, which escapes it, or through
//! `markdown`. The functions here know nothing of HTTP.
//!
//! Pages only read: `fields.rs` writes the forms of projects, and `gateway/pages/assets/forms.js`
//! sends them to the HTTP API.

mod account;
mod attachment;
mod commands;
mod compare;
mod explore;
mod fields;
mod format;
mod frame;
mod history;
mod home;
mod icon;
mod image;
mod image_parts;
mod in_use;
mod link;
mod login;
mod markdown;
mod names;
mod operations;
mod projects;
mod repository;
mod storage_overview;
mod tag_policies;
mod treemap;
mod trouble;
mod usage;
mod vulnerabilities;

pub use self::{
    account::{AccountPage, ApiKeyView, SessionView, account},
    attachment::attachment,
    compare::{ComparisonPage, VulnerabilityChanges, compare},
    explore::explore,
    frame::{LOGO_PATH, PageAsset, PageFrame},
    history::TagHistory,
    home::home,
    image::{ImagePage, image},
    in_use::{UseQuery, UseSourceView, UsedImageList, UsedImageView, images_in_use},
    link::{
        comparison as link_of_comparison, image as link_of_image, repository as link_of_repository,
    },
    login::{LoginPage, login},
    operations::{
        ConsumerKind, ConsumerUsage, OperationsPage, TopConsumer, TrustedKeyView, operations,
    },
    projects::{
        AuditFilter, AuditView, MemberList, PolicyView, ProjectCard, ProjectColumn, ProjectList,
        ProjectPage, ProjectQuery, ProjectRow, ProjectTab, RobotCard, WebhookState, audit_log,
        project, project_list, retention_preview, roles,
    },
    repository::{RepositoryPage, repository},
    storage_overview::{StorageOverview, StorageProcess},
    tag_policies::TagPolicies,
    trouble::trouble,
    vulnerabilities::{ImageScanState, VulnerabilityFilter},
};

/// The entries of a long list on one page.
pub const PAGE_ENTRIES: usize = 25;
