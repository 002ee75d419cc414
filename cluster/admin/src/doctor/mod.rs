//! The judgement of `zot doctor`, without any I/O. Each process reports the findings that it can make
//! by itself, and a [`HealthDiagnosis`](crate::HealthDiagnosis) adds those that come from comparing processes.

mod checks;
mod diagnosis;
mod nodes;
#[cfg(test)]
mod tests;

pub use checks::HealthCheck;
pub use nodes::{MissingReport, NodeResponse};
