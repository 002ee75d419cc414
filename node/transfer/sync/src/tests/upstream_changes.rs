//! Upstreams that a reload replaces, and those that a wildcard matches. No request is sent.

use zot_config::extensions::SyncRegistry;

use super::*;

fn section(hosts: &[&str]) -> SyncConfig {
    let hosts = hosts.iter().map(|host| (*host).to_owned()).collect();
    let entry = SyncRegistry { hosts, on_demand: true, ..SyncRegistry::default() };
    SyncConfig { registries: vec![entry], ..SyncConfig::default() }
}

#[tokio::test]
async fn a_wildcard_leads_only_to_its_hosts_and_a_reload_keeps_those_that_stay() {
    let here = Here::before(&section(&["*.registry.test", "named.registry.test"]));
    let of = |name: &str| here.through.copies_of(&name.parse().unwrap());
    let hosts = |name: &str| of(name).iter().map(|it| it.upstream().to_owned()).collect::<Vec<_>>();
    assert_eq!(hosts("eu.registry.test/team/app"), ["eu.registry.test"]);
    assert_eq!(hosts("named.registry.test/app"), ["named.registry.test"], "it is asked once");
    for name in
        ["registry.test/app", "eu.registry.test_22/app", "eu.other.test/app", "eu.registry.test"]
    {
        assert_eq!(hosts(name), [""; 0], "{name}");
    }
    let sources =
        here.through.sources(&cx(), &"eu.registry.test/team/app".parse().unwrap()).unwrap();
    assert_eq!(
        (sources[0].name().as_str(), sources[0].upstream.client.label()),
        ("team/app", "*.registry.test")
    );

    let before = of("eu.registry.test/app").remove(0);
    let reload = |hosts: &[&str]| here.through.reconfigure(&section(hosts), here.directory.path());
    reload(&["*.registry.test"]).unwrap();
    assert!(Arc::ptr_eq(&before, &of("eu.registry.test/app")[0]));
    reload(&["other.test"]).unwrap();
    assert_eq!((hosts("eu.registry.test/app").len(), hosts("other.test/app").len()), (0, 1));
}
