//! `zot in-use workloads`.

use clap::Args;
use reqwest::Method;
use serde_json::Value;
use zot_process::{output, table::align};

use crate::{
    client::ApiClient,
    report::{CommandReport, cell, entries},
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
}

impl WorkloadFilters {
    pub(super) fn list(&self, client: &ApiClient) -> anyhow::Result<CommandReport> {
        let call = client
            .call(Method::GET, &["in-use", "images"])
            .query("image", self.image.as_deref())
            .query("vulnerability", self.vulnerability.as_deref())
            .flag("blocked", self.blocked)
            .query("limit", Some("1000"));
        let (mut images, mut unscanned, mut cursor) = (Vec::new(), 0, Value::Null);
        let missing = loop {
            let mut page = call.clone().query("cursor", cursor.as_str()).send()?;
            images.extend(entries(&page["images"]).cloned());
            unscanned += page["unscanned"].as_u64().unwrap_or_default();
            cursor = page["next"].take();
            if !cursor.is_string() {
                break page["missing"].as_u64().unwrap_or_default();
            }
        };
        if missing > 0 {
            output::print_stderr(format_args!(
                "warning: running images that the registry no longer has, and cannot search: {missing}. `zot in-use sources` names them"
            ));
        }
        if unscanned > 0 {
            output::print_stderr(format_args!(
                "warning: images in use that have no scan result for the digest that runs, and may be affected too: {unscanned}"
            ));
        }
        let policy = if self.blocked { "PULL POLICY" } else { "" };
        let mut table = vec![["SOURCE", "WORKLOAD", "IMAGE", policy].map(str::to_owned)];
        table.extend(images.iter().flat_map(rows));
        let mut text = String::new();
        align(&mut text, &table);
        Ok(CommandReport::new(images.into(), text))
    }
}

fn rows(image: &Value) -> Vec<[String; 4]> {
    let (repository, refusal) = (cell(&image["repository"]), &image["refusal"]);
    let name = match &image["tags"][0] {
        Value::Null => format!("{repository}@{}", cell(&image["digest"])),
        _ => format!("{repository}:{}", cell(&image["tags"])),
    };
    let verdict = refusal["dryRun"].as_bool().map(|it| if it { "would block" } else { "blocks" });
    let policy =
        verdict.map(|it| format!("{it}: {}", cell(&refusal["reason"]))).unwrap_or_default();
    let row = |source, workload| [source, workload, name.clone(), policy.clone()];
    let named = entries(&image["workloads"]).map(|it| row(cell(&it["source"]), cell(&it["name"])));
    let mut rows: Vec<_> = named.collect();
    let others =
        image["workloadCount"].as_u64().unwrap_or_default().saturating_sub(rows.len() as u64);
    if others > 0 {
        let why = if rows.is_empty() { "hidden without viewWorkloads" } else { "more" };
        rows.push(row("-".to_owned(), format!("({others} {why})")));
    }
    rows
}
