//! Finds the credentials for Google, and reads their file again when it changes: keys are rotated,
//! and the old one is deleted.

use std::{
    env, fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use http::HeaderValue;
use parking_lot::Mutex;
use tokio::time::Instant;
use zot_bucket::BoxError;

use super::credentials::GoogleCredentials;

/// The advice if Google denies access.
pub(crate) const ACCESS_ADVICE: &str = "give the service account the role `Storage Object User` (roles/storage.objectUser) in this bucket; \
    a VM or GKE node without Workload Identity also needs the access scope `cloud-platform` or `devstorage.read_write`";

/// How often the credentials file is read while requests are sent.
const READ_EVERY: Duration = Duration::from_secs(10);

/// The login at Google.
#[derive(Debug)]
pub(crate) struct GoogleLogin(Mutex<CurrentCredentials>);

#[derive(Debug)]
struct CurrentCredentials {
    credentials: Arc<GoogleCredentials>,
    file: Option<CredentialsFile>,
}

/// A credentials file, as it was last read.
pub(super) struct CredentialsFile {
    path: PathBuf,
    /// Empty if the file could not be read.
    text: String,
    read_at: Instant,
}

impl std::fmt::Debug for CredentialsFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CredentialsFile").field("path", &self.path).finish_non_exhaustive()
    }
}

impl GoogleLogin {
    /// Reads the credentials in a file, or finds them where all clients of Google look.
    pub(crate) fn read(file: Option<&Path>) -> Result<Self, BoxError> {
        let Some(path) = file.map(Path::to_owned).or_else(usual_file) else {
            return Ok(Self::new(GoogleCredentials::of_machine(), None));
        };
        let failed = |error: BoxError| format!("`{}` has no credentials: {error}", path.display());
        let text = fs::read_to_string(&path).map_err(|error| failed(error.into()))?;
        let credentials = GoogleCredentials::parse(&text).map_err(failed)?;
        Ok(Self::new(credentials, Some(CredentialsFile { path, text, read_at: Instant::now() })))
    }

    pub(super) fn new(credentials: GoogleCredentials, file: Option<CredentialsFile>) -> Self {
        Self(Mutex::new(CurrentCredentials { credentials: Arc::new(credentials), file }))
    }

    /// Returns the current credentials.
    pub(crate) fn credentials(&self) -> Arc<GoogleCredentials> {
        self.0.lock().refreshed(READ_EVERY)
    }

    /// Drops a token that Google rejected with 401. Returns whether the next request gets another
    /// one.
    pub(crate) async fn reject(&self, token: &HeaderValue) -> bool {
        let credentials = self.0.lock().refreshed(Duration::ZERO);
        credentials.tokens.reject(token).await
    }
}

impl CurrentCredentials {
    /// Returns the credentials, after reading their file if that was last done `age` ago.
    fn refreshed(&mut self, age: Duration) -> Arc<GoogleCredentials> {
        if let Some(file) = self.file.as_mut().filter(|file| file.read_at.elapsed() >= age)
            && let Some(changed) = file.read_if_changed()
        {
            let file = file.path.display();
            match changed {
                Ok(credentials) => {
                    tracing::info!(%file, "reloaded the credentials for Google Cloud Storage");
                    self.credentials = Arc::new(credentials);
                }
                Err(error) => {
                    tracing::warn!(%file, %error, "cannot reload the credentials for Google Cloud Storage; keeping the previous ones");
                }
            }
        }
        Arc::clone(&self.credentials)
    }
}

impl CredentialsFile {
    fn read_if_changed(&mut self) -> Option<Result<GoogleCredentials, BoxError>> {
        self.read_at = Instant::now();
        let read = fs::read_to_string(&self.path);
        let text = read.as_deref().unwrap_or_default();
        if text == self.text {
            return None;
        }
        text.clone_into(&mut self.text);
        Some(read.map_err(BoxError::from).and_then(|text| GoogleCredentials::parse(&text)))
    }
}

/// Returns the file that the environment names, or that `gcloud` writes.
fn usual_file() -> Option<PathBuf> {
    let named = env::var_os("GOOGLE_APPLICATION_CREDENTIALS").filter(|path| !path.is_empty());
    named.map(PathBuf::from).or_else(|| {
        let home = env::var_os("HOME")?;
        let file = Path::new(&home).join(".config/gcloud/application_default_credentials.json");
        file.is_file().then_some(file)
    })
}

#[cfg(test)]
mod tests {
    use zot_services::GoogleStorage;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_changed_file_is_reloaded_unless_it_is_invalid() {
        let server = GoogleStorage::start("images");
        let login = GoogleLogin::read(Some(&server.key_file())).unwrap();
        let first = login.credentials();
        fs::write(server.key_file(), "{").unwrap();
        tokio::time::advance(READ_EVERY).await;
        assert!(Arc::ptr_eq(&first, &login.credentials()));
        server.rotate_key();
        tokio::time::advance(READ_EVERY).await;
        assert!(!Arc::ptr_eq(&first, &login.credentials()));
    }
}
