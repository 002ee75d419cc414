//! Takes a process out of service while one of `http.maintenanceFiles` exists.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use zot_runtime::{
    file_watch::{FileWatch, RELOAD_POLL},
    tasks::BackgroundTasks,
};

/// Whether the process is out of service. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct MaintenanceMode(Arc<AtomicBool>);

impl MaintenanceMode {
    /// Checks the files now, and whenever they change.
    pub(crate) fn watch(files: &[PathBuf], tasks: &BackgroundTasks) -> Self {
        let mode = Self::default();
        if !files.is_empty() {
            let changes = Arc::new(FileWatch::new(files.to_vec()));
            mode.update(files);
            let (watched, files) = (mode.clone(), files.to_vec());
            let watch = changes.watch(RELOAD_POLL, tasks.stop(), move || watched.update(&files));
            tasks.spawn("watch-maintenance-files", watch);
        }
        mode
    }

    /// Whether a maintenance file exists.
    pub fn is_on(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    fn update(&self, files: &[PathBuf]) {
        let found = files.iter().find(|file| file.exists());
        match (self.0.swap(found.is_some(), Ordering::Relaxed), found) {
            (false, Some(file)) => {
                tracing::warn!(file = %file.display(), "a maintenance file exists: requests get 503 until it is removed");
            }
            (true, None) => tracing::info!("the maintenance file is gone: serving requests again"),
            _ => {}
        }
    }
}
