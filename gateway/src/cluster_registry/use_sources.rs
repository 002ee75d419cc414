//! The sources of images in use. With local storage, every member stores every report.

use std::{collections::BTreeMap, iter, sync::Arc};

use futures::future::join_all;
use zot_cluster::MemberStorage;
use zot_contract::{CallContext, CallEffect, MISSING_IMAGES_MAX, Result, UseReport, UseSource};

use super::{ClusterRegistry, members::MemberBackend, unavailable};

impl ClusterRegistry {
    /// Sends a report to every store.
    pub(super) async fn send_report(
        &self,
        cx: &CallContext,
        report: &UseReport,
    ) -> Result<Option<UseSource>> {
        let send = |node: Arc<MemberBackend>, cx: CallContext| async move {
            Ok(Vec::from_iter(node.report_use(&cx, report).await?))
        };
        Ok(self.call_each_store(cx, CallEffect::Change, &send).await?.pop())
    }

    /// Returns the sources that any store has.
    pub(super) async fn use_sources(&self, cx: &CallContext) -> Result<Vec<UseSource>> {
        let list = |node: Arc<MemberBackend>, cx: CallContext| async move {
            node.list_use_sources(&cx).await
        };
        self.call_each_store(cx, CallEffect::Read, &list).await
    }

    async fn call_each_store<F>(
        &self,
        cx: &CallContext,
        effect: CallEffect,
        call: &(impl Fn(Arc<MemberBackend>, CallContext) -> F + Send + Sync),
    ) -> Result<Vec<UseSource>>
    where
        F: Future<Output = Result<Vec<UseSource>>> + Send,
    {
        let placement = &self.directory.placement()?;
        let mut owners: Vec<_> = placement.view().owners().collect();
        if placement.view().storage == MemberStorage::Shared {
            let first = self.members.turn() % owners.len().max(1);
            owners.rotate_left(first);
            let candidates = self.candidates(placement, owners.into_iter(), effect)?;
            return self.call_candidates(placement, cx, candidates, effect, call).await;
        }
        if owners.is_empty() {
            return Err(unavailable("no storage node can own repositories at the moment"));
        }
        let mut calls = Vec::new();
        for owner in owners {
            let candidates = self.candidates(placement, iter::once(owner), effect);
            calls.push(async move {
                self.call_candidates(placement, cx, candidates?, effect, call).await
            });
        }
        // A member that is down must not keep a report from the others.
        let mut merged = BTreeMap::new();
        for sources in join_all(calls).await {
            for source in sources? {
                merged
                    .entry(source.name.clone())
                    .and_modify(|sum| add(sum, &source))
                    .or_insert(source);
            }
        }
        Ok(merged.into_values().collect())
    }
}

/// Each member restores and misses only the images of its own repositories.
fn add(sum: &mut UseSource, part: &UseSource) {
    sum.reported_unix_ms = sum.reported_unix_ms.min(part.reported_unix_ms);
    // A change that has missed a member must not look complete.
    if sum.scope != part.scope {
        sum.scope.extend_from_slice(&part.scope);
    }
    sum.is_silent |= part.is_silent;
    sum.restored += part.restored;
    sum.missing += part.missing;
    sum.missing_images.extend_from_slice(&part.missing_images);
    sum.missing_images.sort();
    sum.missing_images.truncate(MISSING_IMAGES_MAX);
}
