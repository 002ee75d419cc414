//! Image layouts that only a confirmed writer changes. Two registries that wrote them in turns
//! would each take the other's tags for its own lost ones.

use std::sync::Arc;

use zot_macros::boxed;
use zot_ports::layouts::{LayoutGate, LayoutStore, LayoutWrite, gated_layouts};
use zot_storage::Result;

use super::{GuardState, WriterGuard, unconfirmed};

#[derive(Debug)]
struct WriterGate {
    guard: Arc<WriterGuard>,
    /// Whether an observation of any age is enough.
    is_for_rescue: bool,
}

impl WriterGuard {
    /// Wraps `layouts`, so that each change needs [`WriterGuard::expect_sole_writer`].
    pub fn guard_layouts(self: &Arc<Self>, layouts: Arc<dyn LayoutStore>) -> Arc<dyn LayoutStore> {
        gated_layouts(layouts, WriterGate { guard: Arc::clone(self), is_for_rescue: false })
    }

    /// Wraps `layouts` for [rescued pushes](zot_storage::ImageLayouts::rescue_pushes_to). Without the
    /// database nothing can be confirmed, so it is enough that this process has joined, and has found
    /// no second writer since.
    pub fn guard_rescue(self: &Arc<Self>, layouts: Arc<dyn LayoutStore>) -> Arc<dyn LayoutStore> {
        gated_layouts(layouts, WriterGate { guard: Arc::clone(self), is_for_rescue: true })
    }
}

#[boxed]
impl LayoutGate for WriterGate {
    async fn admit(&self, _: LayoutWrite<'_>) -> Result<()> {
        if !self.is_for_rescue {
            return self.guard.expect_sole_writer().await;
        }
        let status = self.guard.status.borrow();
        match status.state() {
            GuardState::Conflict(conflict) => Err(conflict.into()),
            _ if status.has_joined => Ok(()),
            _ => unconfirmed("this process has not joined the other writers yet"),
        }
    }
}
