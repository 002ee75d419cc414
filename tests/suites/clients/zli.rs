//! zli, zot's command line. It compares the schema of the search with its own before it asks
//! anything.

use serde_json::json;
use zot_tests::{Image, Manifest, in_both_shapes, wait};

use crate::program::Program;

in_both_shapes!(
    #[ignore = "needs zli"]
    images_are_listed_and_searched,
    |settings| settings.set("/extensions/search", json!({ "enable": true })),
    |registry| async move {
        let zli = Program::find("zli");
        let client = registry.client();
        let base = Image::small(1);
        let derived = Image::with_layers(2, vec![base.layers[0].clone(), vec![2; 1000]]);
        client.push_image("base", "v1", &base).await;
        client.push_image("team/app", "v2", &derived).await;
        // zli refuses a list in which a manifest has no config.
        let empty = Manifest::index(&[]);
        client.put_manifest("app", "empty", &empty).await.expect(201);
        client
            .put_manifest("app", "nested", &Manifest::index(&[empty.descriptor()]))
            .await
            .expect(201);
        let ask =
            async |command: &str| zli.run(&format!("{command} --url {}", registry.url())).await;
        // Each gateway has its own search index.
        for gateway in registry.gateways() {
            wait::until("both images are listed", async || {
                let listed = zli.run(&format!("image list --url {}", gateway.base())).await;
                listed.contains("base") && listed.contains("team/app")
            })
            .await;
        }
        assert!(ask("status").await.contains("online"));
        for command in [
            "image name team/app:v2",
            &format!("image digest {}", &derived.digest()[7..20]),
            "image derived base:v1",
            "search query team/app:v",
            "search query team",
            "repo list",
        ] {
            let told = ask(command).await;
            assert!(told.contains("team/app"), "{command}: {told}");
        }
        assert!(ask("image base team/app:v2").await.contains("base"));
        assert!(
            zli.refused(&format!("cve list base:v1 --url {}", registry.url()))
                .await
                .contains("cve search is disabled")
        );
    }
);
