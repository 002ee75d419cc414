//! The webhooks of a project.

use serde_json::Value;
use url::Url;

use super::name::check_short_name;
use crate::extensions::{SinkEventType, SinkFormat, WebhookHosts};
use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
use crate::setting::secret::{MASK, Secret};
use crate::setting::section::section;

/// The longest URL, secret and `Authorization` header.
const TEXT_BYTES_MAX: usize = 2048;

section! {
    /// A webhook of a project.
    pub struct ProjectWebhook {
        /// Its name in the project.
        "name" => name: String = String::new();
        /// Whether events are sent.
        "enable" => enable: bool = true;
        /// The URL that receives the events.
        "url" => url: String = String::new();
        /// Payload format of the events.
        "format" => format: SinkFormat = SinkFormat::CloudEvents;
        /// The event types that are sent; all if there is none.
        "types" => types: Vec<SinkEventType> = Vec::new();
        /// Patterns of repository names, without the project's name; all if there is none.
        "repositories" => repositories: Vec<String> = Vec::new();
        /// Key for the HMAC-SHA256 signature in the `X-Signature` header.
        "secret" => secret: Option<Secret> = None;
        /// The value of the `Authorization` header.
        "authorization" => authorization: Option<Secret> = None;
    }
}

impl ProjectWebhook {
    /// The URL, if it is one for HTTP.
    #[must_use]
    pub fn parsed_url(&self) -> Option<Url> {
        Url::parse(&self.url).ok().filter(|url| matches!(url.scheme(), "http" | "https"))
    }

    /// The scheme, host and port of the URL, for logs. Its path and query may be secrets.
    #[must_use]
    pub fn origin(&self) -> String {
        self.parsed_url().map(|url| url.origin().ascii_serialization()).unwrap_or_default()
    }

    /// Whether the webhook gets the events of a type.
    #[must_use]
    pub fn wants(&self, kind: SinkEventType) -> bool {
        self.enable
            && self.format.has(kind)
            && (self.types.is_empty() || self.types.contains(&kind))
    }

    /// Checks that the URL has an allowed host. The addresses of a name are checked at each delivery.
    ///
    /// # Errors
    /// A message for the project's owner.
    pub fn check_host(&self, hosts: &WebhookHosts) -> Result<(), String> {
        if self.parsed_url().is_some_and(|url| hosts.find(&url).is_some()) {
            return Ok(());
        }
        Err(format!(
            "the webhook `{}` may not reach {}: ask an administrator to add the host to `projects.limits.webhookHosts`",
            self.name,
            self.origin()
        ))
    }

    /// Replaces masked secrets by those of the stored webhook of this name.
    ///
    /// # Errors
    /// There is no such secret, or the URL has changed: its new receiver would learn the stored
    /// `Authorization` header.
    pub fn keep_secrets(&mut self, stored: Option<&Self>) -> Result<(), String> {
        let is_same_origin = stored.is_some_and(|stored| stored.origin() == self.origin());
        let secret = stored.and_then(|stored| stored.secret.clone());
        let header = stored.filter(|_| is_same_origin).and_then(|it| it.authorization.clone());
        for (key, given, kept) in [
            ("secret", &mut self.secret, secret),
            ("authorization", &mut self.authorization, header),
        ] {
            if given.as_ref().is_some_and(|given| given.reveal() == MASK) {
                *given = Some(kept.ok_or_else(|| {
                    format!(
                        "the webhook `{}` has no stored `{key}` for this host: enter the value instead of {MASK}",
                        self.name
                    )
                })?);
            }
        }
        Ok(())
    }

    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        check_short_name(&self.name, &path.key("name"), report);
        pattern::check_rule(&self.repositories, &path.key("repositories"), report);
        match self.parsed_url().filter(|_| self.url.len() <= TEXT_BYTES_MAX) {
            None => {
                let message = format!(
                    "must be a URL of at most {TEXT_BYTES_MAX} bytes, such as https://ci.example/hook"
                );
                report.problem(&path.key("url"), message);
            }
            Some(url) if !url.username().is_empty() || url.password().is_some() => {
                report.problem(&path.key("url"), "must have no login: set `authorization`");
            }
            Some(_) => {}
        }
        if let Err(message) = self.format.check_types(&self.types) {
            report.problem(&path.key("types"), message);
        }
        for (key, secret) in [("secret", &self.secret), ("authorization", &self.authorization)] {
            let text = secret.as_ref().map(Secret::reveal).unwrap_or_default();
            if text.len() > TEXT_BYTES_MAX || !text.bytes().all(|it| (b' '..=b'~').contains(&it)) {
                let message =
                    format!("must be at most {TEXT_BYTES_MAX} printable ASCII characters");
                report.problem(&path.key(key), message);
            }
        }
    }

    /// Replaces the masks in the JSON form of this webhook by the secrets.
    pub(super) fn reveal_in(&self, shown: &mut Value) {
        for (key, secret) in [("secret", &self.secret), ("authorization", &self.authorization)] {
            if let (Some(secret), Some(mask)) = (secret, shown.get_mut(key)) {
                *mask = secret.reveal().into();
            }
        }
    }
}

/// Masks the URLs of webhooks in the JSON form of a whole configuration, which goes to the log.
pub(crate) fn mask_webhook_urls(config: &mut Value) {
    let projects = config.pointer_mut("/projects/static").and_then(Value::as_array_mut);
    let lists = projects.into_iter().flatten().filter_map(|project| project.get_mut("webhooks"));
    let webhooks = lists.filter_map(Value::as_array_mut).flatten();
    webhooks.filter_map(|webhook| webhook.get_mut("url")).for_each(|url| *url = MASK.into());
}
