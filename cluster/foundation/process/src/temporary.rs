//! A temporary directory for the local data of remote stores, if the configuration names none.

use anyhow::Context as _;
use tempfile::TempDir;
use zot_config::Config;

/// Creates a temporary directory if `config` needs one, and enters it there. Dropping the result
/// removes the directory, so keep it until the stores are closed.
pub fn provide_temporary_directory(config: &mut Config) -> anyhow::Result<Option<TempDir>> {
    if !config.storage.needs_temporary_directory(config.cluster.as_ref()) {
        return Ok(None);
    }
    let directory = tempfile::Builder::new().prefix("zot-").tempdir();
    let directory = directory
        .context("create a temporary directory; `storage.rootDirectory` can name another one")?;
    config.storage.keep_locally_in(directory.path());
    Ok(Some(directory))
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
