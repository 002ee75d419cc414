//! Applies a changed configuration file without a restart: checks the file every second, and at
//! once after SIGHUP.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tokio::sync::{Notify, watch};
use zot_admin::HealthCheck;
use zot_config::{
    Config, LoadedConfig,
    extensions::{ExtensionsConfig, SyncConfig},
    http::HttpConfig,
    log::LogConfig,
    read_text,
    storage::{StorageConfig, StoreConfig},
};
use zot_runtime::{
    fingerprint::FileSetFingerprint,
    tasks::{BackgroundTasks, spawn_blocking},
    telemetry::{self, LogHandle},
};

use crate::{
    health, open_access, output, reload_guard::ReloadGuard, reload_metrics::record_reload,
};

/// The pause between two checks of the file. Polling also notices when the file or a link to it is
/// replaced.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The part in the metrics that fails if nothing of a file applies.
const WHOLE_FILE: &str = "file";

/// Watches a configuration file, and publishes every new version.
pub(crate) struct ConfigWatcher {
    path: PathBuf,
    current: watch::Sender<Arc<Config>>,
    guard: ReloadGuard,
    /// The state in which the file was last read, with or without success.
    tried: FileSetFingerprint,
    /// The temporary directory of the process, for configurations without a local directory.
    temporary: Option<PathBuf>,
}

impl ConfigWatcher {
    /// Begins with `config`, which was read from `path` in the state `read`.
    pub(crate) fn new(
        path: &Path,
        config: &Config,
        read: FileSetFingerprint,
        temporary: Option<&Path>,
    ) -> Self {
        let current = watch::Sender::new(Arc::new(config.clone()));
        // A pipe can be read only once.
        let text = path.is_file().then(|| read_text(path).ok()).flatten().unwrap_or_default();
        record_reload(WHOLE_FILE, None);
        Self {
            path: path.to_owned(),
            current,
            guard: ReloadGuard::new(path, text),
            tried: read,
            temporary: temporary.map(Path::to_owned),
        }
    }

    /// The current state of a file.
    pub(crate) fn state_of(path: &Path) -> FileSetFingerprint {
        FileSetFingerprint::of([path])
    }

    /// Receives the configuration, and every later version.
    pub(crate) fn follow(&self) -> watch::Receiver<Arc<Config>> {
        self.current.subscribe()
    }

    /// Watches the file as one of `tasks`. `hangup` makes it read the file at once. `logs` get the
    /// level of each new version.
    pub(crate) fn start(mut self, tasks: &BackgroundTasks, hangup: Arc<Notify>, logs: LogHandle) {
        let stop = tasks.stop();
        tasks.spawn("reload-configuration", async move {
            let mut seen = self.tried.clone();
            loop {
                tokio::select! {
                    () = stop.cancelled() => return,
                    () = hangup.notified() => self.reload().await,
                    () = tokio::time::sleep(POLL_INTERVAL) => {
                        let now = Self::state_of(&self.path);
                        // A file that still changes between two checks is not complete yet.
                        if now == seen && now != self.tried {
                            self.reload().await;
                        }
                        seen = now;
                    }
                }
                let level = output::level(&self.current.borrow().log);
                if level != logs.level() {
                    logs.set_level(level);
                }
            }
        });
    }

    async fn reload(&mut self) {
        self.tried = Self::state_of(&self.path);
        let (mut guard, path) = (self.guard.clone(), self.path.clone());
        let in_use = self.current.borrow().clone();
        let loading = spawn_blocking(move || (load(&path, &mut guard, &in_use), guard));
        let loaded = match loading.await {
            Ok((loaded, guard)) => {
                self.guard = guard;
                loaded
            }
            Err(error) => {
                tracing::error!(%error, "could not reload the configuration");
                Err(error.to_string())
            }
        };
        record_reload(WHOLE_FILE, loaded.as_ref().err().map(String::as_str));
        if let Ok(loaded) = loaded {
            self.take(loaded);
        }
    }

    fn take(&self, LoadedConfig { config: mut new, warnings }: LoadedConfig) {
        output::warn(&warnings);
        if let Some(directory) = &self.temporary {
            new.storage.keep_locally_in(directory);
        }
        let old = self.current.borrow().clone();
        let config = taken_up(&old, &new);
        open_access::end_if_restricted(&config);
        let restart = waiting_for_restart(&config, &new);
        let mut waiting = Vec::new();
        if !restart.is_empty() {
            let keys = restart.join(", ");
            tracing::warn!(keys, "some changed settings apply after a restart");
            let cause = format!("some changed settings apply after a restart: {keys}");
            waiting.push(HealthCheck::RESTART.warning("", &cause));
        }
        health::note_findings("restart", waiting);
        health::note_config(&config, &warnings);
        tracing::info!(params = %serde_json::to_string(&config).unwrap_or_default(), "loaded new configuration settings");
        self.current.send_replace(Arc::new(config));
    }
}

/// Reads the file. If nothing of it may apply, logs and returns why.
fn load(path: &Path, guard: &mut ReloadGuard, in_use: &Config) -> Result<LoadedConfig, String> {
    let (loaded, text) = match read_text(path).and_then(|text| Ok((guard.parse(&text)?, text))) {
        Ok(read) => read,
        Err(error) => {
            tracing::error!(error = %telemetry::chain(&error), "failed to reload config, retry writing it; the old one stays in use");
            return Err(telemetry::chain(&error).to_string());
        }
    };
    if let Err(refusal) = guard.admit(in_use, &text, &loaded.config) {
        tracing::warn!(file = %path.display(), "refused to reload the configuration, the old one stays in use: {refusal}");
        return Err(refusal.to_string());
    }
    Ok(loaded)
}

/// The old configuration with the new settings that need no restart.
fn taken_up(old: &Config, new: &Config) -> Config {
    let HttpConfig { realm, read_only, allow_delete, headers, weights, .. } = new.http.clone();
    // The rules of a file without projects may open theirs, so they wait for the restart too.
    let access = if old.projects.enable && !new.projects.enable { old } else { new };
    let HttpConfig { auth, access_control, .. } = access.http.clone();
    let log = LogConfig { level: new.log.level, ..old.log.clone() };
    // Switching projects on or off needs a restart.
    let projects = if new.projects.enable == old.projects.enable { new } else { old };
    Config {
        http: HttpConfig {
            auth,
            access_control,
            realm,
            read_only,
            allow_delete,
            headers,
            weights,
            ..old.http.clone()
        },
        log,
        projects: projects.projects.clone(),
        storage: storage_taken_up(&old.storage, &new.storage),
        extensions: ExtensionsConfig {
            sync: sync_taken_up(old.extensions.sync.as_ref(), new.extensions.sync.clone()),
            events: new.extensions.events.clone(),
            ..old.extensions.clone()
        },
        ..old.clone()
    }
}

/// The old stores with their new retention policies, quotas and immutable tags. Those of a store that has moved are
/// meant for other content, and wait for the restart too.
fn storage_taken_up(old: &StorageConfig, new: &StorageConfig) -> StorageConfig {
    let take_up = |store: &mut StoreConfig, new: &StoreConfig| {
        if store.location() == new.location() {
            // Without `gc`, the new policies are meant to have no effect.
            if new.gc || !store.gc {
                store.retention = new.retention.clone();
            }
            (store.quotas, store.max_repo_bytes) = (new.quotas.clone(), new.max_repo_bytes);
            store.manifest_allowance = new.manifest_allowance;
        }
    };
    let mut storage = old.clone();
    storage.all.immutable_tags.clone_from(&new.all.immutable_tags);
    take_up(&mut storage.default, &new.default);
    for (route, store) in &mut storage.sub_paths {
        new.sub_paths.get(route).into_iter().for_each(|new| take_up(store, new));
    }
    storage
}

/// The new upstreams. A download directory that is in use stays: it may have the control socket.
fn sync_taken_up(old: Option<&SyncConfig>, new: Option<SyncConfig>) -> Option<SyncConfig> {
    let mut new = new?;
    if let Some(old) = old.filter(|old| old.enable) {
        new.download_dir.clone_from(&old.download_dir);
    }
    Some(new)
}

/// The paths of the changed settings that apply after a restart: those that were not taken up.
fn waiting_for_restart(taken: &Config, new: &Config) -> Vec<String> {
    taken.differences(new).iter().map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests {
    use zot_config::KeyPath;
    use zot_runtime::telemetry::{LogFormat, LogLevel, LogOptions, subscriber};

    use super::*;

    fn config(text: &str) -> Config {
        Config::parse("c.json".as_ref(), text).unwrap().config
    }

    #[test]
    fn only_what_can_be_is_taken_up() {
        let old = config(r#"{"storage": {"rootDirectory": "/a"}, "http": {"port": 1}}"#);
        let new =
            config(r#"{"storage": {"rootDirectory": "/b"}, "http": {"port": 2, "realm": "here"}}"#);
        assert_eq!(
            old.differences(&new),
            ["storage.rootDirectory", "http.port", "http.realm"].map(KeyPath::of)
        );
        let taken = taken_up(&old, &new);
        assert_eq!(waiting_for_restart(&taken, &new), ["storage.rootDirectory", "http.port"]);
        assert_eq!(
            (taken.http.port, taken.http.realm.as_str(), &taken.storage),
            (1, "here", &old.storage)
        );
    }

    #[test]
    fn a_file_that_has_lost_its_projects_does_not_open_them() {
        let old = config(
            r#"{"storage": {"rootDirectory": "/a"}, "projects": {"enable": true},
                "http": {"accessControl": {"repositories": {"open/**": {"anonymousPolicy": ["read"]}}}}}"#,
        );
        let taken = taken_up(&old, &config(r#"{"storage": {"rootDirectory": "/a"}}"#));
        assert!(taken.projects.enable && taken.http.access_control == old.http.access_control);
    }

    #[test]
    fn upstreams_retention_quotas_and_webhooks_need_no_restart() {
        let with = |root: &str| {
            config(&format!(
                r#"{{"storage": {{"rootDirectory": "{root}", "maxRepoBytes": "1GB", "retention": {{"delay": "2h"}},
                        "quotas": [{{"repositories": ["a/**"], "size": "1GB"}}]}},
                    "extensions": {{"sync": {{"cacheSize": "1GB", "registries": [{{"hosts": ["quay.io"], "onDemand": true}}]}},
                        "events": {{"sinks": [{{"type": "http", "address": "http://hook.example"}}]}}}}}}"#
            ))
        };
        let old = config(r#"{"storage": {"rootDirectory": "/a"}}"#);
        assert_eq!(taken_up(&old, &with("/a")), with("/a"));
        assert_eq!(taken_up(&with("/a"), &old), old);
        assert_eq!(taken_up(&old, &with("/b")).storage, old.storage, "it is another store");
    }

    #[test]
    fn a_changed_secret_is_named_unless_it_is_taken_up() {
        let with = |secret: &str| {
            config(&format!(
                r#"{{"storage": {{"rootDirectory": "/a", "cacheDriver": {{"name": "dynamodb", "cacheTablename": "t"}},
                        "storageDriver": {{"name": "s3", "bucket": "b", "accesskey": "{secret}", "secretkey": "{secret}"}}}},
                    "http": {{"auth": {{"ldap": {{"address": "l", "port": 389, "baseDN": "dc=x", "userAttribute": "uid",
                        "bindDN": "cn=x", "bindPassword": "{secret}"}}}}}},
                    "cluster": {{"nodes": ["a:1"], "hashKey": "0123456789abcdef", "redis": {{"url": "redis://:{secret}@r.example"}}}}}}"#
            ))
        };
        let named = [
            "storage.storageDriver.accesskey",
            "storage.storageDriver.secretkey",
            "cluster.redis.url",
        ];
        let changed = |old: Config, new: Config| waiting_for_restart(&taken_up(&old, &new), &new);
        assert_eq!(changed(with("one"), with("two")), named);
        assert_eq!(changed(with("one"), with("one")), Vec::<String>::new());
    }

    #[tokio::test]
    async fn a_changed_config_is_published_and_an_invalid_one_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("config.json");
        let write = |realm: &str| {
            std::fs::write(
                &path,
                format!(
                    r#"{{"storage": {{"rootDirectory": "/a"}}, "http": {{"realm": "{realm}"}}}}"#
                ),
            )
        };
        write("one").unwrap();
        let read = ConfigWatcher::state_of(&path);
        let mut reload =
            ConfigWatcher::new(&path, &Config::load(&path).unwrap().config, read, None);
        let mut follow = reload.follow();
        std::fs::write(&path, "{").unwrap();
        reload.reload().await;
        assert!(!follow.has_changed().unwrap());
        let (tasks, hangup) = (BackgroundTasks::new(), Arc::new(Notify::new()));
        let options = LogOptions {
            level: LogLevel::Debug,
            output: Some(directory.path().join("log")),
            format: LogFormat::Json,
        };
        let (_, logs) = subscriber(&options).unwrap();
        reload.start(&tasks, Arc::clone(&hangup), logs.handle());
        write("two").unwrap();
        hangup.notify_one();
        follow.changed().await.unwrap();
        assert_eq!(follow.borrow_and_update().http.realm, "two");
        // Without a signal it is found as well, also when another file takes its place.
        let other = directory.path().join("other");
        let text = r#"{"storage": {"rootDirectory": "/a"}, "http": {"realm": "three"}, "log": {"level": "warn"}}"#;
        std::fs::write(&other, text).unwrap();
        std::fs::rename(&other, &path).unwrap();
        follow.changed().await.unwrap();
        assert_eq!(follow.borrow().http.realm, "three");
        while logs.handle().level() != LogLevel::Warn {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        tasks.shutdown(Duration::from_secs(5)).await;
    }
}
