//! Runs tests against both shapes of the registry: an all-in-one process, and a cluster behind a
//! round-robin front.

mod registry;
mod standing;

use serde_json::Value;
use zot_services::skip::skip;

use crate::cluster::Services;

pub use self::registry::Registry;

/// Creates two tests from one body, which gets a [`Registry`]: one for each shape.
///
/// All tests share one standing cluster, in which each has its own repositories. A test that needs
/// other settings, or its own cluster, passes a closure that changes the default [`Settings`]. Its
/// cluster then stores everything on disks instead of in S3, unless the settings change that.
#[macro_export]
macro_rules! in_both_shapes {
    ($name:ident, $test:expr $(,)?) => {
        $crate::in_both_shapes!(@ $name, None, $test);
    };
    ($name:ident, $settings:expr, $test:expr $(,)?) => {
        $crate::in_both_shapes!(@ $name, Some($crate::shapes::Settings::of($settings)), $test);
    };
    (@ $name:ident, $settings:expr, $test:expr) => {
        async fn $name(shape: $crate::shapes::Shape) {
            shape.run(concat!(module_path!(), "::", stringify!($name), "::cluster"), $settings, $test).await;
        }

        $crate::in_each_shape!($name, $name);
    };
}

/// Creates two tests from one function, which gets a [`Shape`]: one for each shape.
#[macro_export]
macro_rules! in_each_shape {
    ($name:ident, $test:ident) => {
        mod $name {
            use $crate::shapes::Shape;

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn all_in_one() {
                super::$test(Shape::AllInOne).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn cluster() {
                super::$test(Shape::Cluster).await;
            }
        }
    };
}

/// The processes that make up a registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// A single process.
    AllInOne,
    /// Gateways and storage nodes behind a round-robin front.
    Cluster,
}

impl Shape {
    /// Starts a registry of this shape for one test.
    pub async fn start(self, settings: Settings) -> Registry {
        match self {
            Self::AllInOne => Registry::all_in_one(settings).await,
            Self::Cluster => Registry::own_cluster(settings).await,
        }
    }

    /// Runs `test` against a registry of this shape. If that cannot run here, reports that `name`
    /// is skipped.
    pub async fn run<T: Future<Output = ()>>(
        self,
        name: &str,
        settings: Option<Settings>,
        test: impl FnOnce(Registry) -> T,
    ) {
        let needs_services =
            self == Self::Cluster && settings.as_ref().is_none_or(|settings| settings.is_shared);
        if let (true, Err(reason)) = (needs_services, Services::available()) {
            return skip(name, &reason);
        }
        let registry = match (self, settings) {
            (Self::AllInOne, settings) => Registry::all_in_one(settings.unwrap_or_default()).await,
            (Self::Cluster, Some(settings)) => Registry::own_cluster(settings).await,
            (Self::Cluster, None) => Registry::in_standing_cluster().await,
        };
        test(registry).await;
    }
}

/// Changes to the default settings, for either shape.
#[derive(Debug, Default)]
pub struct Settings {
    changes: Vec<(String, Value)>,
    is_shared: bool,
    sub_paths: Vec<String>,
}

impl Settings {
    /// Applies `change` to the defaults.
    pub fn of(change: impl FnOnce(Self) -> Self) -> Self {
        change(Self::default())
    }

    /// Changes the setting at a path like `/http/limits/drainTimeout`.
    #[must_use]
    pub fn set(mut self, path: &str, value: impl Into<Value>) -> Self {
        self.changes.push((path.to_owned(), value.into()));
        self
    }

    /// Makes a cluster store everything in S3, PostgreSQL and Redis. An all-in-one process still uses
    /// its disk.
    #[must_use]
    pub fn shared(mut self) -> Self {
        self.is_shared = true;
        self
    }

    /// Gives the repositories below a path like `/infra` their own store: another directory, or
    /// another part of the bucket and another schema.
    #[must_use]
    pub fn sub_path(mut self, path: &str) -> Self {
        self.sub_paths.push(path.to_owned());
        self.shared()
    }
}

/// Returns the path of the setting for the store below `path`.
fn setting_of(path: &str) -> String {
    format!("/storage/subPaths/{}", path.replace('/', "~1"))
}
