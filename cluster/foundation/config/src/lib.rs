//! The configuration file that all binaries share: reads it, checks it, and reports all problems at
//! once.
//!
//! Each section has a module. The other files to know are:
//!
//! | file | has |
//! |---|---|
//! | `rules.rs` | validation across sections |
//! | `rule_analysis/` | finds the rules that cannot mean what they say, also for the API |
//! | `repository_pattern/` | translates the repository patterns of all sections to `globset` |
//! | `shared_sections.rs` | the sections that processes compare |
//! | `without_effect.rs` | the keys that are accepted and ignored |
//! | `distribution/` | translates Distribution's `config.yml` and variables into these keys |

mod claim_secrets;
mod environment;
mod external_service;
mod key_path;
mod nearest;
mod pattern;
mod report;
mod repository_pattern;
mod rules;
mod setting;
mod source;
mod url;
mod without_effect;

pub mod cluster;
pub mod distribution;
pub mod extensions;
pub mod http;
pub mod log;
pub mod postgresql;
pub mod projects;
pub mod redis;
pub mod rule_analysis;
pub mod rule_sentences;
pub mod scheduler;
pub mod shared_sections;
pub mod storage;
pub mod text;

use std::path::{Path, PathBuf};

use serde::{Serialize, Serializer};
use serde_json::{Value, json};

pub use environment::address::{ListenAddressError, try_listening};
pub use environment::client::ClientVariables;
pub use environment::docker::docker_logins;
pub use environment::scanners::for_scanners;
pub use external_service::ExternalService;
pub use key_path::KeyPath;
pub use nearest::nearest;
pub use report::{ConfigProblem, ConfigWarning};
pub use repository_pattern::{
    InvalidRepositoryPattern, PatternUse, Placeholder, RepositoryPattern, RepositoryPatternList,
};
pub use setting::duration::{CheckInterval, PeerTimeout, duration};
pub use setting::json_form::{JsonForm, join_problems};
pub use setting::restriction::RestrictingSetting;
pub use setting::secret::Secret;
pub use setting::size::{ByteSize, SpaceShare};
pub use source::{
    CONFIG_BYTES_MAX, ConfigError, ConfigFormat, plain_json, read as read_text, read_document,
};

use cluster::ClusterConfig;
use distribution::DistributionVariables;
use extensions::ExtensionsConfig;
use http::HttpConfig;
use log::LogConfig;
use projects::ProjectsConfig;
use report::ConfigReport;
use scheduler::SchedulerConfig;
use setting::section::{ConfigSection, SectionKeys, section};
use setting::{ConfigValue, Setting, schema};
use source::tree;
use storage::StorageConfig;

/// The version of the distribution specification that this registry implements.
pub const DIST_SPEC_VERSION: &str = "1.1.1";

/// Keys without an effect: editors read the first, and zot writes the others when it prints its
/// settings.
const NOT_SETTINGS: &[&str] = &["$schema", "goVersion", "commit", "releaseTag", "binaryType"];

section! {
    /// A complete, validated configuration.
    pub struct Config {
        /// Version of the distribution specification for which the file was written.
        "distSpecVersion" => dist_spec_version: String = DIST_SPEC_VERSION.to_owned();
        /// Image storage.
        "storage" => storage: StorageConfig = StorageConfig::default();
        /// Address, timeouts, limits, authentication and access control.
        "http" => http: HttpConfig = HttpConfig::default();
        /// Level, format and files of the logs.
        "log" => log: LogConfig = LogConfig::default();
        /// Features beyond the distribution specification.
        "extensions" => extensions: ExtensionsConfig = ExtensionsConfig::default();
        /// Projects, roles and robot accounts that are managed while the registry runs.
        "projects" => projects: ProjectsConfig = ProjectsConfig::default();
        /// Limits on background work.
        "scheduler" => scheduler: SchedulerConfig = SchedulerConfig::default();
        /// The nodes and gateways of a cluster; a single process if absent.
        "cluster" => cluster: Option<ClusterConfig> = None;
    }
}

/// The binary that reads the file. All share one file, and each uses the settings that it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerProgram {
    /// `zot`: gateway and node in one process.
    AllInOne,
    /// `zot-gateway`: serves clients.
    Gateway,
    /// `zot-node`: stores images.
    Node,
}

impl ServerProgram {
    /// Its name in logs and metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::AllInOne => "all-in-one",
            Self::Gateway => "gateway",
            Self::Node => "node",
        }
    }

    fn serves_clients(self) -> bool {
        self != Self::Node
    }

    fn stores(self) -> bool {
        self != Self::Gateway
    }
}

/// A configuration with its warnings.
#[derive(Clone, Debug, PartialEq)]
pub struct LoadedConfig {
    /// The configuration.
    pub config: Config,
    /// Settings that may not do what the user expects.
    pub warnings: Vec<ConfigWarning>,
}

impl Config {
    /// Reads and checks a file. Its extension names the format; without a known extension, every
    /// format is tried. A file of Distribution is [translated](distribution), with the `REGISTRY_*`
    /// variables of this process.
    ///
    /// # Errors
    /// The file cannot be read or parsed, or has invalid settings. The error lists all problems.
    pub fn load(path: &Path) -> Result<LoadedConfig, ConfigError> {
        if path.is_dir() {
            let advice = format!(
                "it is a directory; name the configuration file, such as `{}`",
                path.join("config.yaml").display()
            );
            let source = std::io::Error::new(std::io::ErrorKind::IsADirectory, advice);
            return Err(ConfigError::Read { path: path.to_owned(), source });
        }
        Self::parse_with(path, &source::read(path)?, &DistributionVariables::of_process())
    }

    /// Parses and checks the text of a file. `path` names the file in errors, its extension names
    /// the format, and its directory replaces `${configDir}`.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn parse(path: &Path, text: &str) -> Result<LoadedConfig, ConfigError> {
        Self::parse_with(path, text, &DistributionVariables::default())
    }

    /// Does the same, with environment variables of Distribution.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn parse_with(
        path: &Path,
        text: &str,
        variables: &DistributionVariables,
    ) -> Result<LoadedConfig, ConfigError> {
        let (mut tree, duplicates) = distribution::parse(path, text)?;
        if let Some(translated) = distribution::translate(path, &tree, &duplicates, variables)? {
            return Ok(translated.loaded);
        }
        source::config_dir::expand(&mut tree, path)
            .map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
        let report = ConfigReport::default();
        let config = Self::check_tree(&tree, &report);
        variables.warn_of_no_effect(&report);
        let (problems, warnings) = report.into_parts();
        if !problems.is_empty() {
            return Err(ConfigError::Invalid { path: path.to_owned(), problems });
        }
        Ok(LoadedConfig { config, warnings })
    }

    /// The JSON Schema of configuration files, for editors and other tools that check files.
    #[must_use]
    pub fn json_schema() -> Value {
        let mut schema = Self::schema();
        for key in NOT_SETTINGS {
            schema["properties"][key] = json!({ "type": "string", "doNotSuggest": true });
        }
        schema::accept_lower_case(&mut schema, "#");
        schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
        schema["title"] = "zot config schema".into();
        schema
    }

    /// The default configuration with this root directory.
    #[must_use]
    pub fn default_for(root: PathBuf) -> Self {
        let mut config = Self::default();
        config.storage.default.root_directory = root;
        config
    }

    /// Finds the reasons why `part` of the registry cannot start on this machine: files that cannot
    /// be read, directories that cannot be written, an address that cannot be used.
    ///
    /// Nothing is created or changed. A port in use is no problem, because the registry itself may
    /// be running.
    #[must_use]
    pub fn check_environment(&self, part: ServerProgram) -> Vec<ConfigProblem> {
        ConfigReport::problems_of(|report| environment::check(self, part, report))
    }

    /// The paths of all settings that `other` has another value for, also those of secrets.
    #[must_use]
    pub fn differences(&self, other: &Self) -> Vec<KeyPath> {
        let mut differing = Vec::new();
        self.compare(other, &KeyPath::root(), &mut differing);
        differing
    }

    fn check_tree(tree: &Value, report: &ConfigReport) -> Self {
        let root = KeyPath::root();
        if !tree::has_leaf(tree) {
            report.problem(
                &root,
                "the file has no settings; start from examples/config-minimal.json",
            );
            return Self::default();
        }
        let found = ConfigValue { value: tree, path: &root, report };
        let Some(mut section) = ConfigSection::open(&found) else {
            return Self::default();
        };
        section.ignore(NOT_SETTINGS);
        let mut config = Self::take(&mut section, Self::default());
        section.finish();
        config.settle(report);
        config.check(report);
        without_effect::warn(tree, &config, report);
        config
    }

    fn settle(&mut self, report: &ConfigReport) {
        self.storage.settle(report);
        self.http.settle();
        self.extensions.settle(report);
        rules::settle(self);
    }

    fn check(&self, report: &ConfigReport) {
        if self.dist_spec_version != DIST_SPEC_VERSION {
            let message = format!(
                "is {:?}; this registry implements version {DIST_SPEC_VERSION}",
                self.dist_spec_version
            );
            report.warning(&KeyPath::of("distSpecVersion"), message);
        }
        self.storage.check(report);
        self.http.check(&KeyPath::of("http"), report);
        self.extensions.check(report);
        self.projects.check(&KeyPath::of("projects"), report);
        if let Some(cluster) = &self.cluster {
            cluster.check(&KeyPath::of("cluster"), report);
        }
        rules::check(self, report);
        rule_analysis::warn(self, report);
    }
}

/// Writes all settings with their defaults, and without secrets, for logs.
impl Serialize for Config {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut shown = self.show();
        projects::mask_webhook_urls(&mut shown);
        shown.serialize(serializer)
    }
}
