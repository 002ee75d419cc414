//! The members of the cluster with their shares of the repositories.

use maud::{Markup, html};
use zot_cluster::{ClusterState, MemberState};
use zot_oci::RepositoryName;

use crate::{link, storage_overview::StorageOverview};

/// The repositories of a lost member that are named.
const NAMED: usize = 10;

/// The members.
pub(super) fn cluster(overview: &StorageOverview, status: &ClusterState) -> Markup {
    let share = |node| overview.shares.get(&node).copied().unwrap_or_default();
    let reason = |node| {
        overview
            .processes
            .iter()
            .find(|process| process.node == Some(node))?
            .activity
            .as_ref()
            .err()
    };
    let mut members: Vec<_> = status.view.members.iter().collect();
    members.sort_by_key(|member| &member.name);
    let starts = members.iter().scan(0, |end, member| {
        let start = *end;
        *end += share(member.id);
        Some(start)
    });
    html! {
        h2 { "Cluster" }
        svg.bar viewBox="0 0 1000 28" preserveAspectRatio="none" role="img" aria-label="Members by their share of the repositories" {
            @for (number, (member, start)) in members.iter().zip(starts).enumerate() {
                rect class={ "tone" (number % 6) } x=(start) width=(share(member.id).saturating_sub(2)) height="28" {
                    title { (status.view.name_of(member.id)) ", " (percent(share(member.id))) }
                }
            }
        }
        div.wide {
            table.stack {
                thead { tr { th { "Member" } th { "State" } th { "Repositories" } th { "Address" } } }
                tbody {
                    @for (number, member) in members.iter().enumerate() {
                        tr {
                            td.name {
                                svg.mark viewBox="0 0 10 10" aria-hidden="true" { rect class={ "tone" (number % 6) } width="10" height="10" rx="2" {} }
                                (member.name)
                                @if status.leader == Some(member.id) { " " span.badge { "leader" } }
                            }
                            td.long {
                                span class=(if member.state == MemberState::Up { "added" } else { "removed" }) { (member.state) }
                                @if let Some(reason) = reason(member.id) { ": " (reason) }
                                @if let Some(lost) = overview.lost.get(&member.id) { (lost_with(lost)) }
                            }
                            td { (percent(share(member.id))) }
                            td { code { (member.address) } }
                        }
                    }
                }
            }
        }
        @if status.leader.is_none() { p.error role="alert" { "The cluster has no leader: a quorum of nodes must be up and reach each other." } }
    }
}

/// The repositories that are not there until a member returns.
fn lost_with(repositories: &[RepositoryName]) -> Markup {
    html! {
        details.more {
            summary { (repositories.len()) " repositories are unavailable until it returns" }
            ul.plain {
                @for name in repositories.iter().take(NAMED) { li { a href=(link::repository(name.as_str())) { (name) } } }
                @if repositories.len() > NAMED { li { "and " (repositories.len() - NAMED) " more" } }
            }
        }
    }
}

fn percent(share: u64) -> String {
    format!("{}.{} %", share / 10, share % 10)
}
