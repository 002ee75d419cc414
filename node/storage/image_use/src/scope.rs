//! The repositories that a source protects.

use std::{iter, sync::Arc, time::Duration};

use parking_lot::Mutex;
use zot_config::{PatternUse, RepositoryPattern};
use zot_contract::{ScopeRule, USE_SOURCES_MAX};
use zot_oci::RepositoryName;
use zot_ports::{Error, Result};
use zot_timing::ExpiringCache;

const COMPILED_FOR: Duration = Duration::from_secs(24 * 60 * 60);
const WHAT: &str = "scope of a source";

/// Compiled rules, each a pattern with its exceptions.
pub(crate) struct SourceScope(Vec<(RepositoryPattern, Vec<RepositoryPattern>)>);

impl SourceScope {
    pub(crate) fn covers(&self, name: &RepositoryName) -> bool {
        let matches = |pattern: &RepositoryPattern| pattern.matches(name.as_str());
        self.0.iter().any(|(pattern, except)| matches(pattern) && !except.iter().any(matches))
    }
}

/// Compiled scopes by their stored text.
pub(crate) struct ScopeCache(Mutex<ExpiringCache<String, Arc<SourceScope>>>);

impl ScopeCache {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(ExpiringCache::new(USE_SOURCES_MAX)))
    }

    pub(crate) fn compile(&self, stored: &str) -> Result<Arc<SourceScope>> {
        if let Some(scope) = self.0.lock().get(stored) {
            return Ok(Arc::clone(scope));
        }
        let compile = |text: &String| {
            RepositoryPattern::new(text, PatternUse::AccessRule)
                .map_err(|it| Error::damaged(WHAT, it))
        };
        let mut rules = Vec::new();
        for ScopeRule { pattern, except } in decode(stored)? {
            rules.push((compile(&pattern)?, except.iter().map(compile).collect::<Result<_>>()?));
        }
        let scope = Arc::new(SourceScope(rules));
        self.0.lock().insert(stored.to_owned(), Arc::clone(&scope), COMPILED_FOR);
        Ok(scope)
    }
}

pub(crate) fn encode(rules: &[ScopeRule]) -> String {
    let patterns =
        |rule: &ScopeRule| iter::once(&rule.pattern).chain(&rule.except).cloned().collect();
    serde_json::Value::Array(rules.iter().map(patterns).collect()).to_string()
}

pub(crate) fn decode(stored: &str) -> Result<Vec<ScopeRule>> {
    let rules: Vec<Vec<String>> =
        serde_json::from_str(stored).map_err(|it| Error::damaged(WHAT, it))?;
    let rules = rules.iter().filter_map(|patterns| patterns.split_first());
    Ok(rules
        .map(|(first, rest)| ScopeRule { pattern: first.clone(), except: rest.to_vec() })
        .collect())
}
