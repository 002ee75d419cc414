//! The kinds of artifacts, which decide the client that pulls them.

/// The kind of an artifact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ArtifactKind {
    /// An image for containers.
    #[default]
    Image,
    /// A chart of Helm.
    Chart,
    /// A model for Docker Model Runner.
    DockerModel,
    /// A model in the format of ModelPack.
    Model,
    /// A component of WebAssembly.
    Wasm,
    /// An application of Docker Compose.
    Compose,
    /// Other files.
    Files,
}

/// The beginnings of artifact types, and of the types of configs.
const TYPES: [(&str, ArtifactKind); 9] = [
    ("application/vnd.oci.image.config.", ArtifactKind::Image),
    ("application/vnd.docker.container.image.", ArtifactKind::Image),
    ("application/vnd.cncf.helm.", ArtifactKind::Chart),
    ("application/vnd.docker.ai.", ArtifactKind::DockerModel),
    ("application/vnd.cncf.model.", ArtifactKind::Model),
    ("application/vnd.wasm.", ArtifactKind::Wasm),
    ("application/vnd.bytecodealliance.wasm.", ArtifactKind::Wasm),
    ("application/wasm", ArtifactKind::Wasm),
    ("application/vnd.docker.compose.", ArtifactKind::Compose),
];

impl ArtifactKind {
    /// The kind of an artifact type, or of the type of a config. Without a type it is an image.
    pub(crate) fn of(artifact_type: &str) -> Self {
        if artifact_type.is_empty() {
            return Self::Image;
        }
        let known = TYPES.iter().find(|(beginning, _)| artifact_type.starts_with(beginning));
        known.map_or(Self::Files, |(_, kind)| *kind)
    }

    /// The word for people; nothing for an image, which is the usual kind.
    pub fn word(self) -> Option<&'static str> {
        match self {
            Self::Image => None,
            Self::Chart => Some("chart"),
            Self::DockerModel | Self::Model => Some("model"),
            Self::Wasm => Some("wasm"),
            Self::Compose => Some("compose"),
            Self::Files => Some("files"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_type_decides() {
        for (artifact_type, kind) in [
            ("application/vnd.oci.image.config.v1+json", ArtifactKind::Image),
            ("application/vnd.cncf.helm.config.v1+json", ArtifactKind::Chart),
            ("application/vnd.docker.ai.model.config.v0.1+json", ArtifactKind::DockerModel),
            ("application/vnd.wasm.config.v0+json", ArtifactKind::Wasm),
            ("application/vnd.example.docs", ArtifactKind::Files),
            ("application/vnd.oci.empty.v1+json", ArtifactKind::Files),
            ("", ArtifactKind::Image),
        ] {
            assert_eq!(ArtifactKind::of(artifact_type), kind, "{artifact_type}");
        }
    }
}
