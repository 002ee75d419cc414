//! A temporary directory for temporary stores, and for the local data of remote stores if the
//! configuration names none.

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use zot_config::Config;

/// Creates a temporary directory if a command needs one for `config`, and enters it there. Dropping
/// the result removes the directory, so keep it until the stores are closed.
pub fn provide_temporary_directory(config: &mut Config) -> anyhow::Result<Option<TempDir>> {
    // The command would get an empty store of its own.
    ensure!(
        !has_temporary_store(config),
        "commands cannot reach a temporary store (`storage.temporary`, or Distribution's `inmemory`): keep the images in a directory"
    );
    provide_for_server(config)
}

/// Does the same for a process that serves.
pub(crate) fn provide_for_server(config: &mut Config) -> anyhow::Result<Option<TempDir>> {
    if has_temporary_store(config) {
        ensure!(
            config.cluster.is_none(),
            "a cluster cannot have a temporary store: set `storage.rootDirectory` instead of `storage.temporary`"
        );
    } else if !config.storage.needs_temporary_directory(config.cluster.as_ref()) {
        return Ok(None);
    }
    let directory = tempfile::Builder::new().prefix("zot-").tempdir();
    let directory = directory
        .context("create a temporary directory; `storage.rootDirectory` can name another one")?;
    config.storage.keep_locally_in(directory.path());
    Ok(Some(directory))
}

fn has_temporary_store(config: &Config) -> bool {
    config.storage.stores().any(|(_, store)| store.temporary)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(root: &str) -> Config {
        let driver = r#""storageDriver": {"name": "s3", "bucket": "b"}, "cacheDriver": {"name": "dynamodb", "cacheTablename": "t"}"#;
        Config::parse("c.json".as_ref(), &format!(r#"{{"storage": {{{root}{driver}}}}}"#))
            .unwrap()
            .config
    }

    #[test]
    fn only_a_server_gets_a_temporary_store() {
        let text = r#"{"storage": {"temporary": true}}"#;
        let mut config = Config::parse("c.json".as_ref(), text).unwrap().config;
        provide_temporary_directory(&mut config).unwrap_err();
        let directory = provide_for_server(&mut config).unwrap().unwrap();
        assert!(config.storage.default.root_directory.starts_with(directory.path()));
    }

    #[test]
    fn only_a_remote_store_without_a_directory_gets_one() {
        let mut named = config(r#""rootDirectory": "/d", "#);
        assert!(provide_temporary_directory(&mut named).unwrap().is_none());
        let mut unnamed = config("");
        let directory = provide_temporary_directory(&mut unnamed).unwrap().unwrap();
        assert!(
            directory.path().is_dir()
                && unnamed.storage.default.root_directory.starts_with(directory.path())
        );
    }
}
