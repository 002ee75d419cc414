//! The parts that all pages share, and the files that they load.

use std::ops::Range;

use maud::{DOCTYPE, Markup, html};

use crate::{PAGE_ENTRIES, format, icon, link};

/// The surroundings of a page.
#[derive(Debug, Clone, Default)]
pub struct PageFrame {
    /// The address of the registry, as clients need it.
    pub address: String,
    /// The user, if one is logged in.
    pub user: Option<String>,
    /// Whether there is an authentication method.
    pub can_log_in: bool,
    /// Whether the user is an administrator.
    pub is_admin: bool,
    /// Whether the registry has projects.
    pub has_projects: bool,
    /// The project of the page's repository, if the user can see it.
    pub project: Option<String>,
    /// Whether the user may read the audit log of all projects.
    pub is_auditor: bool,
    /// Whether the registry scans images for vulnerabilities.
    pub are_scanned: bool,
    /// The text of the last search.
    pub search: String,
    /// The path and query of the page, to which a login returns.
    pub here: String,
    /// The name in the head, if there is one.
    pub brand: String,
    /// Whether there is a picture beside it.
    pub has_logo: bool,
    /// The current time, in milliseconds since the Unix epoch.
    pub now_unix_ms: i64,
}

/// The address of the picture beside the name.
pub const LOGO_PATH: &str = "/assets/logo";

/// A file that pages load. Its address changes with its content, so browsers can keep it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageAsset {
    /// The stylesheet.
    Style,
    /// The buttons that change something.
    Script,
    /// The forms of projects, which need [`Self::Script`].
    Forms,
    /// The icon of the tab.
    Icon,
}

impl PageAsset {
    /// All files.
    pub const ALL: [Self; 4] = [Self::Style, Self::Script, Self::Forms, Self::Icon];

    /// The content.
    pub fn content(self) -> &'static str {
        match self {
            Self::Style => include_str!("../assets/style.css"),
            Self::Script => include_str!("../assets/script.js"),
            Self::Forms => include_str!("../assets/forms.js"),
            Self::Icon => include_str!("../assets/icon.svg"),
        }
    }

    /// The media type.
    pub fn media_type(self) -> &'static str {
        match self {
            Self::Style => "text/css; charset=utf-8",
            Self::Script | Self::Forms => "text/javascript; charset=utf-8",
            Self::Icon => "image/svg+xml",
        }
    }

    /// The address.
    pub fn path(self) -> String {
        let name = match self {
            Self::Style => "style.css",
            Self::Script => "script.js",
            Self::Forms => "forms.js",
            Self::Icon => "icon.svg",
        };
        format!("/assets/{}/{name}", self.version())
    }

    /// A number that changes with the content (FNV-1a).
    fn version(self) -> String {
        let hash = self.content().bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
        format!("{hash:016x}")
    }
}

impl PageFrame {
    /// A page with a title.
    pub(crate) fn page(&self, title: &str, content: &Markup) -> String {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (title) " · " (self.address) }
                    link rel="icon" href=(PageAsset::Icon.path());
                    link rel="stylesheet" href=(PageAsset::Style.path());
                    script src=(PageAsset::Script.path()) defer {}
                    @if self.has_projects { script src=(PageAsset::Forms.path()) defer {} }
                }
                body {
                    a.skip href="#content" { "Skip to content" }
                    header {
                        a.logo href="/home" {
                            img src=(if self.has_logo { LOGO_PATH.to_owned() } else { PageAsset::Icon.path() }) alt="";
                            span { @if self.brand.is_empty() { "Registry" } @else { (self.brand) } }
                        }
                        form role="search" action="/explore" {
                            input type="search" name="search" value=(self.search) placeholder="Image, tag, label or CVE"
                                aria-label="Search" autocomplete="off" list="suggestions" data-suggest;
                            datalist id="suggestions" {}
                            // A search that is typed here opens its only hit.
                            input type="hidden" name="open" value="on";
                            button { "Search" }
                        }
                        div.visitor { (self.visitor()) }
                    }
                    (self.sections())
                    main id="content" { (content) }
                    div.toast role="status" {}
                    footer { (self.address) }
                }
            }
        };
        page.into_string()
    }

    /// Whether the reader learns what is in use, which is not for the public.
    pub(crate) fn sees_use(&self) -> bool {
        self.user.is_some() || !self.can_log_in
    }

    fn sections(&self) -> Markup {
        let sections = [
            ("/home", "Home", icon::HOME, true),
            ("/explore", "Explore", icon::REPOSITORY, true),
            ("/in-use", "In use", icon::GLOBE, self.sees_use()),
            ("/projects", "Projects", icon::PROJECT, self.has_projects),
            ("/roles", "Roles", icon::KEY, self.has_projects && self.is_admin),
            ("/audit", "Audit log", icon::AUDIT, self.has_projects && self.is_auditor),
            ("/operations", "Operations", icon::OPERATIONS, self.is_admin),
        ];
        let here = match self.here.as_str() {
            "/" => "/home",
            here if here.starts_with("/image/") => "/explore",
            here => here,
        };
        html! {
            nav.sections aria-label="Main" {
                @for (path, text, icon, is_shown) in sections {
                    @if is_shown { a href=(path) aria-current=[here.starts_with(path).then_some("true")] { (icon) (text) } }
                }
            }
        }
    }

    fn visitor(&self) -> Markup {
        html! {
            @match &self.user {
                Some(user) => {
                    a href="/user/apikey" { (icon::USER) span { (user) } }
                    button.link data-logout hidden { "Log out" }
                }
                None if self.can_log_in => a href={ "/login?back=" (link::encoded(&self.here)) } { "Log in" },
                None => {}
            }
        }
    }
}

/// The links to the parts of a search result before and after the shown one.
pub(crate) fn pager(
    path: &str,
    wanted: &zot_search::BrowseQuery,
    shown: usize,
    total: usize,
    nouns: (&str, &str),
) -> Markup {
    let link = |offset| link::part(path, wanted, offset);
    pager_with(&link, wanted.offset..wanted.offset + shown, total, nouns)
}

/// The same for any list. `link` returns the address of the part that begins at an offset.
pub(crate) fn pager_with(
    link: &dyn Fn(usize) -> String,
    shown: Range<usize>,
    total: usize,
    (one, several): (&str, &str),
) -> Markup {
    let count = |number: usize| format::number(number as u64);
    html! {
        nav.pager aria-label="Pagination" {
            @if shown.start > 0 {
                a rel="prev" href=(link(shown.start.saturating_sub(PAGE_ENTRIES))) { "← Previous" }
            }
            @if !shown.is_empty() {
                span { (count(shown.start + 1)) "–" (count(shown.end)) " of " (format::count(total as u64, one, several)) }
            }
            @if shown.end < total {
                a rel="next" href=(link(shown.end)) { "Next →" }
            }
        }
    }
}
