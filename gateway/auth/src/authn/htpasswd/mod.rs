//! Users of an htpasswd file, which is reloaded when it changes.

mod hash;
mod users;

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use zot_config::{
    ConfigProblem, KeyPath, Secret,
    http::{HttpConfig, auth::HtpasswdConfig},
    text::to_utf8,
};
use zot_macros::boxed;
use zot_runtime::{file_watch::FileWatch, tasks::BackgroundTasks, telemetry::chain};

use self::users::{HtpasswdUsers, InvalidHtpasswdLine};
use super::hashing::PasswordHashPool;
use crate::identity::{
    AuthenticatedUser, CredentialKind, CredentialVerdict, HtpasswdRoster, PasswordFingerprints,
    PasswordSource,
};

/// The largest file, in bytes: tens of thousands of users.
const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// The maximum number of unusable lines that the log names.
const COMPLAINTS_LOGGED_MAX: usize = 20;

/// The users of a file.
#[derive(Debug)]
pub struct HtpasswdFile(Arc<UserFile>);

/// The htpasswd file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("read htpasswd file `{}`", path.display())]
pub struct HtpasswdError {
    /// The file.
    path: PathBuf,
    /// The error of the system.
    #[source]
    source: io::Error,
}

/// What it means that the file does not exist at the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingHtpasswd {
    /// The start fails, as with zot.
    Fails,
    /// Nobody can log in until it appears. Distribution starts without the file too.
    HasNoUsers,
}

impl MissingHtpasswd {
    /// The meaning in a configuration.
    pub(crate) fn of(http: &HttpConfig) -> Self {
        if http.imitates_distribution() { Self::HasNoUsers } else { Self::Fails }
    }

    /// Whether `error` only means that there are no users yet, which is logged.
    fn tolerates(self, error: &HtpasswdError) -> bool {
        let is_tolerated =
            self == Self::HasNoUsers && error.source.kind() == io::ErrorKind::NotFound;
        if is_tolerated {
            tracing::warn!(path = %error.path.display(), "the htpasswd file does not exist, so nobody can log in: create it with `zot user add` or `htpasswd -B`");
        }
        is_tolerated
    }
}

/// The content of the file, as of the last successful read.
#[derive(Debug)]
struct UserFile {
    path: PathBuf,
    users: ArcSwap<HtpasswdUsers>,
    /// The number of times that `users` was replaced. It grows after the replacement.
    version: AtomicU64,
    roster: Arc<HtpasswdRoster>,
    changes: Arc<FileWatch>,
    hashing: PasswordHashPool,
}

impl HtpasswdFile {
    /// Reads the file, and checks for changes every `poll`. If the changed file cannot be read, the
    /// previous users stay valid.
    ///
    /// # Errors
    /// The file cannot be read, or is too large.
    pub fn open(
        path: PathBuf,
        missing: MissingHtpasswd,
        poll: Duration,
        tasks: &BackgroundTasks,
    ) -> Result<Self, HtpasswdError> {
        let file = Arc::new(UserFile {
            changes: Arc::new(FileWatch::new(vec![path.clone()])),
            users: ArcSwap::default(),
            version: AtomicU64::new(0),
            roster: Arc::default(),
            hashing: PasswordHashPool::new(),
            path,
        });
        match file.read() {
            Err(error) if missing.tolerates(&error) => {
                file.roster.update(PasswordFingerprints::new());
            }
            read => read?,
        }
        let watched = Arc::clone(&file);
        let watch =
            Arc::clone(&file.changes).watch(poll, tasks.stop(), move || watched.read_again());
        tasks.spawn("watch-htpasswd", watch);
        Ok(Self(file))
    }

    /// The users of the file, for API keys and sessions that end with their user.
    pub(crate) fn roster(&self) -> Arc<HtpasswdRoster> {
        Arc::clone(&self.0.roster)
    }
}

/// Warns of lines that cannot be used. `zot-config` reports files that cannot be read.
pub(crate) fn check(settings: &HtpasswdConfig, missing: MissingHtpasswd) -> Option<ConfigProblem> {
    let path = &settings.path;
    match contents(path) {
        Ok(text) => {
            let (users, complaints) = HtpasswdUsers::parse(&text);
            complain(path, &users, &complaints);
            None
        }
        Err(error)
            if missing.tolerates(&error) || error.source.kind() != io::ErrorKind::FileTooLarge =>
        {
            None
        }
        Err(error) => Some(ConfigProblem {
            path: KeyPath::of("http.auth.htpasswd.path"),
            message: chain(&error).to_string(),
        }),
    }
}

impl UserFile {
    fn read(&self) -> Result<(), HtpasswdError> {
        let (mut users, complaints) = HtpasswdUsers::parse(&contents(&self.path)?);
        complain(&self.path, &users, &complaints);
        // First, so that the roster knows of a reused name before its new user can log in.
        self.roster.update(std::mem::take(&mut users.fingerprints));
        self.users.store(Arc::new(users));
        self.version.fetch_add(1, Ordering::AcqRel);
        Ok(())
    }

    fn read_again(&self) {
        let path = self.path.display();
        match self.read() {
            Ok(()) => {
                tracing::info!(%path, users = self.users.load().usable(), "reloaded the htpasswd file")
            }
            Err(error) => {
                tracing::warn!(%path, error = %chain(&error), "could not read the htpasswd file: its previous users stay valid");
            }
        }
    }
}

fn complain(path: &Path, users: &HtpasswdUsers, complaints: &[InvalidHtpasswdLine]) {
    let path = path.display();
    for InvalidHtpasswdLine { line, reason } in complaints.iter().take(COMPLAINTS_LOGGED_MAX) {
        tracing::warn!(%path, line, error = %reason, "line {line} of the htpasswd file cannot be used");
    }
    if let Some(more) = complaints.len().checked_sub(COMPLAINTS_LOGGED_MAX).filter(|more| *more > 0)
    {
        tracing::warn!(%path, more, "{more} more lines of the htpasswd file cannot be used");
    }
    if users.usable() == 0 {
        tracing::warn!(%path, "the htpasswd file has no user who can log in");
    }
}

fn contents(path: &Path) -> Result<Vec<u8>, HtpasswdError> {
    let failed = |source| HtpasswdError { path: path.to_owned(), source };
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(failed)?;
    if u64::try_from(bytes.len()).is_ok_and(|length| length <= FILE_BYTES_MAX) {
        return Ok(to_utf8(&bytes));
    }
    Err(failed(io::Error::new(
        io::ErrorKind::FileTooLarge,
        format!("larger than {FILE_BYTES_MAX} bytes"),
    )))
}

#[boxed]
impl PasswordSource for HtpasswdFile {
    async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
        let users = self.0.users.load_full();
        let Some((hash, own)) = users.hash_for(user) else { return CredentialVerdict::Wrong };
        if !hash.takes(password.reveal()) {
            return CredentialVerdict::Wrong;
        }
        let (hash, password) = (hash.clone(), password.clone());
        match self.0.hashing.run(move || hash.verify(password.reveal())).await {
            Ok(true) if own => CredentialVerdict::Proved(AuthenticatedUser::of_user(
                user,
                CredentialKind::Htpasswd,
            )),
            Ok(_) => CredentialVerdict::Wrong,
            Err(error) => error.into(),
        }
    }

    fn version(&self) -> u64 {
        self.0.version.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests;
