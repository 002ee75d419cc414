//! Icons. They are part of the HTML, so they take the colour of their text and need no request.

use maud::{Markup, html};

/// A line drawing on a grid of 24 by 24.
#[derive(Clone, Copy)]
pub(crate) struct PageIcon(&'static str);

pub(crate) const BLOCKED: PageIcon =
    PageIcon("M3 12a9 9 0 1 0 18 0 9 9 0 1 0-18 0M5.7 5.7l12.6 12.6");
pub(crate) const CLOCK: PageIcon = PageIcon("M3 12a9 9 0 1 0 18 0 9 9 0 1 0-18 0M12 7v5l3.5 2");
pub(crate) const HOME: PageIcon = PageIcon("M3 11l9-7.5 9 7.5M5.5 9.5V20h5v-6h3v6h5V9.5");
pub(crate) const LOCK: PageIcon = PageIcon("M5 11h14v9.5H5zM8 11V7.5a4 4 0 0 1 8 0V11");
pub(crate) const OPERATIONS: PageIcon = PageIcon("M2.5 12.5h4.5l2.5-8 5 15 2.5-7h4.5");
pub(crate) const REPOSITORY: PageIcon =
    PageIcon("M12 3l8 4.5v9L12 21l-8-4.5v-9zM4 7.5l8 4.5 8-4.5M12 12v9");
pub(crate) const USER: PageIcon =
    PageIcon("M8 8a4 4 0 1 0 8 0 4 4 0 1 0-8 0M4.5 20.5c0-7 15-7 15 0");

impl maud::Render for PageIcon {
    fn render(&self) -> Markup {
        html! { svg.icon viewBox="0 0 24 24" aria-hidden="true" { path d=(self.0) {} } }
    }
}
