//! Icons. They are part of the HTML, so they take the colour of their text and need no request.

use maud::{Markup, html};

/// A line drawing on a grid of 24 by 24.
#[derive(Clone, Copy)]
pub(crate) struct PageIcon(&'static str);

pub(crate) const ADD: PageIcon = PageIcon("M12 5v14M5 12h14");
pub(crate) const AUDIT: PageIcon = PageIcon("M5 3.5h14v17H5zM8.5 8h7M8.5 12h7M8.5 16h4");
pub(crate) const GLOBE: PageIcon =
    PageIcon("M3 12a9 9 0 1 0 18 0 9 9 0 1 0-18 0M3 12h18M12 3c5 5 5 13 0 18M12 3c-5 5-5 13 0 18");
pub(crate) const GROUP: PageIcon = PageIcon(
    "M5.5 8.5a3.5 3.5 0 1 0 7 0 3.5 3.5 0 1 0-7 0M2.5 20c0-6.5 13-6.5 13 0M15.5 5.2a3.5 3.5 0 0 1 0 6.6M18 15.3c2 .7 3.5 2.2 3.5 4.7",
);
pub(crate) const KEY: PageIcon =
    PageIcon("M3 16a4.5 4.5 0 1 0 9 0 4.5 4.5 0 1 0-9 0M11 12.7 20 4M16.5 7.5l3 3");
pub(crate) const PROJECT: PageIcon = PageIcon("M3 5h6.5l2 3H21v11.5H3z");
pub(crate) const ROBOT: PageIcon =
    PageIcon("M5 8.5h14v11H5zM12 8.5v-4M10.5 4.5h3M9.5 13v1.5M14.5 13v1.5M2 13v2.5M22 13v2.5");
pub(crate) const SHIELD: PageIcon =
    PageIcon("M12 3l7.5 3v6c0 4.5-3.5 7.5-7.5 9-4-1.5-7.5-4.5-7.5-9V6zM9 12l2.2 2.2L15.2 10");
pub(crate) const WEBHOOK: PageIcon = PageIcon("M13.5 3 5 13.5h6.5l-1 7.5L19 10.5h-6.5z");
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
