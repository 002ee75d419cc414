//! Power cuts under concurrent load. With `commit: true`, no acknowledged change is lost. Without
//! it, no wrong content is served.

use zot_tests::Sandbox;

use crate::{
    disk::{Disk, LAZY, PLAIN},
    layouts,
    load::{AfterFailure, Load},
    model::{Checked, Fact, Model, check, nothing_wrong_is_served, push_to_every_repository},
    rounds::Rounds,
};
use zot_services::SeededRandom;

/// The number of power cuts of one disk. The next disk is empty.
const CUTS_PER_DISK: usize = 4;
const DISK_MEBIBYTES: u64 = 256;

#[derive(Debug, Default)]
struct Tally {
    cuts: usize,
    acknowledged: usize,
    uploads_resumed: usize,
    checked: Checked,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn acknowledged_pushes_survive_a_power_cut() {
    let rounds = Rounds::of("power cut", 24);
    let mut total = Tally::default();
    for number in 0..rounds.count.div_ceil(CUTS_PER_DISK) {
        let flavour = [LAZY, PLAIN][number % 2];
        let disk = Disk::new(DISK_MEBIBYTES, flavour);
        disk_that_loses_power(&disk, number % 4 != 3, rounds.random.fork(), &mut total).await;
    }
    println!("{total:?}");
}

async fn disk_that_loses_power(disk: &Disk, dedupe: bool, random: SeededRandom, total: &mut Tally) {
    let mut sandbox =
        disk.sandbox().set("/storage/commit", true).set("/storage/dedupe", dedupe).start().await;
    let mut load = Load::new(&random);
    for _ in 0..CUTS_PER_DISK {
        load = lose_power(&mut sandbox, disk, load, &random).await;
        sandbox.restart().await;
        assert_eq!(
            layouts::leftovers(sandbox.root()),
            [""; 0],
            "files of uploads that were not reclaimed"
        );
        let client = sandbox.client();
        total.uploads_resumed += load.resume_uploads(&client, AfterFailure::MayBeLost).await;
        total.checked.add(check(&load.model, &client).await);
        push_to_every_repository(&load.model, &client, random.next()).await;
        total.cuts += 1;
    }
    total.acknowledged += load.model.acknowledged();
    assert_eq!(sandbox.terminate().await.code(), Some(0));
    layouts::check(&load.model, sandbox.root());
}

/// Loads the registry, cuts the power at a random instant, and mounts the disk with its content at
/// that instant.
async fn lose_power(sandbox: &mut Sandbox, disk: &Disk, load: Load, random: &SeededRandom) -> Load {
    let model = load.model.clone();
    let running = load.start(&sandbox.url());
    // The fault may come at any time, so there is no condition to wait for.
    tokio::time::sleep(random.milliseconds(50..800)).await;
    let instant = model.now();
    let copy = disk.copy();
    sandbox.kill9();
    let load = running.stopped().await;
    model.rewind(instant);
    disk.go_on_from(&copy);
    load
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn without_commit_a_power_cut_loses_pushes_but_never_serves_anything_wrong() {
    let rounds = Rounds::of("power cut without commit", 8);
    let mut lost = 0;
    for number in 0..rounds.count {
        let flavour = [LAZY, PLAIN][number % 2];
        let disk = Disk::new(DISK_MEBIBYTES, flavour);
        lost += disk_that_forgets(&disk, rounds.random.fork()).await;
    }
    println!("{lost} facts lost");
    assert!(
        lost > 0,
        "a power cut that loses nothing of what was not synced proves nothing about what was"
    );
}

/// Returns how many facts were lost. The metadata must be intact, so that the registry starts.
async fn disk_that_forgets(disk: &Disk, random: SeededRandom) -> usize {
    // If a file has a name but no content, the request for it finds the damage.
    let mut sandbox = disk
        .sandbox()
        .set("/storage/commit", false)
        .tolerate_errors("request failed")
        .start()
        .await;
    let mut load = Load::new(&random);
    let running = load.start(&sandbox.url());
    tokio::time::sleep(random.milliseconds(50..400)).await;
    disk.write_back();
    load = running.stopped().await;
    load = lose_power(&mut sandbox, disk, load, &random).await;
    sandbox.restart().await;
    let client = sandbox.client();
    let lost = nothing_wrong_is_served(&load.model, &client, usize::MAX).await;
    load.abandon_uploads();
    let empty = Model::default();
    for repository in load.model.repositories() {
        // The state of the tag is unknown, but a new push must be complete.
        empty.begin([(Fact::tag(&repository, "probe"), None)]).acknowledged();
    }
    push_to_every_repository(&empty, &client, random.next()).await;
    lost
}
