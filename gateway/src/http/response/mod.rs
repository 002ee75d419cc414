//! The parts of a response that do not depend on its resource.

pub(super) mod configured;
pub(super) mod cors;
pub(super) mod html;
pub(super) mod protect;
pub(super) mod render;
