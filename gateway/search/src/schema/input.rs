//! The arguments of queries.

use async_graphql::{Enum, InputObject, Value};

use crate::{
    find::{ImageFilter, InvalidPage, PageWindow, SearchOrder},
    manifest_facts::IndexedPlatform,
};

/// The longest text of a query and of its conditions, in characters.
const TEXT_MAX: usize = 256;

/// The maximum number of vulnerabilities that a client can ask for by a number. All of them are not
/// a number.
const FOUND_MAX: usize = 4096;

/// The order of a list.
#[derive(Enum, Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SortCriteria {
    Relevance,
    UpdateTime,
    AlphabeticAsc,
    AlphabeticDsc,
    Severity,
    Stars,
    Downloads,
}

impl SortCriteria {
    fn impossible(self, what: &'static str) -> InvalidArgument {
        InvalidArgument::Order { what, by: Value::from(self).to_string() }
    }
}

/// A part of a list.
#[derive(InputObject, Debug, Clone, Copy, Default)]
pub(super) struct PageInput {
    limit: Option<i32>,
    offset: Option<i32>,
    sort_by: Option<SortCriteria>,
}

/// Conditions on what is found.
#[derive(InputObject, Debug, Clone, Default)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct Filter {
    os: Option<Vec<Option<String>>>,
    arch: Option<Vec<Option<String>>>,
    has_to_be_signed: Option<bool>,
    is_bookmarked: Option<bool>,
    is_starred: Option<bool>,
}

/// A platform.
#[derive(InputObject, Debug, Clone, Default)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct PlatformInput {
    os: Option<String>,
    arch: Option<String>,
}

impl PlatformInput {
    /// Whether it names nothing.
    pub(super) fn is_empty(&self) -> bool {
        [&self.os, &self.arch].into_iter().flatten().all(String::is_empty)
    }

    /// Whether it is a platform. What it does not name may be anything.
    pub(super) fn is(&self, platform: &IndexedPlatform) -> bool {
        let is = |wanted: &Option<String>, found: &str| {
            wanted
                .as_deref()
                .is_none_or(|wanted| wanted.is_empty() || wanted.eq_ignore_ascii_case(found))
        };
        is(&self.os, &platform.os) && is(&self.arch, &platform.arch)
    }
}

/// An image.
#[derive(InputObject, Debug, Clone, Default)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct ImageInput {
    pub(super) repo: String,
    pub(super) tag: String,
    pub(super) digest: Option<String>,
    pub(super) platform: Option<PlatformInput>,
}

/// The order of a list of vulnerabilities.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FoundOrder {
    /// The worst first.
    Worst,
    Ascending,
    Descending,
}

/// Why arguments are not valid, in zot's words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidArgument {
    #[error(transparent)]
    Page(#[from] InvalidPage),
    #[error("requested page {0} parameter can't be negative request parameter has invalid value")]
    Negative(&'static str),
    #[error(
        "max string size limit exceeded for {what} parameter. max={TEXT_MAX} current={length} request parameter has invalid value"
    )]
    TooLong { what: &'static str, length: usize },
    #[error("sorting {what} by '{by}' is not supported the pagination sort criteria")]
    Order { what: &'static str, by: String },
    #[error("pagination limit has excessive value")]
    Limit,
}

impl PageInput {
    /// The wanted part and its order. `what` is listed, by default in the order `usual`.
    pub(super) fn read(
        page: Option<Self>,
        usual: SearchOrder,
        what: &'static str,
    ) -> Result<(PageWindow, SearchOrder), InvalidArgument> {
        let page = page.unwrap_or_default();
        let order = match page.sort_by {
            None => usual,
            Some(SortCriteria::Relevance) => SearchOrder::Relevance,
            Some(SortCriteria::UpdateTime) => SearchOrder::Updated,
            Some(SortCriteria::AlphabeticAsc) => SearchOrder::Ascending,
            Some(SortCriteria::AlphabeticDsc) => SearchOrder::Descending,
            Some(SortCriteria::Stars) => SearchOrder::Stars,
            Some(SortCriteria::Downloads) => SearchOrder::Pulls,
            Some(by @ SortCriteria::Severity) => return Err(by.impossible(what)),
        };
        Ok((page.part()?, order))
    }

    /// The wanted part of a list of vulnerabilities, and its order.
    pub(super) fn read_found(
        page: Option<Self>,
    ) -> Result<(PageWindow, FoundOrder), InvalidArgument> {
        let page = page.unwrap_or_default();
        let order = match page.sort_by {
            None | Some(SortCriteria::Severity) => FoundOrder::Worst,
            Some(SortCriteria::AlphabeticAsc) => FoundOrder::Ascending,
            Some(SortCriteria::AlphabeticDsc) => FoundOrder::Descending,
            Some(by) => return Err(by.impossible("CVEs")),
        };
        let part = page.part()?;
        if part.limit > FOUND_MAX { Err(InvalidArgument::Limit) } else { Ok((part, order)) }
    }

    fn part(self) -> Result<PageWindow, InvalidPage> {
        PageWindow::new(self.limit.unwrap_or_default(), self.offset.unwrap_or_default())
    }

    /// Refuses negative numbers as the global search does.
    pub(super) fn check(page: Option<Self>) -> Result<(), InvalidArgument> {
        let page = page.unwrap_or_default();
        let is_negative = |number: Option<i32>| number.is_some_and(i32::is_negative);
        match (is_negative(page.limit), is_negative(page.offset)) {
            (true, _) => Err(InvalidArgument::Negative("limit")),
            (_, true) => Err(InvalidArgument::Negative("offset")),
            _ => Ok(()),
        }
    }
}

impl Filter {
    pub(super) fn read(filter: Option<Self>) -> Result<ImageFilter, InvalidArgument> {
        let Self { os, arch, has_to_be_signed, is_bookmarked, is_starred } =
            filter.unwrap_or_default();
        let texts = |texts: Option<Vec<Option<String>>>, what| {
            let Some(texts) = texts else { return Ok(None) };
            let texts = texts
                .into_iter()
                .flatten()
                .map(|text| text.trim().to_lowercase())
                .filter(|text| !text.is_empty());
            texts
                .map(|text| check_length(&text, what).map(|()| text))
                .collect::<Result<Vec<_>, _>>()
                .map(Some)
        };
        let (os, arch) = (texts(os, "os")?, texts(arch, "arch")?);
        Ok(ImageFilter {
            os,
            arch,
            is_trusted: false,
            in_use: None,
            is_signed: has_to_be_signed.unwrap_or_default(),
            is_bookmarked,
            is_starred,
        })
    }
}

/// Refuses long texts.
pub(super) fn check_length(text: &str, what: &'static str) -> Result<(), InvalidArgument> {
    let length = text.chars().count();
    if length > TEXT_MAX { Err(InvalidArgument::TooLong { what, length }) } else { Ok(()) }
}
