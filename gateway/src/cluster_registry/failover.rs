//! Routes a call to the member that can serve it.

use std::{any::Any, future, pin::pin, sync::Arc, time::Duration};

use futures::future::{BoxFuture, select_all};
use tokio::time::{Instant, sleep};
use zot_cluster::{Member, MemberState, MemberStorage, RepositoryPlacement};
use zot_contract::{
    CallContext, CallEffect, CallRouting, OperationAttempt, OperationId, OutOfReach, RegistryError,
    Result, UserName,
};
use zot_oci::RepositoryName;
use zot_rpc::UnreachablePeer;
use zot_runtime::fairness::{FlowClass, RequestFlow};

use super::{
    ClusterRegistry,
    members::{MemberBackend, MemberHealth},
    read_window::ReadWindow,
    unavailable,
};

/// The maximum number of members that one call is tried with.
const TRIED_MAX: usize = 3;

/// How long a member may take to learn of a view that this gateway knows already.
const NEWS_WITHIN: Duration = Duration::from_secs(2);
/// The pause until such a member is asked again.
const NEWS_PAUSE: Duration = Duration::from_millis(50);

/// The subject of a call, which decides the owner.
#[derive(Debug, Clone, Copy)]
pub(super) enum OwnerKey<'a> {
    Repository(&'a RepositoryName),
    User(&'a UserName),
}

impl<'a> From<&'a RepositoryName> for OwnerKey<'a> {
    fn from(repository: &'a RepositoryName) -> Self {
        Self::Repository(repository)
    }
}

impl<'a> From<&'a UserName> for OwnerKey<'a> {
    fn from(user: &'a UserName) -> Self {
        Self::User(user)
    }
}

/// A member to try, and whether it should serve a repository that it does not own.
pub(super) struct MemberCandidate {
    backend: Arc<MemberBackend>,
    failover: bool,
    prospect: MemberHealth,
}

/// A response of any type. Failover is compiled once, and not for each of the forty calls.
type AnyResponse = Box<dyn Any + Send>;

/// A call to one member, which yields its response and the member.
type MemberAttempt<'a> = BoxFuture<'a, (Result<AnyResponse>, Arc<MemberBackend>)>;

/// Starts the attempts of a call.
type MemberCall<'a> =
    dyn Fn(Arc<MemberBackend>, CallContext) -> MemberAttempt<'a> + Send + Sync + 'a;

impl ClusterRegistry {
    /// Returns the response of the owner, or of the next member if the owner cannot be reached. If
    /// the repository moved, tries once more with the newer view. If the owner has not learnt yet
    /// that it moved, waits for that.
    ///
    /// `call` must be safe to repeat, or fail by itself when it is not. Where other members may
    /// make the same change, all attempts name it alike, so that it happens once.
    pub(super) async fn call_owner<T, F>(
        &self,
        cx: &CallContext,
        about: impl Into<OwnerKey<'_>> + Send,
        act: CallEffect,
        call: impl Fn(Arc<MemberBackend>, CallContext) -> F + Send + Sync,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send,
    {
        self.try_owner(cx, about.into(), act, &erase(&call)).await.map(downcast)
    }

    async fn try_owner(
        &self,
        cx: &CallContext,
        about: OwnerKey<'_>,
        act: CallEffect,
        call: &MemberCall<'_>,
    ) -> Result<AnyResponse> {
        let mut placement = self.directory.placement()?;
        let cx = &match act {
            CallEffect::Change if placement.view().storage == MemberStorage::Shared => {
                attempting(cx)
            }
            CallEffect::Change | CallEffect::Read => cx.clone(),
        };
        let is_counted = act == CallEffect::Read
            && !cx.allows_stale
            && RequestFlow::current().class != FlowClass::Exempt;
        let begun = Instant::now();
        let moved = loop {
            let mut candidates = self.candidates_for(cx, &placement, about, act)?;
            let first = candidates.first().filter(|_| is_counted).map(|it| Arc::clone(&it.backend));
            let window = first.as_ref().map(|backend| &backend.reads);
            let mut permit = window.and_then(ReadWindow::try_enter);
            if let Some(window) = window.filter(|_| permit.is_none()) {
                permit = Some(window.enter().await?);
                // The owner may have failed meanwhile.
                placement = self.directory.placement()?;
                candidates = self.candidates_for(cx, &placement, about, act)?;
            }
            let trying = pin!(self.try_candidates(&placement, cx, candidates, act, call));
            let response = match window.zip(permit) {
                Some((window, permit)) => window.run(permit, trying).await,
                None => trying.await,
            };
            match response {
                Err(RegistryError::Moved { view })
                    if view < placement.view().number && begun.elapsed() < NEWS_WITHIN =>
                {
                    sleep(NEWS_PAUSE).await
                }
                Err(RegistryError::Moved { view }) => break view,
                answer => return answer,
            }
        };
        let newer = self.directory.reach(moved).await?;
        let mut candidates = self.candidates_for(cx, &newer, about, act)?;
        // The move is followed once. If the repository moves again, any member that reaches the
        // stores serves it.
        candidates.iter_mut().for_each(|candidate| candidate.failover = true);
        match self.try_candidates(&newer, &cx.clone().again(), candidates, act, call).await {
            Err(RegistryError::Moved { .. }) => {
                Err(unavailable("the repository or user has moved twice during the request"))
            }
            answer => answer,
        }
    }

    /// Returns the first response of some members.
    ///
    /// A member that falls silent is tried last from then on. A read then also goes to the next
    /// member, and the first response counts. A response that only says that a member is
    /// unavailable does not count while another member may still respond.
    ///
    /// If a member does not reach a store, the next one is asked, unless it did not reach it
    /// either: then the store is down, and more attempts would only let the client wait.
    pub(super) async fn call_candidates<T, F>(
        &self,
        placement: &RepositoryPlacement,
        cx: &CallContext,
        candidates: Vec<MemberCandidate>,
        act: CallEffect,
        call: &(impl Fn(Arc<MemberBackend>, CallContext) -> F + Send + Sync),
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send,
    {
        self.try_candidates(placement, cx, candidates, act, &erase(call)).await.map(downcast)
    }

    async fn try_candidates(
        &self,
        placement: &RepositoryPlacement,
        cx: &CallContext,
        candidates: Vec<MemberCandidate>,
        act: CallEffect,
        call: &MemberCall<'_>,
    ) -> Result<AnyResponse> {
        let mut failed = unavailable("no storage node can own repositories at the moment");
        let mut asked = Vec::new();
        let mut candidates = candidates.into_iter();
        let mut cx = cx.clone();
        loop {
            let next = candidates.next();
            if next.is_none() && asked.is_empty() {
                if UnreachablePeer::caused(&failed) && self.members.are_all_lost(placement.view()) {
                    self.directory.lose();
                }
                return Err(failed);
            }
            let newest = next.as_ref().map(|candidate| Arc::clone(&candidate.backend));
            if let Some(MemberCandidate { backend, failover, .. }) = next {
                let routed =
                    cx.clone().routed(CallRouting { view: placement.view().number, failover });
                asked.push(call(backend, routed));
                cx = cx.again();
            }
            let silence = silence(newest, act);
            tokio::pin!(silence);
            loop {
                let answered = tokio::select! {
                    answered = first(&mut asked) => answered,
                    () = &mut silence => break,
                };
                match answered {
                    Some((Err(error), backend)) if UnreachablePeer::caused(&error) => {
                        if let Some(why) = UnreachablePeer::disbelief(&error) {
                            self.directory.note_refusal(&backend.address, why);
                        }
                        backend.lose();
                        failed = error;
                        break;
                    }
                    // The next member may have the content in memory.
                    Some((Err(error), _)) if cx.allows_stale && OutOfReach::caused(&error) => {
                        failed = error;
                        break;
                    }
                    Some((answer, _)) if cx.allows_stale => return answer,
                    Some((Err(error), backend)) if OutOfReach::caused(&error) => {
                        backend.find();
                        backend.cut_off();
                        let is_next_better = candidates
                            .as_slice()
                            .first()
                            .is_some_and(|next| next.prospect == MemberHealth::Answer);
                        let is_store_down = OutOfReach::caused(&failed) || !is_next_better;
                        failed = error;
                        match is_store_down {
                            false => break,
                            true if asked.is_empty() => return Err(failed),
                            true => {}
                        }
                    }
                    Some((Err(error @ RegistryError::Unavailable { .. }), backend))
                        if !asked.is_empty() =>
                    {
                        backend.find();
                        failed = error;
                    }
                    Some((answer, backend)) => {
                        backend.find();
                        backend.reach_stores();
                        return answer;
                    }
                    None => break,
                }
            }
        }
    }

    fn candidates_for(
        &self,
        cx: &CallContext,
        placement: &RepositoryPlacement,
        about: OwnerKey<'_>,
        act: CallEffect,
    ) -> Result<Vec<MemberCandidate>> {
        match about {
            // These have served the repository, whether or not they reach the database now.
            OwnerKey::Repository(repository) if cx.allows_stale => {
                let members = placement.candidates(repository).take(TRIED_MAX);
                let mut candidates = self.candidates(placement, members, act)?;
                // The owner comes first if it responds, because it knows what was deleted.
                candidates.sort_by_key(|it| (it.prospect == MemberHealth::Silence, it.failover));
                Ok(candidates)
            }
            OwnerKey::Repository(repository) => {
                self.candidates(placement, placement.candidates(repository), act)
            }
            OwnerKey::User(user) => self.candidates(
                placement,
                placement.candidates_of_user(user.as_str()).into_iter(),
                act,
            ),
        }
    }

    /// Returns the members to try, in order. Those that did not respond lately, or did not reach a
    /// store, come last. With local storage only the owner can serve the call. With shared storage
    /// every member can, whatever the view says of it: the view stays as it is while most members
    /// are gone, and this gateway may reach a member that the others do not.
    pub(super) fn candidates<'a>(
        &self,
        placement: &'a RepositoryPlacement,
        members: impl Iterator<Item = &'a Member>,
        act: CallEffect,
    ) -> Result<Vec<MemberCandidate>> {
        let view = placement.view();
        let that_are = |state| view.members.iter().filter(move |member| member.state == state);
        let members: Vec<&Member> = match view.storage {
            MemberStorage::Shared => members
                .chain(that_are(MemberState::Draining))
                .chain(that_are(MemberState::Down))
                .collect(),
            MemberStorage::Local => members.take(1).collect(),
        };
        let (mut candidates, mut promising, mut undialable) =
            (Vec::with_capacity(TRIED_MAX), 0, None);
        for member in members {
            let backend = match self.members.backend(member, view) {
                Ok(backend) => backend,
                // The member advertises an invalid address. Calls that other members can serve must
                // not fail because of it.
                Err(error) => {
                    undialable = Some(error);
                    continue;
                }
            };
            let failover = undialable.is_some() || !candidates.is_empty();
            // Reads can go to the next member if the trial fails.
            let prospect = backend.prospect(act == CallEffect::Read && !failover);
            promising += usize::from(prospect == MemberHealth::Answer);
            candidates.push(MemberCandidate { backend, failover, prospect });
            if promising == TRIED_MAX {
                break;
            }
        }
        candidates.sort_by_key(|candidate| candidate.prospect);
        candidates.truncate(TRIED_MAX);
        match undialable {
            Some(error) if candidates.is_empty() => Err(error),
            _ => Ok(candidates),
        }
    }
}

/// Hides the type of a call's response, which [`downcast`] restores.
fn erase<'a, T, F>(
    call: &'a (impl Fn(Arc<MemberBackend>, CallContext) -> F + Sync),
) -> impl Fn(Arc<MemberBackend>, CallContext) -> MemberAttempt<'a> + Send + Sync
where
    T: Send + 'static,
    F: Future<Output = Result<T>> + Send,
{
    move |backend, cx| {
        Box::pin(async move {
            let response = call(Arc::clone(&backend), cx).await;
            (response.map(|response| Box::new(response) as AnyResponse), backend)
        })
    }
}

fn downcast<T: 'static>(response: AnyResponse) -> T {
    match response.downcast() {
        Ok(response) => *response,
        Err(_) => unreachable!("`erase` boxed a response of this type"),
    }
}

/// Returns the first response, or `None` if no member was asked. There are few members, so polling
/// all of them is cheaper than `FuturesUnordered`, which wakes another thread for each.
async fn first(
    asked: &mut Vec<MemberAttempt<'_>>,
) -> Option<(Result<AnyResponse>, Arc<MemberBackend>)> {
    if asked.is_empty() {
        return None;
    }
    let (answered, index, _) = select_all(asked.iter_mut()).await;
    drop(asked.remove(index));
    Some(answered)
}

/// Names the change that a call makes, unless its caller named it already.
fn attempting(cx: &CallContext) -> CallContext {
    let cx = cx.clone();
    if cx.operation.is_some() {
        cx
    } else {
        cx.attempting(OperationAttempt { id: OperationId::new(), again: false })
    }
}

/// Ends when the member that was asked last falls silent, if another one may then be tried.
async fn silence(asked: Option<Arc<MemberBackend>>, act: CallEffect) {
    if let Some(backend) = asked {
        backend.falls_silent().await;
        backend.lose();
        if act == CallEffect::Read {
            return;
        }
    }
    future::pending().await
}
