//! Calls that only Linux has, and their portable fallbacks.
//!
//! Other crates use only what every Unix has, and get the rest from [`current`]. The portable
//! implementation is compiled on Linux too, where the same tests run against both.
//! `ZOT_PORTABLE_OS=1` selects it for a whole process.
//!
//! | file | content |
//! |---|---|
//! | `interface.rs` | the [`Os`] trait: what callers can rely on |
//! | `files.rs` | replaces files durably, on every system |
//! | `linux/` | zero-copy I/O, `syncfs`, `/proc` and control groups |
//! | `portable/` | the fallbacks, for macOS |

mod files;
mod interface;
#[cfg(target_os = "linux")]
mod linux;
mod portable;
#[cfg(test)]
mod tests;

use std::{env, sync::LazyLock};

pub use self::{
    files::{replace_file, sync_name},
    interface::{Os, ProcessLimits, ProcessUsage, ShortPath, SplicePipe},
};

#[cfg(target_os = "linux")]
const NATIVE: &dyn Os = &linux::Linux;
#[cfg(not(target_os = "linux"))]
const NATIVE: &dyn Os = &portable::Portable;

/// Returns the implementation that this process uses.
pub fn current() -> &'static dyn Os {
    static IS_PORTABLE: LazyLock<bool> =
        LazyLock::new(|| env::var_os("ZOT_PORTABLE_OS").is_some_and(|value| value == "1"));
    if *IS_PORTABLE { &portable::Portable } else { NATIVE }
}
