//! `zot in-use`: reports the images that a fleet uses, and shows where they run.

mod api_server;
mod kubernetes;
mod reference_list;
mod used_images;
mod workloads;

use std::path::PathBuf;

use anyhow::ensure;
use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::{Value, json};

use self::{
    api_server::ApiServer,
    kubernetes::{ClusterImages, KubernetesArguments},
    used_images::UsedImages,
    workloads::WorkloadFilters,
};
use crate::{
    ApiCommand,
    client::ApiClient,
    report::{CommandReport, cell, entries, given},
};

/// The commands on images in use.
#[derive(Debug, Subcommand)]
pub enum InUseCommand {
    /// Report a list of images. It replaces the source's previous report.
    Report {
        #[command(flatten)]
        report: ReportArguments,
        /// The file, or `-` for standard input. It has entries such as `registry.example/app:v1` or
        /// `WORKLOAD=REFERENCE`, separated by lines, spaces or commas.
        file: PathBuf,
    },
    /// Report the images of a Kubernetes cluster's pods and workload templates.
    Kubernetes {
        #[command(flatten)]
        report: ReportArguments,
        #[command(flatten)]
        cluster: KubernetesArguments,
    },
    /// List the sources, with the time of their last report.
    Sources,
    /// Remove a source. Its images stay only for the grace period, so to replace a source, report under
    /// the new name first.
    RemoveSource {
        /// The source.
        source: String,
    },
    /// List the workloads that use an image, have a vulnerability, or fail a pull policy.
    Workloads(WorkloadFilters),
    /// Delete a tag or a manifest although it is in use. Its workloads cannot pull it any more.
    ForceDelete {
        /// The image. A digest deletes the manifest with all its tags.
        #[arg(value_name = "REPOSITORY:TAG|REPOSITORY@DIGEST")]
        image: String,
    },
}

/// The arguments of every kind of report.
#[derive(Debug, Args)]
pub struct ReportArguments {
    /// The name of the source, such as `prod-eu`. It belongs to the login that reports it first.
    source: String,
    /// Report even if there is no image. An empty list usually comes from a command that failed.
    #[arg(long)]
    allow_empty: bool,
    /// Print the report, and send nothing.
    #[arg(long)]
    dry_run: bool,
}

impl ApiCommand for InUseCommand {
    fn run(&self, client: &ApiClient) -> anyhow::Result<CommandReport> {
        match self {
            Self::Report { report, file } => {
                // The list may be older than this process, so it gets no ticket.
                report.send(
                    client,
                    &reference_list::read(file, client.has_read_stdin)?,
                    Value::Null,
                )
            }
            Self::Kubernetes { report, cluster } => {
                let (server, ticket) = (ApiServer::new(&cluster.server)?, report.begin(client));
                report.send(client, &client.runtime.block_on(cluster.list_images(&server))?, ticket)
            }
            Self::Sources => list_sources(client),
            Self::RemoveSource { source } => {
                let removed = client.call(Method::DELETE, &["in-use", "sources", source]).send()?;
                Ok(CommandReport::line(removed, &format!("removed source {source}")))
            }
            Self::Workloads(filters) => filters.list(client),
            Self::ForceDelete { image } => {
                let call = client.call(Method::DELETE, &["in-use", "images"]);
                let deleted = call.query("image", Some(image)).send()?;
                Ok(CommandReport::line(deleted, &format!("deleted {image}")))
            }
        }
    }
}

fn list_sources(client: &ApiClient) -> anyhow::Result<CommandReport> {
    let sources = client.get(&["in-use", "sources"])?["sources"].take();
    let heading =
        ["SOURCE", "STATE", "LAST REPORT", "IMAGES", "NOT PULLABLE", "REPORTER", "REPOSITORIES"];
    let mut report = CommandReport::table(sources, heading, |source| {
        let [name, time, images, missing, reporter] =
            ["name", "reportedAt", "images", "missing", "reporter"].map(|key| &source[key]);
        let state = if time.is_null() { "no report yet" } else { "ok" };
        let state = if source["silent"] == true { "silent" } else { state };
        let state = json!(if source["scope"][0].is_null() { "revoked" } else { state });
        let scope: Value = entries(&source["scope"]).map(|it| it["pattern"].clone()).collect();
        [name, &state, time, images, missing, reporter, &scope].map(cell)
    });
    for source in entries(&report.json) {
        for image in entries(&source["missingImages"]).map(cell) {
            report.text +=
                &format!("{}: {image} is running, but no longer pullable\n", cell(&source["name"]));
        }
    }
    Ok(report)
}

impl ReportArguments {
    /// Returns the ticket that proves to the registry that the list is not older than this call.
    fn begin(&self, client: &ApiClient) -> Value {
        if self.dry_run {
            return Value::Null;
        }
        let call = client.call(Method::POST, &["in-use", "sources", &self.source, "listings"]);
        // While one node is down, a report without a ticket still protects the images of the others.
        // Any lasting error comes again with the report.
        call.send().map(|mut listing| listing["ticket"].take()).unwrap_or_default()
    }

    fn send(
        &self,
        client: &ApiClient,
        images: &UsedImages,
        ticket: Value,
    ) -> anyhow::Result<CommandReport> {
        let (source, images) = (&self.source, images.to_json());
        ensure!(
            self.allow_empty || !images.is_empty(),
            "found no image, and reported nothing: if the source really uses none, add `--allow-empty`"
        );
        let mut report = given([("ticket", ticket)]);
        report["images"] = images.into();
        if self.dry_run {
            let text = format!("{report:#}\n");
            return Ok(CommandReport::new(report, text));
        }
        let outcome =
            client.call(Method::PUT, &["in-use", "sources", source]).body(&report).send()?;
        let [accepted, restored, missing, ignored] =
            ["accepted", "restored", "missing", "ignored"].map(|key| cell(&outcome[key]));
        let line = format!(
            "reported {source}: {accepted} accepted, {restored} restored, {missing} not pullable, {ignored} ignored"
        );
        Ok(CommandReport::line(outcome, &line))
    }
}

/// Reads any bytes as a list of references, and as a Kubernetes object. For the fuzzer.
#[doc(hidden)]
pub fn fuzz_image_lists(input: &[u8]) {
    drop(reference_list::parse(input));
    if let Ok(object) = serde_json::from_slice(input) {
        let mut cluster = ClusterImages::default();
        cluster.add("Pod", &object);
        cluster.images.to_json();
    }
}
