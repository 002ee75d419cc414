//! The version of the running binary, and the commit that it was built from.

use std::sync::OnceLock;

/// The version that all binaries share. Builds between two versions have the same one, and differ
/// in their commits.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Stands for the commit of a binary that has not named it, as in tests.
const UNKNOWN: &str = "unknown";

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Records the commit. Each `main` calls this first, because a library that knew the commit would
/// be compiled again after each one.
pub fn built_from(commit: &'static str) {
    // The first call counts: a binary has one `main`.
    COMMIT.set(commit).ok();
}

/// The abbreviated hash of the commit, with `-dirty` if files differed from it, or `unknown`.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or(UNKNOWN)
}

/// Version and commit in one, as other members and people see it: `0.1.0+88302612ae39`.
pub fn full() -> String {
    match commit() {
        UNKNOWN => VERSION.to_owned(),
        commit => format!("{VERSION}+{commit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_includes_the_first_registered_commit() {
        assert_eq!((commit(), full()), (UNKNOWN, VERSION.to_owned()));
        built_from("88302612ae39");
        built_from("another");
        assert_eq!((commit(), full()), ("88302612ae39", format!("{VERSION}+88302612ae39")));
    }
}
