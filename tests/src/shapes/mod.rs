//! Runs tests against both shapes of the registry: an all-in-one process, and a cluster behind a
//! round-robin front.

mod registry;
mod standing;

use serde_json::Value;

pub use self::{registry::Registry, standing::Storage};

/// Creates tests for both shapes from one body, which gets a [`Registry`].
///
/// | form | `all_in_one` | `cluster` | `shared_cluster` |
/// |---|---|---|---|
/// | `(name, body)` | runs | standing, on disks | standing, shared storage; ignored |
/// | `(shared: name, body)` | runs | standing, shared storage; ignored | |
/// | `(#[ignore = "needs oras"] name, body)` | ignored | standing, shared storage; ignored | |
/// | `(name, settings, body)` | runs | its own, on disks | |
/// | `(shared: name, settings, body)` | runs | its own; ignored | |
/// | `(#[ignore = "needs oras"] name, settings, body)` | ignored | its own; ignored | |
///
/// All tests of a binary use the same standing cluster, in which each has its own repositories. A
/// test that needs other settings, or its own cluster, passes a closure that changes the default
/// [`Settings`].
///
/// Shared storage is S3, PostgreSQL and Redis. Use `shared:` if the assertions only hold there, or
/// if the settings include [`Settings::shared`] or [`Settings::sub_path`]. Leading attributes apply
/// to both tests.
#[macro_export]
macro_rules! in_both_shapes {
    (shared: $name:ident, $test:expr $(,)?) => {
        $crate::in_both_shapes!(@standing $name, $test);
        $crate::in_each_shape!(shared: $name, $name);
    };
    (shared: $name:ident, $settings:expr, $test:expr $(,)?) => {
        $crate::in_both_shapes!(@own $name, $settings, $test);
        $crate::in_each_shape!(shared: $name, $name);
    };
    ($name:ident, $test:expr $(,)?) => {
        async fn $name(shape: $crate::shapes::Shape, storage: $crate::shapes::Storage) {
            shape.run_standing(storage, $test).await;
        }

        mod $name {
            use $crate::shapes::{Shape, Storage};

            $crate::in_each_shape!(@test all_in_one, super::$name(Shape::AllInOne, Storage::Disks));
            $crate::in_each_shape!(@test cluster, super::$name(Shape::Cluster, Storage::Disks));
            $crate::in_each_shape!(
                @test #[ignore = "needs S3, PostgreSQL and Redis"]
                shared_cluster, super::$name(Shape::Cluster, Storage::Shared)
            );
        }
    };
    ($(#[$attribute:meta])+ $name:ident, $test:expr $(,)?) => {
        $crate::in_both_shapes!(@standing $name, $test);
        $crate::in_each_shape!($(#[$attribute])+ $name, $name);
    };
    ($(#[$attribute:meta])* $name:ident, $settings:expr, $test:expr $(,)?) => {
        $crate::in_both_shapes!(@own $name, $settings, $test);
        $crate::in_each_shape!($(#[$attribute])* $name, $name);
    };
    (@standing $name:ident, $test:expr) => {
        async fn $name(shape: $crate::shapes::Shape) {
            shape.run_standing($crate::shapes::Storage::Shared, $test).await;
        }
    };
    (@own $name:ident, $settings:expr, $test:expr) => {
        async fn $name(shape: $crate::shapes::Shape) {
            shape.run($crate::shapes::Settings::of($settings), $test).await;
        }
    };
}

/// Creates the tests `name::all_in_one` and `name::cluster` from a function that gets a [`Shape`].
///
/// * `(name, function)`: both run with `cargo test`.
/// * `(shared: name, function)`: the cluster uses shared storage, so its test is ignored.
/// * `(#[ignore = "needs nginx"] name, function)`: leading attributes apply to both tests.
#[macro_export]
macro_rules! in_each_shape {
    (shared: $name:ident, $test:ident $(,)?) => {
        mod $name {
            use $crate::shapes::Shape;

            $crate::in_each_shape!(@test all_in_one, super::$test(Shape::AllInOne));
            $crate::in_each_shape!(
                @test #[ignore = "needs S3, PostgreSQL and Redis"]
                cluster, super::$test(Shape::Cluster)
            );
        }
    };
    ($(#[$attribute:meta])* $name:ident, $test:ident $(,)?) => {
        mod $name {
            use $crate::shapes::Shape;

            $crate::in_each_shape!(@test $(#[$attribute])* all_in_one, super::$test(Shape::AllInOne));
            $crate::in_each_shape!(@test $(#[$attribute])* cluster, super::$test(Shape::Cluster));
        }
    };
    (@test $(#[$attribute:meta])* $name:ident, $future:expr) => {
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        $(#[$attribute])*
        async fn $name() {
            $future.await;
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

    /// Runs `test` against its own registry of this shape.
    pub async fn run<T: Future<Output = ()>>(
        self,
        settings: Settings,
        test: impl FnOnce(Registry) -> T,
    ) {
        test(self.start(settings).await).await;
    }

    /// Runs `test` with the default settings: against its own all-in-one process, or against the
    /// standing cluster with this storage.
    pub async fn run_standing<T: Future<Output = ()>>(
        self,
        storage: Storage,
        test: impl FnOnce(Registry) -> T,
    ) {
        let registry = match self {
            Self::AllInOne => Registry::all_in_one(Settings::default()).await,
            Self::Cluster => Registry::in_standing_cluster(storage).await,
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
    tolerated: Vec<String>,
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

    /// Accepts logged errors that contain `text`.
    #[must_use]
    pub fn tolerate_errors(mut self, text: &str) -> Self {
        self.tolerated.push(text.to_owned());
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
