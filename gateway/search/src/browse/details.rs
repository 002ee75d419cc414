//! The details of a manifest that only its config has. They are too large to keep in memory for all
//! images.

use serde_json::Value;
use zot_contract::DescribedImage;
use zot_oci::Digest;

use super::artifact_facts;
use crate::{
    artifact_kind::ArtifactKind,
    manifest_facts::{ManifestFacts, cut_to, unix_ms},
};

/// The details of one manifest.
#[derive(Debug, Clone, Default)]
pub struct ManifestDetails {
    /// Its digest.
    pub digest: Option<Digest>,
    /// Its platform, like `linux/amd64`; empty if unknown.
    pub platform: String,
    /// Its size with its config and layers, in bytes.
    pub size: u64,
    /// The steps that built it.
    pub steps: Vec<BuildStep>,
    /// Its layers.
    pub layers: Vec<Layer>,
    /// The digests of the uncompressed layers, in the same order, as scanners name them.
    pub diff_ids: Vec<String>,
    /// The files of an artifact that is no image.
    pub files: Vec<ArtifactFile>,
    /// The facts that its config states, if it is no image.
    pub facts: Vec<(String, String)>,
    /// The settings of its containers, like the user and the command.
    pub settings: Vec<(String, String)>,
    /// The environment of its containers.
    pub environment: Vec<(String, String)>,
    /// Its labels.
    pub labels: Vec<(String, String)>,
    /// Its annotations.
    pub annotations: Vec<(String, String)>,
}

/// A file of an artifact.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArtifactFile {
    /// Its name.
    pub name: String,
    /// Its media type.
    pub media_type: String,
    /// Its digest.
    pub digest: Digest,
    /// Its size, in bytes.
    pub size: u64,
}

impl ArtifactFile {
    /// Whether it is a text in Markdown.
    pub fn is_markdown(&self) -> bool {
        let name = self.name.to_lowercase();
        self.media_type.contains("markdown") || name.ends_with(".md")
    }

    fn read(layer: &Value, config: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let (media_type, digest) = (text(&layer["mediaType"]), text(&layer["digest"]));
        let annotations = &layer["annotations"];
        let named = NAMES.iter().map(|key| text(&annotations[*key])).find(|name| !name.is_empty());
        Some(Self {
            name: named.unwrap_or_else(|| usual_name(&media_type, config)),
            digest: digest.parse().ok()?,
            size: layer["size"].as_u64().unwrap_or_default(),
            media_type,
        })
    }
}

/// The annotations that name a file.
const NAMES: [&str; 2] = ["org.opencontainers.image.title", "org.cncf.model.filepath"];

/// The longest part of a file name that comes from the config, which all files share.
const NAME_BYTES_MAX: usize = 128;

/// The name that a client gives to a file without one.
fn usual_name(media_type: &str, config: &Value) -> String {
    let chart = ["name", "version"]
        .map(|key| cut_to(config[key].as_str().unwrap_or("chart"), NAME_BYTES_MAX));
    match media_type {
        "application/vnd.cncf.helm.chart.content.v1.tar+gzip" => format!("{}.tgz", chart.join("-")),
        "application/vnd.cncf.helm.chart.provenance.v1.prov" => {
            format!("{}.tgz.prov", chart.join("-"))
        }
        "application/vnd.docker.ai.license" => "LICENSE".to_owned(),
        "application/wasm" => "component.wasm".to_owned(),
        _ if media_type.contains("json") => "document.json".to_owned(),
        _ if media_type.contains("tar+gzip") => "files.tar.gz".to_owned(),
        _ => "file".to_owned(),
    }
}

/// A step that built an image.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BuildStep {
    /// The command.
    pub command: String,
    /// When it ran, in milliseconds since the Unix epoch; zero if unknown.
    pub created_unix_ms: i64,
    /// Its author.
    pub author: String,
    /// A comment on it.
    pub comment: String,
    /// Whether it changed no files.
    pub is_empty: bool,
    /// The layer that it made.
    pub layer: Option<Layer>,
}

/// A layer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Layer {
    /// Its digest.
    pub digest: Digest,
    /// Its size, in bytes.
    pub size: u64,
}

impl ManifestDetails {
    pub(crate) fn read(digest: Digest, image: &DescribedImage) -> Self {
        let summary = ManifestFacts::read(digest, image);
        let config: Value = serde_json::from_slice(&image.config).unwrap_or_default();
        let manifest: Value = serde_json::from_slice(&image.manifest).unwrap_or_default();
        let layers: Vec<Layer> = summary
            .layers
            .iter()
            .map(|layer| Layer { digest: layer.digest, size: layer.size })
            .collect();
        let kind = summary.kind();
        let files = manifest["layers"].as_array().into_iter().flatten();
        let files = files.filter(|_| kind != ArtifactKind::Image);
        let container = &config["config"];
        let keys = [
            ("Entrypoint", "Entrypoint"),
            ("Cmd", "Command"),
            ("User", "User"),
            ("WorkingDir", "Working directory"),
            ("ExposedPorts", "Ports"),
            ("Volumes", "Volumes"),
            ("StopSignal", "Stop signal"),
        ];
        let settings = keys
            .iter()
            .map(|(key, name)| ((*name).to_owned(), shown(&container[*key])))
            .filter(|(_, value)| !value.is_empty());
        let variables = container["Env"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let variable = |text: &str| {
            text.split_once('=').map_or((text.to_owned(), String::new()), |(name, value)| {
                (name.to_owned(), value.to_owned())
            })
        };
        Self {
            digest: Some(digest),
            platform: summary.platform.name(),
            size: summary.size(),
            steps: steps(&config, &layers),
            layers,
            diff_ids: config["rootfs"]["diff_ids"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(|digest| digest.as_str().map(str::to_owned))
                .collect(),
            files: files.filter_map(|layer| ArtifactFile::read(layer, &config)).collect(),
            facts: artifact_facts::read(kind, &config),
            settings: settings.collect(),
            environment: variables.map(variable).collect(),
            labels: texts(&container["Labels"]),
            annotations: texts(&manifest["annotations"]),
        }
    }
}

impl ManifestDetails {
    /// The step that made a layer, which a scanner names by its uncompressed digest.
    pub fn step_of(&self, diff_id: &str) -> Option<&BuildStep> {
        let at = self.diff_ids.iter().position(|known| known == diff_id)?;
        let layer = self.layers.get(at)?;
        self.steps.iter().find(|step| step.layer.as_ref() == Some(layer))
    }

    /// Its layers, each with the command that made it; empty if unknown.
    pub fn layers_with_commands(&self) -> impl Iterator<Item = (&Layer, &str)> {
        let steps = self.steps.iter().filter(|step| step.layer.is_some());
        let commands = steps.map(|step| step.command.as_str());
        self.layers.iter().zip(commands.chain(std::iter::repeat("")))
    }
}

/// The steps in a config. Those that changed files have a layer, in the same order.
fn steps(config: &Value, layers: &[Layer]) -> Vec<BuildStep> {
    let mut layers = layers.iter().copied();
    let Some(history) = config["history"].as_array().filter(|history| !history.is_empty()) else {
        return layers
            .map(|layer| BuildStep { layer: Some(layer), ..BuildStep::default() })
            .collect();
    };
    let step = |step: &Value| {
        let text = |key: &str| step[key].as_str().unwrap_or_default().to_owned();
        let is_empty = step["empty_layer"].as_bool().unwrap_or_default();
        BuildStep {
            command: text("created_by"),
            created_unix_ms: unix_ms(&text("created")).unwrap_or_default(),
            author: text("author"),
            comment: text("comment"),
            is_empty,
            layer: if is_empty { None } else { layers.next() },
        }
    };
    history.iter().map(step).collect()
}

/// A text; a list with a space between its entries; or the keys of an object.
fn shown(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(entries) => {
            entries.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
        }
        Value::Object(entries) => entries.keys().map(String::as_str).collect::<Vec<_>>().join(" "),
        _ => String::new(),
    }
}

fn texts(value: &Value) -> Vec<(String, String)> {
    value
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect()
}
