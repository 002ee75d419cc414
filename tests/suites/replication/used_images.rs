//! A report to one site protects its images at all others.

use serde_json::json;
use zot_tests::{Image, digest_of, in_each_shape, shapes::Shape, wait};

use super::{TestSite, cut, heal, tags};
use crate::used_images::{collect, report, settings};

/// The source reports to `west`, which `east` reaches only through `hub`.
async fn protects(shape: Shape) {
    let mut west = TestSite::prepare("west", shape).await;
    let mut hub = TestSite::prepare("hub", Shape::AllInOne).await;
    let mut east = TestSite::prepare("east", Shape::AllInOne).await;
    for site in [&mut west, &mut hub, &mut east] {
        settings().into_iter().for_each(|(path, value)| site.set(&path, value));
    }
    let [of_west, of_hub, of_east] = [&west, &hub, &east].map(|site| site.entry(json!({})));
    tokio::join!(
        west.start(vec![of_hub.clone()]),
        hub.start(vec![of_west, of_east]),
        east.start(vec![of_hub])
    );
    let (there, here) = (&west.client(), &east.client());
    for (seed, tag) in [(1, "late"), (2, "used")] {
        there.push_image("app", tag, &Image::small(seed)).await;
    }
    east.has("app", &["late", "used"]).await;
    report(there, "prod", &["app:used"]).await;
    // Its manifest keeps the layer, also if a site responds too late for a first contact.
    let layer = format!("/v2/app/blobs/{}", digest_of(Image::small(2).blobs().last().unwrap()));
    wait::until("east knows of the source", async || {
        here.delete(&layer).await.text().contains("in use by")
    })
    .await;
    for _ in 0..2 {
        collect(here).await;
    }
    here.delete("/v2/app/manifests/used").await.expect_error(409, "DENIED");

    cut(&[&west]);
    report(there, "prod", &["app:used"]).await;
    collect(here).await;
    east.sandbox().tolerate_errors("west does not respond");
    here.delete("/v2/app/manifests/late").await.expect(503);
    assert_eq!(tags(here, "app").await, ["late", "used"]);

    heal(&[&west]);
    for expected in [&["used"][..], &["late", "used"]] {
        let images: Vec<_> = expected.iter().map(|tag| format!("app:{tag}")).collect();
        wait::until(&format!("east has {expected:?}"), async || {
            report(there, "prod", &images).await;
            collect(here).await;
            tags(here, "app").await == expected
        })
        .await;
    }
}

in_each_shape!(a_report_protects_at_every_site_also_during_a_partition, protects);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receiver_without_sources_pauses_nothing_and_is_asked_again_after_a_partition() {
    let mut west = TestSite::prepare("west", Shape::AllInOne).await;
    let mut east = TestSite::prepare("east", Shape::AllInOne).await;
    for site in [&mut west, &mut east] {
        settings().into_iter().for_each(|(path, value)| site.set(&path, value));
    }
    let of_west = west.entry(json!({"direction": "send"}));
    let of_east = east.entry(json!({"direction": "receive"}));
    tokio::join!(west.start(vec![of_east]), east.start(vec![of_west]));
    let (here, image) = (&east.client(), Image::small(1));
    here.push_image("app", "v1", &image).await;
    west.has("app", &["v1"]).await;

    cut(&[&west]);
    // This changes nothing, so no notice finds the site again.
    here.delete("/v2/app/manifests/absent").await.expect(404);
    report(&west.client(), "prod", &["app:v1"]).await;
    heal(&[&west]);
    let layer = format!("/v2/app/blobs/{}", digest_of(image.blobs().last().unwrap()));
    wait::until("east knows of the source", async || {
        here.delete(&layer).await.text().contains("in use by")
    })
    .await;
}
