//! Helm, which chooses a chart's version from the tag list.

use std::{
    fs,
    time::{Duration, Instant},
};

use serde_json::json;
use zot_tests::{
    Sandbox, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

use crate::program::Program;

async fn a_version_range_finds_the_newest_chart_through_a_cache(shape: Shape) {
    let helm = Program::find("helm");
    let there = Sandbox::start().await;
    let upstream = json!({"urls": [there.url()], "onDemand": true, "tagListCheckInterval": "0s"});
    let cache = shape
        .start(Settings::default().set("/extensions/sync", json!({"registries": [upstream]})))
        .await;
    fs::create_dir(helm.home().join("web")).unwrap();
    for (published, chosen) in [("1.0.0", "1.0.0"), ("1.1.0", "1.1.0"), ("2.0.0", "1.1.0")] {
        let chart = format!("apiVersion: v2\nname: web\nversion: {published}\n");
        fs::write(helm.home().join("web/Chart.yaml"), chart).unwrap();
        helm.run("package web").await;
        helm.run(&format!(
            "push --plain-http web-{published}.tgz oci://{}/charts",
            there.address()
        ))
        .await;
        let show =
            format!("show chart --plain-http --version ^1.0 oci://{}/charts/web", cache.address());
        let begun = Instant::now();
        wait::until("Helm chooses the newest version", async || {
            let shown = helm.run(&show).await;
            let is_chosen = shown.contains(&format!("version: {chosen}\n"));
            // The cache lists only its own tags if the upstream takes 3 s.
            assert!(is_chosen || begun.elapsed() >= Duration::from_secs(3), "{shown}");
            is_chosen
        })
        .await;
    }
}
in_each_shape!(
    #[ignore = "needs helm"]
    version_range,
    a_version_range_finds_the_newest_chart_through_a_cache
);
