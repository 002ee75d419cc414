//! The webhooks of a project.

use serde_json::Value;

use super::name::check_short_name;
use crate::extensions::SinkFormat;
use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
use crate::setting::secret::Secret;
use crate::setting::section::section;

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
        "types" => types: Vec<String> = Vec::new();
        /// Patterns of repository names, without the project's name; all if there is none.
        "repositories" => repositories: Vec<String> = Vec::new();
        /// The key with which each request is signed.
        "secret" => secret: Option<Secret> = None;
        /// The value of the `Authorization` header.
        "authorization" => authorization: Option<Secret> = None;
    }
}

impl ProjectWebhook {
    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        check_short_name(&self.name, &path.key("name"), report);
        pattern::check_list(&self.repositories, &path.key("repositories"), report);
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
