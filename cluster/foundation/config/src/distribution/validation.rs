//! Distribution's sections `validation` and `policy`, which restrict the manifests that clients
//! push. What cannot be enforced stops the start.

use super::translator::SettingsTranslator;

/// Translates the sections.
pub(super) fn translate(settings: &mut SettingsTranslator<'_>) {
    let message = "cannot be enforced: remove it; all repositories accept all kinds of artifacts";
    settings.refuse_if_set("policy", message);
    let is_enabled = settings.flag("validation.enabled");
    if settings.flag("validation.disabled") && !is_enabled {
        return settings.ignore(&["validation"]);
    }
    for list in ["allow", "deny"] {
        let theirs = format!("validation.manifests.urls.{list}");
        let patterns = settings.texts(&theirs);
        if !patterns.is_empty() {
            settings.set(&theirs, &format!("http.layerUrls.{list}"), patterns);
        }
    }
    let path = "validation.manifests.indexes.platforms";
    if settings.text(path).is_some_and(|platforms| !platforms.eq_ignore_ascii_case("none")) {
        let message = "cannot be enforced: set it to `none`; an index may lack some of its images";
        settings.refuse(path, message);
    }
    // It applies only with `platforms: list`.
    settings.ignore(&["validation.manifests.indexes.platformlist"]);
}
