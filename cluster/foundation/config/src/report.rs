//! Collects problems and warnings, so that all are reported at once.

use std::cell::RefCell;
use std::collections::HashSet;
use std::fmt;

use crate::key_path::KeyPath;

/// A reason why a configuration cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigProblem {
    /// The setting.
    pub path: KeyPath,
    /// The problem, and how to solve it.
    pub message: String,
}

impl fmt::Display for ConfigProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path, self.message)
    }
}

/// A setting that works, but may not do what the user expects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigWarning {
    /// The setting.
    pub path: KeyPath,
    /// The effect that the setting has instead.
    pub message: String,
}

impl fmt::Display for ConfigWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path, self.message)
    }
}

/// Problems and warnings in the order in which they were found.
///
/// All checks share it by reference, so that none has to stop at the first problem.
#[derive(Debug, Default)]
pub(crate) struct ConfigReport {
    problems: RefCell<Vec<ConfigProblem>>,
    unreadable: RefCell<HashSet<KeyPath>>,
    warnings: RefCell<Vec<ConfigWarning>>,
}

impl ConfigReport {
    /// Runs a check by itself, and returns its problems without its warnings.
    pub(crate) fn problems_of(check: impl FnOnce(&Self)) -> Vec<ConfigProblem> {
        let report = Self::default();
        check(&report);
        report.problems.into_inner()
    }

    /// Adds the problem that a value cannot be read. Later checks use the default instead, so that
    /// they find other problems too.
    pub(crate) fn unreadable(&self, path: &KeyPath, message: impl Into<String>) {
        self.problem(path, message);
        self.unreadable.borrow_mut().insert(path.clone());
    }

    /// Adds a problem, unless the value could not be read: the check has seen its default then.
    pub(crate) fn problem(&self, path: &KeyPath, message: impl Into<String>) {
        if !self.unreadable.borrow().contains(path) {
            self.problems
                .borrow_mut()
                .push(ConfigProblem { path: path.clone(), message: message.into() });
        }
    }

    pub(crate) fn warning(&self, path: &KeyPath, message: impl Into<String>) {
        self.warnings
            .borrow_mut()
            .push(ConfigWarning { path: path.clone(), message: message.into() });
    }

    pub(crate) fn into_parts(self) -> (Vec<ConfigProblem>, Vec<ConfigWarning>) {
        (self.problems.into_inner(), self.warnings.into_inner())
    }
}
