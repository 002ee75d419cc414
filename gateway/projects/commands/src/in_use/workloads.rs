//! `zot in-use workloads`.

use clap::Args;
use reqwest::Method;
use serde_json::Value;

use crate::{
    client::ApiClient,
    report::{CommandReport, cell, entries, print_warnings},
};

/// The workloads to list. They must meet all conditions.
#[derive(Debug, Args)]
pub struct WorkloadFilters {
    /// Only those that use this repository or image.
    #[arg(value_name = "REPOSITORY[:TAG|@DIGEST]")]
    image: Option<String>,
    /// Only those with this vulnerability, such as `CVE-2024-3094`.
    #[arg(long, visible_alias = "cve", value_name = "ID")]
    vulnerability: Option<String>,
    /// Only those whose image a pull policy blocks, or would block without its `dryRun`.
    #[arg(long)]
    blocked: bool,
    /// Only those whose image the registry no longer has.
    #[arg(long)]
    missing: bool,
    /// Only those of this source.
    #[arg(long, value_name = "NAME")]
    source: Option<String>,
}

impl WorkloadFilters {
    pub(super) fn list(&self, client: &ApiClient) -> anyhow::Result<CommandReport> {
        let call = client
            .call(Method::GET, &["in-use", "workloads"])
            .query("image", self.image.as_deref())
            .query("vulnerability", self.vulnerability.as_deref())
            .query("source", self.source.as_deref())
            .flag("blocked", self.blocked)
            .flag("missing", self.missing)
            .query("limit", Some("10000"));
        let mut page = call.clone().send()?;
        print_warnings(&page);
        let mut workloads = Vec::new();
        loop {
            workloads.extend(entries(&page["workloads"]).cloned());
            let Some(cursor) = page["next"].as_str() else { break };
            page = call.clone().query("cursor", Some(cursor)).send()?;
        }
        let heading = ["SOURCE", "NAMESPACE", "KIND", "NAME", "CONTAINERS", "IMAGE", "NOTE"];
        Ok(CommandReport::table(Value::from(workloads), heading, |workload| {
            ["source", "namespace", "kind", "name", "containers", "image", "note"]
                .map(|key| cell(&workload[key]))
        }))
    }
}
