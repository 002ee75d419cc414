//! `zot in-use`: reports the images that a fleet uses, and shows where they run.

mod api_server;
mod kubernetes;
mod reference_list;
mod used_images;
mod workloads;

use std::{path::PathBuf, time::Instant};

use anyhow::{anyhow, ensure};
use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::json;
use zot_admin::ImageReference;

use self::{
    kubernetes::{ClusterImages, KubernetesArguments},
    used_images::UsedImages,
    workloads::WorkloadFilters,
};
use crate::{
    ApiCommand,
    client::ApiClient,
    report::{CommandReport, cell},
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
    /// Remove a source. It no longer protects images or pauses retention.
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
        let began = Instant::now();
        match self {
            Self::Report { report, file } => {
                report.send(client, &reference_list::read(file, client.has_read_stdin)?, began)
            }
            Self::Kubernetes { report, cluster } => {
                report.send(client, &client.runtime.block_on(cluster.list_images())?, began)
            }
            Self::Sources => {
                let sources = client.get(&["in-use", "sources"])?["sources"].take();
                let heading = ["SOURCE", "STATE", "LAST REPORT", "IMAGES", "REPORTER", "REPOSITORIES"];
                Ok(CommandReport::table(sources, heading, |source| {
                    ["name", "state", "reportedAt", "images", "owner", "repositories"]
                        .map(|key| cell(&source[key]))
                }))
            }
            Self::RemoveSource { source } => {
                let removed = client.call(Method::DELETE, &["in-use", "sources", source]).send()?;
                Ok(CommandReport::line(removed, &format!("removed source {source}")))
            }
            Self::Workloads(filters) => filters.list(client),
            Self::ForceDelete { image } => {
                let ImageReference { repository, reference } =
                    image.parse().map_err(|error| anyhow!("image {image:?}: {error}"))?;
                let call = client.call(Method::DELETE, &["in-use", "images"]);
                let call = call.query("repository", Some(repository.as_str()));
                let deleted = call.query("reference", Some(&reference.to_string())).send()?;
                Ok(CommandReport::line(deleted, &format!("deleted {image}")))
            }
        }
    }
}

impl ReportArguments {
    /// Sends the images that were in use when the listing `began`.
    fn send(
        &self,
        client: &ApiClient,
        images: &UsedImages,
        began: Instant,
    ) -> anyhow::Result<CommandReport> {
        let (source, images) = (&self.source, images.to_json());
        ensure!(
            self.allow_empty || !images.is_empty(),
            "found no image, and reported nothing: if the source really uses none, add `--allow-empty`"
        );
        let age_ms = zot_timing::milliseconds(began.elapsed());
        let report = json!({ "ageMilliseconds": age_ms, "images": images });
        if self.dry_run {
            let text = format!("{report:#}\n");
            return Ok(CommandReport::new(report, text));
        }
        let outcome = client.call(Method::PUT, &["in-use", "sources", source]).body(&report).send()?;
        let [protected, restored, missing, ignored] =
            ["protected", "restored", "missing", "ignored"].map(|key| cell(&outcome[key]));
        let line = format!(
            "reported {source}: {protected} protected, {restored} restored, {missing} not pullable, {ignored} ignored"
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
