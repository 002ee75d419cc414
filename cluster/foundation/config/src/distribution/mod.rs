//! Translates Distribution's `config.yml` and its `REGISTRY_*` variables into a configuration of
//! this registry.
//!
//! The translation removes each setting that it knows from Distribution's tree, and sets a key of
//! ours if there is one. Otherwise it warns, or does nothing for tuning that clients cannot observe.
//! It refuses to start only if a protection would be lost, or clients would not get their images.
//! Distribution ignores the rest too, so that only causes warnings. The result is then checked like
//! any other file.

mod auth;
mod duplicates;
mod features;
mod http;
mod storage;
mod translator;
mod validation;
mod variables;

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

pub use variables::DistributionVariables;

use crate::key_path::{KeyPath, fold};
use crate::report::ConfigReport;
use crate::setting::Setting as _;
use crate::setting::secret::MASK;
use crate::{Config, ConfigError, LoadedConfig, source};
use translator::SettingsTranslator;

/// The default directory of Distribution's storage, and the volume of its image.
const VOLUME: &str = "/var/lib/registry";

/// A configuration of Distribution in the terms of this registry.
#[derive(Clone, Debug, PartialEq)]
pub struct TranslatedConfig {
    /// The configuration with its warnings.
    pub loaded: LoadedConfig,
    /// The equivalent configuration file, with its secrets masked.
    pub printable: Value,
}

/// Reads a file and translates it, with the variables of this process. Returns nothing if it is a
/// file of zot.
///
/// # Errors
/// The file cannot be read or parsed, or has settings that cannot be translated.
pub fn translate_file(path: &Path) -> Result<Option<TranslatedConfig>, ConfigError> {
    translate_text(path, &source::read(path)?, &DistributionVariables::of_process())
}

/// Does the same for the text of a file.
///
/// # Errors
/// As [`translate_file`].
pub fn translate_text(
    path: &Path,
    text: &str,
    variables: &DistributionVariables,
) -> Result<Option<TranslatedConfig>, ConfigError> {
    let (tree, duplicates) = parse(path, text)?;
    translate(path, &tree, &duplicates, variables)
}

/// The file that `registry serve` reads if its command line names none.
#[must_use]
pub fn configuration_path() -> Option<PathBuf> {
    std::env::var_os(variables::CONFIGURATION_PATH)
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
}

/// Parses a file of either kind. Only one of Distribution may have duplicate keys, which are
/// returned with the tree.
pub(crate) fn parse(path: &Path, text: &str) -> Result<(Value, Vec<KeyPath>), ConfigError> {
    match source::parse(path, text) {
        Ok(tree) => Ok((tree, Vec::new())),
        Err(error) => duplicates::parse(text).filter(|(tree, _)| has_version(tree)).ok_or(error),
    }
}

/// Translates the tree of a file, if Distribution's settings apply to it.
pub(crate) fn translate(
    path: &Path,
    tree: &Value,
    duplicates: &[KeyPath],
    variables: &DistributionVariables,
) -> Result<Option<TranslatedConfig>, ConfigError> {
    let Some(mut settings) = settings_of(tree, variables) else { return Ok(None) };
    let report = ConfigReport::default();
    for key in duplicates {
        let message = "is in the file more than once, and later values override earlier ones: write it only once";
        report.warning(key, message);
    }
    variables.apply(&mut settings, &report);
    let mut translator = SettingsTranslator::new(settings, variables, &report);
    let own = translator.take("zot");
    translator.ignore(&["version"]);
    let deletes = storage::translate(&mut translator);
    http::translate(&mut translator);
    auth::translate(&mut translator);
    features::translate(&mut translator, deletes);
    validation::translate(&mut translator);
    if let Some(own) = own {
        storage::keeping_retention(&mut translator, |translator| translator.overlay(own));
    }
    storage::place_local_data(&mut translator);
    let (config, file) = translator.finish();
    let (problems, warnings) = report.into_parts();
    if !problems.is_empty() {
        return Err(ConfigError::Invalid { path: path.to_owned(), problems });
    }
    let printable = masked(file, &Config::show(&config));
    Ok(Some(TranslatedConfig { loaded: LoadedConfig { config, warnings }, printable }))
}

/// Distribution's settings before the variables apply. The default file of our own image was not
/// written by the user, so variables beside it mean what they mean in Distribution's image.
fn settings_of(tree: &Value, variables: &DistributionVariables) -> Option<Value> {
    if has_version(tree) {
        return Some(tree.clone());
    }
    let of_image = || json!({"storage": {"rootDirectory": VOLUME}, "http": {"address": "0.0.0.0", "port": "5000"}});
    (variables.has_settings() && *tree == of_image()).then(|| {
        let headers = json!({"X-Content-Type-Options": ["nosniff"]});
        json!({"storage": {"filesystem": {"rootdirectory": VOLUME}}, "http": {"headers": headers}})
    })
}

/// Whether a file has the `version` that Distribution requires.
fn has_version(tree: &Value) -> bool {
    tree["version"] == 0.1 || tree["version"] == "0.1"
}

/// Masks the values of a file that are masked in `shown`, the configuration that it results in.
fn masked(file: Value, shown: &Value) -> Value {
    match file {
        Value::Object(entries) => {
            let shown_at = |key: &str| {
                let found = shown.as_object()?.iter().find(|(name, _)| fold(name) == fold(key));
                found.map(|(_, value)| value)
            };
            let mask = |(key, value): (String, Value)| {
                let value = masked(value, shown_at(&key).unwrap_or(&Value::Null));
                (key, value)
            };
            Value::Object(entries.into_iter().map(mask).collect())
        }
        Value::Array(elements) => {
            let elements = elements.into_iter().enumerate();
            elements.map(|(index, element)| masked(element, &shown[index])).collect()
        }
        // A single value may stand for a list of one.
        _ if *shown == MASK || shown[0] == MASK => MASK.into(),
        value => value,
    }
}
