//! A disk that fails under a running registry. Every answer is an error or correct, and the process
//! ends on request.

use zot_tests::sandbox::Signal;

use crate::{
    disk::{Disk, PLAIN},
    load::{AfterFailure, Load},
    model::{Fact, check, nothing_wrong_is_served, push_to_every_repository},
    rounds::Rounds,
};

/// The number of reads while the disk does not work.
const READS: usize = 100;
const DISK_MEBIBYTES: u64 = 256;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn a_disk_that_fails_under_load_makes_nothing_wrong_and_loses_nothing() {
    let rounds = Rounds::of("I/O errors under load", 6);
    let disk = Disk::new(DISK_MEBIBYTES, PLAIN);
    // The registry also logs these when it ends without its disk.
    let sandbox = disk.sandbox().tolerate_errors("could not serve");
    let mut sandbox = sandbox.tolerate_errors("could not shut down cleanly").start().await;
    let mut load = Load::new(&rounds.random);
    let model = load.model.clone();
    for round in 0..rounds.count {
        let running = load.start(&sandbox.url());
        // The fault may come at any time, so there is no condition to wait for.
        tokio::time::sleep(rounds.random.milliseconds(50..500)).await;
        // With this kind of failure, a running fsync may succeed without writing. Acknowledged
        // changes from here on may be lost.
        let instant = model.now();
        disk.fail();
        tokio::time::sleep(rounds.random.milliseconds(10..300)).await;
        nothing_wrong_is_served(&model, &sandbox.client(), READS).await;
        if round % 2 == 0 {
            sandbox.kill9();
        } else {
            sandbox.signal(Signal::TERM);
            sandbox.ended().await;
        }
        load = running.stopped().await;
        model.rewind(instant);
        disk.mount_again();
        sandbox.restart().await;
        let client = sandbox.client();
        load.resume_uploads(&client, AfterFailure::MayBeLost).await;
        check(&model, &client).await;
        push_to_every_repository(&model, &client, rounds.random.next()).await;
    }
    let tags = model.facts().iter().filter(|fact| matches!(fact, Fact::Tag { .. })).count();
    println!(
        "{} failures, {} acknowledged, {} refused, {tags} tags",
        rounds.count,
        model.acknowledged(),
        model.refusals()
    );
}
