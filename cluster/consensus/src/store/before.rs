//! A hook that the caller runs before a node writes to its disk.

use std::{fmt, sync::Arc};

/// A function that a node calls before each write to its directory. It may wait for the disk, for
/// example to free space there.
#[derive(Clone, Default)]
pub struct BeforeWrites(Option<Arc<dyn Fn() + Send + Sync>>);

impl BeforeWrites {
    /// Calls `prepare` before each write.
    pub fn call(prepare: impl Fn() + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(prepare)))
    }

    pub(super) fn prepare(&self) {
        if let Some(prepare) = &self.0 {
            prepare();
        }
    }
}

impl fmt::Debug for BeforeWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("BeforeWrites").field(&self.0.is_some()).finish()
    }
}
