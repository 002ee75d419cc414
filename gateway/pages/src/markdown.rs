//! Renders Markdown as HTML. Nothing that an author writes can run or load anything: raw HTML is
//! dropped, and pictures become links.

use maud::{Escaper, Markup, PreEscaped};
use pulldown_cmark::{CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd};
use std::fmt::Write as _;

/// The schemes of links. Others could run a script.
const SCHEMES: [&str; 3] = ["https://", "http://", "mailto:"];

/// The maximum number of characters of a beginning.
const BEGINNING_MAX: usize = 240;

/// Shows a text in Markdown.
pub(crate) fn markdown(text: &str) -> Markup {
    let options =
        Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH | Options::ENABLE_TASKLISTS;
    let mut page = MarkdownPage::default();
    for event in Parser::new_ext(text, options) {
        page.add(event);
    }
    PreEscaped(page.html)
}

/// Returns the first sentences of a text in Markdown, without its form.
pub(crate) fn beginning(text: &str) -> String {
    let mut words = String::new();
    for event in Parser::new(text) {
        match event {
            Event::Text(text) | Event::Code(text) => words.push_str(&text),
            Event::SoftBreak | Event::HardBreak => words.push(' '),
            Event::End(TagEnd::Paragraph | TagEnd::Item) if !words.trim().is_empty() => break,
            // The title repeats the name.
            Event::End(TagEnd::Heading(_)) => words.clear(),
            _ => {}
        }
    }
    // A text of HTML alone is shown as it is written.
    let words = if words.trim().is_empty() { text.trim() } else { words.trim() };
    match words.char_indices().nth(BEGINNING_MAX) {
        Some((end, _)) => format!("{}…", words.get(..end).unwrap_or_default().trim_end()),
        None => words.to_owned(),
    }
}

/// Whether a text in Markdown has more than its [`beginning`] shows.
pub(crate) fn is_longer(text: &str) -> bool {
    beginning(text) != text.trim()
}

/// Whether a link leads to a page, and not to a script.
pub(crate) fn is_link(address: &str) -> bool {
    SCHEMES.iter().any(|scheme| address.starts_with(scheme))
}

#[derive(Default)]
struct MarkdownPage {
    html: String,
    /// The ends of the open elements.
    ends: Vec<&'static str>,
    is_table_head: bool,
}

impl MarkdownPage {
    fn add(&mut self, event: Event<'_>) {
        match event {
            Event::Start(tag) => self.open(&tag),
            Event::End(_) => {
                let end = self.ends.pop().unwrap_or_default();
                self.html.push_str(end);
                self.is_table_head &= end != "</tr></thead>";
            }
            Event::Text(text) => self.escaped(&text),
            Event::Code(text) => {
                self.html.push_str("<code>");
                self.escaped(&text);
                self.html.push_str("</code>");
            }
            Event::SoftBreak => self.html.push('\n'),
            Event::HardBreak => self.html.push_str("<br>"),
            Event::Rule => self.html.push_str("<hr>"),
            Event::TaskListMarker(is_done) => {
                self.html.push_str(if is_done { "☑ " } else { "☐ " })
            }
            Event::Html(_)
            | Event::InlineHtml(_)
            | Event::InlineMath(_)
            | Event::DisplayMath(_)
            | Event::FootnoteReference(_) => {}
        }
    }

    fn open(&mut self, tag: &Tag<'_>) {
        let (start, end) = match tag {
            Tag::Paragraph => ("<p>", "</p>"),
            // The page has a title of its own.
            Tag::Heading { level: HeadingLevel::H1 | HeadingLevel::H2, .. } => ("<h3>", "</h3>"),
            Tag::Heading { .. } => ("<h4>", "</h4>"),
            Tag::BlockQuote(_) => ("<blockquote>", "</blockquote>"),
            Tag::CodeBlock(CodeBlockKind::Fenced(_) | CodeBlockKind::Indented) => {
                ("<pre><code>", "</code></pre>")
            }
            Tag::List(Some(_)) => ("<ol>", "</ol>"),
            Tag::List(None) => ("<ul>", "</ul>"),
            Tag::Item => ("<li>", "</li>"),
            Tag::Emphasis => ("<em>", "</em>"),
            Tag::Strong => ("<strong>", "</strong>"),
            Tag::Strikethrough => ("<s>", "</s>"),
            Tag::Table(_) => ("<div class=\"wide\"><table>", "</table></div>"),
            Tag::TableHead => ("<thead><tr>", "</tr></thead>"),
            Tag::TableRow => ("<tr>", "</tr>"),
            Tag::TableCell if self.is_table_head => ("<th>", "</th>"),
            Tag::TableCell => ("<td>", "</td>"),
            Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. } if is_link(dest_url) => {
                self.html.push_str("<a rel=\"noreferrer nofollow\" href=\"");
                self.escaped(dest_url);
                ("\">", "</a>")
            }
            _ => ("", ""),
        };
        self.is_table_head |= matches!(tag, Tag::TableHead);
        self.html.push_str(start);
        self.ends.push(end);
    }

    fn escaped(&mut self, text: &str) {
        // Writing to memory does not fail.
        let _ = Escaper::new(&mut self.html).write_str(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_have_a_form() {
        let shown = markdown(
            "# App\n\nUse **it** with `a<b`:\n\n- one\n- [two](https://a.example/?a=1&b)\n\n| a |\n|---|\n| b |\n",
        );
        for part in [
            "<h3>App</h3>",
            "<strong>it</strong>",
            "<code>a&lt;b</code>",
            "<li>one</li>",
            "href=\"https://a.example/?a=1&amp;b\">two</a>",
            "<th>a</th>",
            "<td>b</td>",
        ] {
            assert!(shown.0.contains(part), "{part} in {}", shown.0);
        }
    }

    #[test]
    fn a_text_begins_with_its_first_sentences() {
        for (text, first, has_more) in [
            ("Takes orders", "Takes orders", false),
            ("# App\n\nTakes **orders**,\nand more\n\n- a", "Takes orders, and more", true),
            ("- one\n- two", "one", true),
            ("See [docs](https://a.example)", "See docs", true),
            ("<b>x</b>", "x", true),
            ("<script>x</script>", "<script>x</script>", false),
            ("", "", false),
        ] {
            assert_eq!((beginning(text).as_str(), is_longer(text)), (first, has_more), "{text}");
        }
        assert_eq!(beginning(&"ä".repeat(999)).chars().count(), BEGINNING_MAX + 1);
    }

    #[test]
    fn nothing_runs_or_loads() {
        for hostile in [
            "<script>alert(1)</script>",
            "a <img src=x onerror=alert(1)> b",
            "[x](javascript:alert(1))",
            "![x](data:text/html,<script>)",
            "[x](https://a.example/\"onclick=alert(1))",
            "```\"><script>\nx\n```",
        ] {
            let shown = markdown(hostile).0;
            let is_safe = !shown.contains("<script") && !shown.contains("<img");
            assert!(is_safe && !shown.contains("javascript:"), "{hostile}: {shown}");
            assert!(!shown.contains("\"onclick"), "{hostile}: {shown}");
        }
    }
}
