//! Facts about charts, models and components, from their configs.

use serde_json::Value;

use crate::artifact_kind::ArtifactKind;

/// The facts in configs: the path of each, and its name for people.
const CHART: [(&str, &str); 8] = [
    ("/version", "Version"),
    ("/appVersion", "App version"),
    ("/kubeVersion", "Kubernetes"),
    ("/type", "Type"),
    ("/home", "Home page"),
    ("/sources", "Sources"),
    ("/keywords", "Keywords"),
    ("/deprecated", "Deprecated"),
];
const DOCKER_MODEL: [(&str, &str); 5] = [
    ("/config/parameters", "Parameters"),
    ("/config/quantization", "Quantization"),
    ("/config/architecture", "Architecture"),
    ("/config/format", "Format"),
    ("/config/size", "Size"),
];
const MODEL: [(&str, &str); 7] = [
    ("/descriptor/name", "Name"),
    ("/descriptor/version", "Version"),
    ("/descriptor/family", "Family"),
    ("/config/paramSize", "Parameters"),
    ("/config/quantization", "Quantization"),
    ("/config/architecture", "Architecture"),
    ("/config/format", "Format"),
];
const WASM: [(&str, &str); 3] =
    [("/os", "System"), ("/component/exports", "Exports"), ("/component/imports", "Imports")];

/// Returns the facts in a config, each with its name.
pub(super) fn read(kind: ArtifactKind, config: &Value) -> Vec<(String, String)> {
    let known: &[(&str, &str)] = match kind {
        ArtifactKind::Chart => &CHART,
        ArtifactKind::DockerModel => &DOCKER_MODEL,
        ArtifactKind::Model => &MODEL,
        ArtifactKind::Wasm => &WASM,
        ArtifactKind::Image | ArtifactKind::Compose | ArtifactKind::Files => &[],
    };
    let fact = |(path, name): &(&str, &str)| {
        let text = shown(config.pointer(path)?);
        (!text.is_empty()).then(|| ((*name).to_owned(), text))
    };
    let mut facts: Vec<(String, String)> = known.iter().filter_map(fact).collect();
    if kind == ArtifactKind::Chart {
        facts.extend(entries(config, "maintainers").map(|maintainer| {
            (
                "Maintainer".to_owned(),
                [text(maintainer, "name"), text(maintainer, "email")].join(" "),
            )
        }));
        facts.extend(entries(config, "dependencies").map(|needed| {
            let parts = ["name", "version", "repository"].map(|key| text(needed, key));
            ("Depends on".to_owned(), parts.join(" ").trim().to_owned())
        }));
    }
    facts
}

fn entries<'v>(config: &'v Value, key: &str) -> impl Iterator<Item = &'v Value> {
    config[key].as_array().into_iter().flatten()
}

fn text<'v>(value: &'v Value, key: &str) -> &'v str {
    value[key].as_str().unwrap_or_default()
}

fn shown(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Array(entries) => {
            entries.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(", ")
        }
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn chart_facts_include_version_and_dependencies() {
        let config = json!({
            "version": "1.2.3", "appVersion": "7", "keywords": ["a", "b"], "home": 7,
            "dependencies": [{ "name": "common", "version": "2.x", "repository": "oci://r.example/charts" }],
        });
        let fact = |name: &str, text: &str| (name.to_owned(), text.to_owned());
        let expected = [
            fact("Version", "1.2.3"),
            fact("App version", "7"),
            fact("Home page", "7"),
            fact("Keywords", "a, b"),
            fact("Depends on", "common 2.x oci://r.example/charts"),
        ];
        assert_eq!(read(ArtifactKind::Chart, &config), expected);
        assert_eq!(read(ArtifactKind::Model, &json!("x")), []);
    }
}
