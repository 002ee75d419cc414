//! A command never acts on the wrong registry, and never passes a part off as the whole.

use zot_services::port;
use zot_tests::{Cluster, Image, PASSWORDS, Sandbox, cluster::Services, wait};

use super::{Laptop, access_control};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_configuration_file_wins_over_the_environment() {
    // It has no administrators, so every command that reaches it over HTTP fails with the hint.
    let sandbox = Sandbox::start().await;
    sandbox.client().push_image("app", "v1", &Image::small(1)).await;
    let url = sandbox.url();
    let laptop = Laptop::new(sandbox.url());
    let file = sandbox.config_file().display().to_string();
    let run = |line: &str| laptop.run_with(&[("ZOT_REGISTRY", url.as_str())], line);

    std::fs::write(laptop.directory.path().join("tags"), "").unwrap();
    let local = run(&format!("retention plan {file} app --json"));
    assert!(local.code == Some(0) && local.stdout.contains(r#""tag": "v1""#), "{local:?}");
    for (line, reason) in [
        ("retention plan app", "name its users in `http.accessControl.adminPolicy`"),
        ("tags history app", "remote administration is off"),
        ("gc run", "remote administration is off"),
        ("retention confirm stagign.yaml", "stagign.yaml"),
        ("retention confirm ./stagign", "./stagign"),
        (format!("retention confirm {file} --registry {url}").as_str(), "cannot be used with"),
    ] {
        let output = run(line);
        assert!(output.code == Some(1) && output.stderr.contains(reason), "{line}: {output:?}");
        let names_registry = output.stderr.contains(&format!("registry: {url}\n"));
        assert_eq!(names_registry, line == "gc run", "{line}: {output:?}");
    }
    let nowhere = laptop.run_with(&[], "gc run");
    assert!(nowhere.code == Some(1) && nowhere.stderr.contains("<CONFIG>"), "{nowhere:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_down_fails_the_result_until_it_is_removed() {
    let builder = Cluster::builder().sized(1, 3).set("/http/auth/htpasswd/path", PASSWORDS);
    let mut cluster = builder.set("/http/accessControl", access_control()).start().await;
    let client = cluster.gateways()[0].client().patient();
    let laptop = Laptop::new(cluster.gateways()[0].url());
    for number in 0..12 {
        client.push_image(&format!("app/{number}"), "v1", &Image::small(1)).await;
    }
    // The node with the lowest address has the records of the users.
    let number = (0..3).max_by_key(|number: &usize| cluster.nodes()[*number].address().to_string());
    let node = cluster.node(number.unwrap());
    let name = node.name().to_owned();
    let address = node.address();
    node.kill9();

    let reason = format!("{name}: it does not respond");
    let partial = laptop.fails("scrub", &format!("the result is incomplete: {reason}"));
    assert!(partial.stdout.contains("app/"), "{partial:?}");
    assert_eq!(laptop.fails("scrub --json", &reason).stdout, "");
    laptop.fails("gc run", &reason);

    cluster.status_in_which("the node is down", |status| status.states[&name] == "down").await;
    laptop.fails("retention plan", &reason);
    laptop.fails(&format!("cluster join {address}"), &format!("could not add {address}"));
    laptop.fails(&format!("cluster join 127.0.0.1:{}", port::free()), "takes no new node");
    laptop.fails(&format!("cluster remove {name}"), "--lose-repositories removes it anyway");
    assert_eq!(laptop.json(&format!("cluster remove {name} --lose-repositories"))["node"], name);
    wait::until("the gateway has the new view", async || laptop.run("scrub").code == Some(0)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn a_node_whose_file_names_no_member_joins_on_request() {
    let builder = Cluster::builder().shared(&Services::shared_with_postgresql().await);
    let builder = builder.sized(1, 1).set("/http/auth/htpasswd/path", PASSWORDS);
    let mut cluster = builder.set("/http/accessControl", access_control()).start().await;
    let laptop = Laptop::new(cluster.gateways()[0].url());
    let number = cluster.prepare_node();
    let node = cluster.node(number);
    node.set("/cluster/nodes", vec![format!("127.0.0.1:{}", port::free())]);
    node.spawn();

    let join = format!("cluster join {}", node.address());
    wait::until("the node is invited", async || laptop.run(&join).code == Some(0)).await;
    assert_eq!(cluster.all_nodes_up().await.up(), ["node-0", "node-1"]);
}
