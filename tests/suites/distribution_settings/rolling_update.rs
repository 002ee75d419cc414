//! A Deployment's rolling update: the new pod starts on the volume of the old one, which is stopped
//! only after the new one has passed its probes.

use zot_services::Process;
use zot_tests::{Client, Image, sandbox::Signal, wait};

use super::{Deployment, Product};

const ROOT: &str = "STORAGE_FILESYSTEM_ROOTDIRECTORY";

/// Starts a pod, and waits for the chart's probe.
async fn start_pod(pod: &mut Deployment, variables: &[(&str, &str)]) -> Client {
    let mut command = pod.command(variables);
    command.arg("serve").arg(pod.path("config.yml"));
    pod.process = Some(Process::spawn(command, pod.path("log").as_ref()));
    let client = Client::new(&format!("http://127.0.0.1:{}", pod.port));
    wait::until("the pod is ready", async || {
        client.get("/").try_send().await.is_ok_and(|reply| reply.status == 200)
    })
    .await;
    client
}

async fn stop_pod(pod: &mut Deployment) {
    let process = pod.process.as_mut().unwrap();
    process.signal(Signal::TERM);
    process.ended().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Distribution"]
async fn the_new_pod_gets_all_that_the_old_one_has_acknowledged() {
    let [mut first, mut second, mut third] =
        [Product::Distribution, Product::Ours, Product::Ours].map(Deployment::new);
    let volume = first.path("data");
    let old = first.serve(&[]).await;
    old.push_image("app", "before", &Image::small(1)).await;

    let new = second.serve(&[(ROOT, &volume)]).await;
    assert_eq!(new.tags("app").await, ["before"]);
    old.push_image("app", "during", &Image::small(2)).await;
    old.push_image("app", "before", &Image::small(3)).await;
    stop_pod(&mut first).await;
    wait::until("the last pushes to Distribution are adopted", async || {
        new.get_manifest("app", "before").await.body == Image::small(3).manifest.bytes
    })
    .await;

    let next = start_pod(&mut third, &[(ROOT, &volume)]).await;
    wait::until("it waits", async || third.log().contains("for the previous registry to stop"))
        .await;
    new.push_image("app", "last", &Image::small(4)).await;
    // The request waits for the handover.
    let (tags, ()) = tokio::join!(next.tags("app"), stop_pod(&mut second));
    assert_eq!(tags, ["before", "during", "last"]);

    let replica = Deployment::new(Product::Ours);
    let mut command = replica.command(&[(ROOT, &volume), ("ZOT_STORAGE_HANDOVERTIMEOUT", "200ms")]);
    command.arg("serve").arg(replica.path("config.yml"));
    let mut process = Process::spawn(command, replica.path("log").as_ref());
    assert!(!process.ended().await.success());
    assert!(replica.log().contains("another process"), "{}", replica.log());
}
