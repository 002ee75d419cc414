//! Finds the images of a Kubernetes cluster: those that pods run, and those that templates would
//! start after a scale-up, a rollback or a schedule.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use clap::Args;
use serde_json::Value;
use zot_process::output;

use super::{
    api_server::{ApiServer, ApiServerArguments},
    used_images::UsedImages,
};
use crate::report::entries;

/// Owners come before what they own, so an image that moves down during the listing is seen. The
/// chart's role names the same resources.
const RESOURCES: [&str; 9] = [
    "apps/v1/deployments",
    "apps/v1/statefulsets",
    "apps/v1/daemonsets",
    "batch/v1/cronjobs",
    "apps/v1/controllerrevisions",
    "apps/v1/replicasets",
    "batch/v1/jobs",
    "v1/replicationcontrollers",
    "v1/pods",
];

/// The lists of containers in a pod's spec, each with its list in the status.
const CONTAINER_LISTS: [(&str, &str); 3] = [
    ("containers", "containerStatuses"),
    ("initContainers", "initContainerStatuses"),
    ("ephemeralContainers", "ephemeralContainerStatuses"),
];

/// Kubernetes accepts any text as an image or an owner, and one tenant's text must not fail the
/// report. No runtime pulls a longer reference, and no object has a longer name.
const REFERENCE_BYTES_MAX: usize = 600;
const NAME_BYTES_MAX: usize = 400;

/// The cluster, and the part of it to report.
#[derive(Debug, Args)]
pub struct KubernetesArguments {
    /// Read only this namespace. Can be repeated.
    #[arg(long, value_name = "NAME", value_parser = parse_namespace)]
    namespace: Vec<String>,
    /// Also read the pod templates of a custom resource, such as `argoproj.io/v1alpha1/rollouts`.
    /// Can be repeated.
    #[arg(long, value_name = "GROUP/VERSION/PLURAL", value_parser = parse_resource)]
    resource: Vec<String>,
    #[command(flatten)]
    pub(super) server: ApiServerArguments,
}

/// The images of the objects that were listed so far.
#[derive(Default)]
pub(super) struct ClusterImages {
    pub(super) images: UsedImages,
    namespaces: BTreeSet<String>,
    /// The topmost controller of each object that has one, except for pods.
    controllers: BTreeMap<String, String>,
}

impl KubernetesArguments {
    /// Lists all images, or fails.
    pub(super) async fn list_images(&self, server: &ApiServer) -> anyhow::Result<UsedImages> {
        let mut scopes: Vec<_> =
            self.namespace.iter().map(|it| format!("/namespaces/{it}")).collect();
        scopes.sort_unstable();
        scopes.dedup();
        if scopes.is_empty() {
            scopes.push(String::new());
        }
        let mut cluster = ClusterImages::default();
        for resource in self.resource.iter().map(String::as_str).chain(RESOURCES) {
            let (version, plural) = resource.rsplit_once('/').unwrap_or_default();
            let root = if version.contains('/') { "apis" } else { "api" };
            for scope in &scopes {
                let path = format!("/{root}/{version}{scope}/{plural}");
                let listed =
                    server.list(&path, &mut |kind, object| cluster.add(kind, object)).await;
                listed.with_context(|| format!("reported nothing: cannot list {path}"))?;
            }
        }
        // The API server does not refuse a misspelt namespace.
        for name in self.namespace.iter().filter(|name| !cluster.namespaces.contains(*name)) {
            output::print_stderr(format_args!(
                "warning: namespace {name} has no workloads: check its name"
            ));
        }
        Ok(cluster.images)
    }
}

impl ClusterImages {
    pub(super) fn add(&mut self, kind: &str, object: &Value) {
        let workload = self.workload_of(kind, &object["metadata"]);
        self.namespaces.extend(object["metadata"]["namespace"].as_str().map(str::to_owned));
        if kind == "Pod" {
            self.add_pod_spec(&object["spec"], &object["status"], &workload);
        } else {
            // A ControllerRevision has its template in `data`.
            for key in ["spec", "data"] {
                self.add_templates(&object[key], &workload);
            }
        }
    }

    /// The workload that people know: the Deployment of a pod, and not its ReplicaSet.
    fn workload_of(&mut self, kind: &str, metadata: &Value) -> String {
        let named = |kind: &str, object: &Value| {
            let parts = [metadata["namespace"].as_str(), Some(kind), object["name"].as_str()];
            let name = parts.map(Option::unwrap_or_default).join("/");
            name.chars().filter(char::is_ascii_graphic).take(NAME_BYTES_MAX).collect::<String>()
        };
        // A node owns its static pods.
        let controls = |owner: &&Value| owner["controller"] == true && owner["kind"] != "Node";
        let Some(owner) = entries(&metadata["ownerReferences"]).find(controls) else {
            return named(kind, metadata);
        };
        let owner = named(owner["kind"].as_str().unwrap_or_default(), owner);
        let topmost = self.controllers.get(&owner).cloned().unwrap_or(owner);
        if kind != "Pod" {
            self.controllers.insert(named(kind, metadata), topmost.clone());
        }
        topmost
    }

    /// Finds pod specs at any depth, which the JSON parser limits.
    fn add_templates(&mut self, value: &Value, workload: &str) {
        self.add_pod_spec(value, &Value::Null, workload);
        let members = value.as_object().into_iter().flat_map(|keys| keys.values());
        for inner in members.chain(entries(value)) {
            self.add_templates(inner, workload);
        }
    }

    fn add_pod_spec(&mut self, spec: &Value, status: &Value, workload: &str) {
        let mut add = |reference: &Value, image_id: Option<&str>| {
            let is_plain = |it: &&str| it.bytes().all(|byte| byte.is_ascii_graphic());
            let reference = reference.as_str().map(str::trim).filter(is_plain);
            let reference = reference.filter(|it| (1..=REFERENCE_BYTES_MAX).contains(&it.len()));
            // The name before the digest may be that of another repository with the same image.
            let digest = image_id.and_then(|id| id.rsplit(['@', '/']).next()?.parse().ok());
            if let Some(reference) = reference {
                self.images.add(reference, digest, workload);
            }
        };
        for (containers, statuses) in CONTAINER_LISTS {
            for container in entries(&spec[containers]) {
                let status = entries(&status[statuses]).find(|it| it["name"] == container["name"]);
                add(&container["image"], status.and_then(|it| it["imageID"].as_str()));
            }
        }
        for volume in entries(&spec["volumes"]) {
            add(&volume["image"]["reference"], None);
        }
    }
}

fn is_dns_name(text: &str) -> bool {
    text.starts_with(|it: char| it.is_ascii_alphanumeric())
        && text.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'))
}

fn parse_namespace(text: &str) -> Result<String, &'static str> {
    is_dns_name(text).then(|| text.to_owned()).ok_or("expected one name, such as `kube-system`")
}

fn parse_resource(text: &str) -> Result<String, &'static str> {
    let is_valid = text.split('/').count() == 3 && text.split('/').all(is_dns_name);
    is_valid
        .then(|| text.to_owned())
        .ok_or("expected a name such as `argoproj.io/v1alpha1/rollouts`")
}
