//! `zot in-use report`, and reports that are malformed.

use serde_json::{Value, json};
use zot_tests::{Image, Sandbox};

use super::{assert_has, run, used};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_is_read_as_people_save_it() {
    let sandbox = Sandbox::start().await;
    let expected = json!([{"reference": "[::1]:5000/b:1", "workloads": ["web"]}, {"reference": "r.test/a:v1"}]);
    let windows = "\u{feff}r.test/a:v1\r\nweb=[::1]:5000/b:1\r\n";
    for list in [
        windows.as_bytes(),
        &windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>(),
        b"r.test/a:v1 web=[::1]:5000/b:1\tr.test/a:v1",
        br#"["r.test/a:v1","web=[::1]:5000/b:1"]"#,
        b"---\n# Supported\n- docker://r.test/a:v1  # until May\n\n- 'web=[::1]:5000/b:1'\n",
    ] {
        let printed = run(&sandbox.url(), "report hosts - --dry-run", list).unwrap();
        assert_eq!(printed.parse::<Value>().unwrap()["images"], expected);
    }
    assert_eq!(run(&sandbox.url(), "sources --json", b"").unwrap(), "[]\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_faulty_list_leaves_the_previous_report() {
    let sandbox = Sandbox::start().await;
    let (client, url) = (sandbox.client(), sandbox.url());
    client.push_image("app", "v1", &Image::small(1)).await;
    let list = format!("app:v1 {}/app:gone", url.trim_start_matches("http://"));
    let printed = run(&url, "report hosts -", list.as_bytes()).unwrap();
    assert_has(&printed, "2 accepted, 0 restored, 1 not pullable, 0 ignored");
    assert_has(&printed, "warning: app:gone is running, but no longer pullable");
    for (list, reason) in [
        (&b"# nothing\n"[..], "--allow-empty"),
        (b"app:v2\nError: refused", "line 2"),
        (b"app:<none>", "line 1"),
        (b"app v1", "needs a tag"),
        (b"0123456789ab", "image ID"),
        (b"app:v2\xff", "UTF-8"),
    ] {
        assert_has(&run(&url, "report hosts -", list).unwrap_err(), reason);
    }
    for (body, reason) in [
        (json!({}), "`images`"),
        (json!({"images": [used("app:v2", &[]), {"image": "app:v1"}]}), "images[1]"),
        (json!({"images": [], "ticket": "0"}), "ticket"),
        (json!({"images": vec![json!({"reference": "a"}); 20_001]}), "the limit is 20000"),
    ] {
        let call = client.put("/zot/api/v1/in-use/sources/hosts").body(body.to_string());
        assert_has(
            &call.header("content-type", "application/json").await.expect(400).text(),
            reason,
        );
    }
    client.delete("/v2/app/manifests/v1").await.expect(409);
    run(&url, "report hosts - --allow-empty", b"").unwrap();
    assert_eq!(run(&url, "workloads --json", b"").unwrap(), "[]\n");
    assert_has(&run(&url, "sources", b"").unwrap(), "hosts   ok");
    run(&url, "remove-source hosts", b"").unwrap();
    assert_has(&run(&url, "remove-source hosts", b"").unwrap_err(), "does not exist");
}
