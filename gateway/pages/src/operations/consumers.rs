//! The clients that use the gateway most.

use std::{ops::AddAssign, time::Duration};

use maud::{Markup, html};
use zot_timing::readable;

/// What a consumer's name stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConsumerKind {
    /// All robot accounts of a project.
    Project,
    /// A user or a robot account.
    Identity,
    /// The anonymous and unverified clients at an address.
    Address,
}

impl ConsumerKind {
    /// Returns the name on the page and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Project => "project",
            Self::Identity => "identity",
            Self::Address => "address",
        }
    }
}

/// The sums over a consumer's recent requests.
#[derive(Debug, Clone, Copy, Default)]
pub struct ConsumerUsage {
    /// The number of requests.
    pub requests: u64,
    /// The time until their responses began, without waits for the client.
    pub waited: Duration,
    /// The size of the response bodies.
    pub sent_bytes: u64,
}

impl AddAssign for ConsumerUsage {
    fn add_assign(&mut self, more: Self) {
        self.requests += more.requests;
        self.waited += more.waited;
        self.sent_bytes += more.sent_bytes;
    }
}

/// One of the largest consumers.
#[derive(Debug)]
pub struct TopConsumer {
    /// What the name stands for.
    pub kind: ConsumerKind,
    /// The project, login name or address.
    pub name: String,
    /// Its recent requests.
    pub usage: ConsumerUsage,
}

pub(super) fn top_consumers(consumers: &[TopConsumer], gateway: Option<&str>) -> Markup {
    html! {
        @if !consumers.is_empty() {
            h2 id="consumers" { "Top consumers" @if let Some(gateway) = gateway { " of " (gateway) } }
            p {
                "Requests in the last one to two minutes, by total waiting time."
                @if gateway.is_some() {
                    " " strong { "Requests to other gateways are not included." }
                    " For the whole cluster, sum the metric " code { "zot_top_consumer_wait_seconds" } "."
                }
            }
            div.wide {
                table.stack {
                    thead { tr { th { "Consumer" } th { "Requests" } th { "Average wait" } th { "Downloaded" } } }
                    tbody {
                        @for TopConsumer { kind, name, usage } in consumers {
                            tr {
                                td.name.long { (name) " " span.badge { (kind.name()) } }
                                td { span.narrow-only { "requests: " } (usage.requests) }
                                td { span.narrow-only { "average wait: " } (usage.waited.as_millis() / u128::from(usage.requests.max(1))) " ms" }
                                td { (readable::size(usage.sent_bytes)) }
                            }
                        }
                    }
                }
            }
        }
    }
}
