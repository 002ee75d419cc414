//! Distribution's settings and its storage.

use std::path::Path;

use zot_config::distribution::{DistributionVariables, translate_text};

use crate::requests::first_line;

/// Variables without their prefix in the first line, separated by `;`, then a `config.yml`.
pub(crate) fn settings(input: &[u8]) {
    let Some((variables, file)) = first_line(input) else { return };
    let variables = String::from_utf8_lossy(variables);
    let pairs = variables.split(';').filter_map(|pair| pair.split_once('='));
    let variables = pairs.map(|(name, value)| (format!("REGISTRY_{name}"), value.to_owned()));
    let variables = DistributionVariables::new(variables);
    match translate_text(Path::new("config.yml"), &String::from_utf8_lossy(file), &variables) {
        Ok(translated) => assert!(translated.is_none_or(|it| it.printable.is_object())),
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

/// The files of a tree, and the notes of its adoption.
pub(crate) fn tree(input: &[u8]) {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().build() else { return };
    runtime.block_on(zot_adoption::fuzzing::survey_any(input));
}
