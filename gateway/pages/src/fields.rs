//! Form fields for the keys of a JSON object. `assets/forms.js` turns them into that object again,
//! and sends it to the HTTP API. A form must have a field for each key of an object in a list,
//! because the API replaces lists whole.

use maud::{Markup, html};
use serde_json::Value;

use crate::icon;

const DAY_SECONDS: f64 = 86_400.0;

/// The present values of a form, or of an entry in one of its lists.
#[derive(Clone, Copy)]
pub(crate) struct FormFields<'v>(pub(crate) &'v Value);

/// A value to choose, its label, and an explanation that may be empty.
pub(crate) type FieldChoice<'c> = (&'c str, &'c str, &'c str);

impl<'v> FormFields<'v> {
    fn string(self, key: &str) -> &'v str {
        self.0[key].as_str().unwrap_or_default()
    }

    pub(crate) fn strings(self, key: &str) -> Vec<&'v str> {
        self.0[key].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
    }

    /// A line of text. An empty one stands for the key's default.
    pub(crate) fn text(self, key: &str, label: &str, hint: &str) -> Markup {
        field(
            label,
            hint,
            &html! { input name=(key) value=(self.string(key)) autocomplete="off" autocapitalize="none"; },
        )
    }

    /// A line of text that must not be empty.
    pub(crate) fn required(self, key: &str, label: &str, hint: &str) -> Markup {
        field(
            label,
            hint,
            &html! { input name=(key) value=(self.string(key)) autocomplete="off" autocapitalize="none" required; },
        )
    }

    /// A list of patterns, with spaces between them.
    pub(crate) fn patterns(self, key: &str, label: &str, hint: &str) -> Markup {
        self.words(key, label, hint, "all")
    }

    /// The same, if an empty list matches nothing.
    pub(crate) fn exceptions(self, key: &str, label: &str, hint: &str) -> Markup {
        self.words(key, label, hint, "none")
    }

    fn words(self, key: &str, label: &str, hint: &str, if_empty: &str) -> Markup {
        field(
            label,
            hint,
            &html! {
                input name=(key) data-type="words" value=(self.strings(key).join(" ")) placeholder=(if_empty) autocomplete="off" autocapitalize="none" spellcheck="false";
            },
        )
    }

    /// The patterns of a project's repositories.
    pub(crate) fn repositories(self) -> Markup {
        self.patterns(
            "repositories",
            "Repositories",
            "Patterns without the project's name, with spaces between them, such as app web/**",
        )
    }

    /// A number, of which zero means none.
    pub(crate) fn count(self, key: &str, label: &str) -> Markup {
        let count = self.0[key].as_u64().filter(|count| *count > 0);
        field(label, "", &html! { input name=(key) type="number" min="0" value=[count]; })
    }

    /// A duration, in days with up to four decimals.
    pub(crate) fn days(self, key: &str, label: &str) -> Markup {
        let duration = zot_config::duration(self.string(key)).ok();
        let days = duration.map(|it| (it.as_secs_f64() / DAY_SECONDS * 1e4).round() / 1e4);
        field(
            label,
            "",
            &html! { input name=(key) type="number" data-type="days" min="0" step="any" value=[days]; },
        )
    }

    /// A day. A time within it is kept unless the user picks another day.
    pub(crate) fn date(self, key: &str, label: &str, hint: &str) -> Markup {
        let time = self.string(key);
        field(
            label,
            hint,
            &html! { input name=(key) type="date" value=[time.get(..10)] data-exact=(time); },
        )
    }

    /// Names with their values, one `name=value` a line.
    pub(crate) fn pairs(self, key: &str, label: &str, hint: &str) -> Markup {
        let pairs = self.0[key].as_object().into_iter().flatten();
        let lines: Vec<String> = pairs
            .map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default()))
            .collect();
        field(
            label,
            hint,
            &html! { textarea name=(key) data-type="pairs" rows="2" { (lines.join("\n")) } },
        )
    }

    /// A switch.
    pub(crate) fn flag(self, key: &str, label: &str, hint: &str) -> Markup {
        choice(
            label,
            hint,
            &html! { input type="checkbox" name=(key) checked[self.0[key] == true]; },
        )
    }

    /// One of some values, from a menu. The present value is always among them.
    pub(crate) fn select(self, key: &str, label: &str, choices: &[(&str, &str)]) -> Markup {
        let present = self.string(key);
        field(
            label,
            "",
            &html! {
                select name=(key) {
                    @for (value, text) in choices { option value=(value) selected[*value == present] { (text) } }
                    @if !present.is_empty() && choices.iter().all(|(value, _)| *value != present) { option selected { (present) } }
                }
            },
        )
    }

    /// One of some values, which are all in view.
    pub(crate) fn radios(self, key: &str, label: &str, choices: &[FieldChoice<'_>]) -> Markup {
        let input = |value: &str| html! { input type="radio" name=(key) value=(value) checked[value == self.string(key)]; };
        group(
            label,
            &html! { @for (value, text, hint) in choices { (choice(text, hint, &input(value))) } },
        )
    }

    /// Any number of some values.
    pub(crate) fn set(self, key: &str, label: &str, choices: &[FieldChoice<'_>]) -> Markup {
        let chosen = self.strings(key);
        let input = |value: &str| html! { input type="checkbox" name=(key) data-type="set" value=(value) checked[chosen.contains(&value)]; };
        group(
            label,
            &html! { @for (value, text, hint) in choices { (choice(text, hint, &input(value))) } },
        )
    }

    /// A list of objects, with buttons that add one like `new`, and that remove one.
    pub(crate) fn list(
        self,
        key: &str,
        noun: &str,
        new: &Value,
        fields: &dyn Fn(FormFields<'_>) -> Markup,
    ) -> Markup {
        self.ordered_list(key, noun, None, new, fields)
    }

    /// The same. With `first_match`, the first entry applies whose patterns in this key match.
    pub(crate) fn ordered_list(
        self,
        key: &str,
        noun: &str,
        first_match: Option<&str>,
        new: &Value,
        fields: &dyn Fn(FormFields<'_>) -> Markup,
    ) -> Markup {
        let entry = |value: &Value| {
            html! {
                div.rule data-item data-stored=(value.to_string()) role="group" aria-label=(noun) {
                    (fields(FormFields(value)))
                    div.buttons.edits {
                        button.link.danger type="button" data-remove { "Remove " (noun) }
                        button.link type="button" data-raise { "Move up" }
                    }
                }
            }
        };
        html! {
            div data-list=(key) data-noun=(noun) data-first-match=[first_match] {
                @for value in self.0[key].as_array().into_iter().flatten() { (entry(value)) }
                template { (entry(new)) }
                div.buttons.edits { button type="button" data-add=(key) { (icon::ADD) "Add " (noun) } }
            }
        }
    }

    /// An object that may be absent, with a switch for that.
    pub(crate) fn optional(
        self,
        key: &str,
        label: &str,
        fields: &dyn Fn(FormFields<'_>) -> Markup,
    ) -> Markup {
        html! {
            div.optional data-object=(key) data-stored=[self.0[key].is_object().then(|| self.0[key].to_string())] {
                (choice(label, "", &html! { input type="checkbox" checked[self.0[key].is_object()]; }))
                div { (fields(FormFields(&self.0[key]))) }
            }
        }
    }
}

/// An input with its label above it.
pub(crate) fn field(label: &str, hint: &str, input: &Markup) -> Markup {
    html! { label.field { span { (label) } (input) @if !hint.is_empty() { small { (hint) } } } }
}

/// A checkbox or a radio button with its label beside it.
pub(crate) fn choice(label: &str, hint: &str, input: &Markup) -> Markup {
    html! { label.choice { (input) span { (label) @if !hint.is_empty() { small { (hint) } } } } }
}

/// A switch that sends a word in place of a list, and hides the list.
pub(crate) fn instead(word: &str, is_on: bool, label: &str, hint: &str, list: &Markup) -> Markup {
    html! {
        div.instead {
            (choice(label, hint, &html! { input type="checkbox" data-instead=(word) checked[is_on]; }))
            div { (list) }
        }
    }
}

fn group(label: &str, choices: &Markup) -> Markup {
    html! { fieldset { legend { (label) } div.choices { (choices) } } }
}

/// A form that sends its fields to the HTTP API.
#[derive(Default)]
pub(crate) struct ApiForm<'f> {
    /// Unique on its page.
    pub(crate) id: &'f str,
    pub(crate) method: &'f str,
    /// The path below the API's root, with the query.
    pub(crate) path: &'f str,
    /// The revision of the record that the form shows. The API refuses to replace another one.
    pub(crate) revision: Option<u64>,
    /// The question to ask first, if any.
    pub(crate) confirm: Option<&'f str>,
    /// Whether the page shows a retention preview, and asks before it sends the form.
    pub(crate) previews: bool,
    /// The message after a success.
    pub(crate) done: &'f str,
    /// The page to open then, with `{name}` for the field of this name. Otherwise this page is
    /// refreshed.
    pub(crate) next: Option<&'f str>,
}

impl ApiForm<'_> {
    /// The form with its fields, the place for errors, and its buttons.
    pub(crate) fn with(&self, fields: &Markup, buttons: &Markup) -> Markup {
        self.element(
            false,
            &html! { (fields) p.error role="alert" hidden {} div.buttons { (buttons) } },
        )
    }

    /// The form as a few controls among others.
    pub(crate) fn inline(&self, controls: &Markup) -> Markup {
        self.element(true, &html! { (controls) p.error role="alert" hidden {} })
    }

    fn element(&self, is_inline: bool, content: &Markup) -> Markup {
        html! {
            // Without the script, `dialog` sends nothing, so that no secret gets into a URL.
            form.inline[is_inline] id=(self.id) method="dialog" data-method=(self.method) data-api={ "/zot/api/v1/" (self.path) }
                data-revision=[self.revision] data-confirm=[self.confirm] data-previews[self.previews] data-done=(self.done) data-next=[self.next] { (content) }
        }
    }
}

/// Fields that the reader cannot change.
pub(crate) fn read_only(fields: &Markup) -> Markup {
    html! { fieldset.fixed disabled { (fields) } }
}

/// A button that reveals the form for something new.
pub(crate) fn adding(label: &str, form: &Markup) -> Markup {
    html! {
        details.adding { summary.button.main { (icon::ADD) (label) } div.panel { (form) } }
        noscript { p { "Changes need JavaScript." } }
    }
}
