//! Real clients and immutable tags.

use serde_json::json;
use zot_tests::{Image, Sandbox};

use crate::program::Program;

#[tokio::test]
#[ignore = "needs crane, skopeo and cosign"]
async fn clients_print_the_reason_and_cosign_still_signs() {
    let [crane, skopeo, cosign] = ["crane", "skopeo", "cosign"].map(Program::find);
    let registry = Sandbox::builder().set("/storage/immutableTags", json!([{}])).start().await;
    let (client, app) = (registry.client(), format!("{}/app", registry.address()));
    let released = client.push_image("app", "v1", &Image::small(1)).await;
    client.push_image("app", "v2", &Image::small(2)).await;

    crane.run(&format!("tag {app}@{released} v1")).await;
    let moved = crane.refused(&format!("tag {app}:v2 v1")).await;
    let reason = format!("tag app:v1 is immutable and can only point to {released}");
    assert!(moved.contains(&reason), "{moved}");
    let deleted = skopeo.refused(&format!("delete --tls-verify=false docker://{app}:v1")).await;
    assert!(deleted.contains("neither it nor its image can be deleted"), "{deleted}");

    // The second signature replaces the manifest under the tag of signatures.
    let cosign = cosign.environment("COSIGN_PASSWORD", "");
    cosign.run("generate-key-pair").await;
    let tag = format!("{}.sig", released.replace(':', "-"));
    for count in [1, 2] {
        let options = format!("--key cosign.key --tlog-upload=false --yes -a count={count}");
        cosign.run(&format!("sign {options} {app}@{released}")).await;
        let signatures = client.get_manifest("app", &tag).await.expect(200).json();
        assert_eq!(signatures["layers"].as_array().map(Vec::len), Some(count));
    }
}
