//! The external services that a process needs, and their configured addresses.

use crate::external_service::ExternalService;
use crate::http::auth::{LoginWay, SessionDriver};
use crate::key_path::KeyPath;
use crate::storage::StoreConfig;
use crate::{Config, ServerProgram};

impl Config {
    /// The services that `part` of the registry needs and whose addresses are in the file, and the
    /// sinks of events. Upstreams and identity providers are not among them, because a process
    /// serves without them.
    #[must_use]
    pub fn services(&self, part: ServerProgram) -> Vec<ExternalService> {
        let mut services = Vec::new();
        if part.stores() {
            services.extend(self.storage.stores().flat_map(|(path, store)| of_store(store, &path)));
            services.extend(of_events(self));
        }
        if let Some(redis) = self.cluster.as_ref().and_then(|cluster| cluster.redis.as_ref()) {
            services.extend(redis.services(&KeyPath::of("cluster.redis")));
        }
        if part.serves_clients() {
            services.extend(self.http.login_ways().into_iter().filter_map(of_login));
            if let Some(SessionDriver::Redis(redis)) = &self.http.auth.session_driver {
                services.extend(redis.services(&KeyPath::of("http.auth.sessionDriver")));
            }
        }
        services
    }
}

fn of_login(way: LoginWay<'_>) -> Option<ExternalService> {
    match way {
        LoginWay::Ldap(ldap) => {
            let path = KeyPath::of("http.auth.ldap.address");
            Some(ExternalService::at(path, &ldap.address, ldap.port))
        }
        // A process serves without these providers.
        LoginWay::Bearer(_) | LoginWay::OpenId(_) => None,
        LoginWay::Htpasswd(_) | LoginWay::ApiKey | LoginWay::Certificate(_) => None,
    }
}

fn of_store(store: &StoreConfig, path: &KeyPath) -> Vec<ExternalService> {
    let (driver, database) = (store.storage_driver.as_ref(), store.database());
    let content = driver.map(|driver| driver.section().services(&path.key("storageDriver")));
    let metadata = database.map(|database| database.section().services(&path.key("cacheDriver")));
    content.into_iter().chain(metadata).flatten().collect()
}

/// The sinks that are reached without a proxy.
fn of_events(config: &Config) -> Vec<ExternalService> {
    let path = KeyPath::of("extensions.events.sinks");
    let sinks = config
        .extensions
        .events
        .iter()
        .filter(|events| events.enable)
        .flat_map(|events| events.sinks.iter().enumerate());
    let addresses = sinks.filter(|(_, sink)| sink.proxy.is_none()).flat_map(|(index, sink)| {
        let path = path.index(index).key("address");
        sink.addresses()
            .into_iter()
            .map(move |address| ExternalService { path: path.clone(), address })
    });
    addresses.collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn the_addresses_of_all_services_are_found() {
        let text = r#"{"storage": {"storageDriver": {"name": "s3", "bucket": "b", "regionendpoint": "s3.example", "secure": false},
                "cacheDriver": {"name": "dynamodb", "endpoint": "http://tables.example:8000/", "cacheTablename": "t"}, "rootDirectory": "/d"},
            "http": {"auth": {"ldap": {"address": "::1", "port": 389, "baseDN": "dc=x", "userAttribute": "uid"}}},
            "extensions": {"events": {"enable": true, "sinks": [{"type": "http", "address": "https://u:p@hooks.example/x"},
                {"type": "nats", "channel": "a", "address": "nats://n1.example, n2.example:4333"}]}},
            "cluster": {"nodes": ["a:1"], "hashKey": "0123456789abcdef", "redis": {"url": "redis://r.example"}}}"#;
        let config = Config::parse(Path::new("c.json"), text).unwrap().config;
        let found = |part| {
            config
                .services(part)
                .into_iter()
                .map(|service| format!("{} {}", service.path, service.address))
                .collect::<Vec<_>>()
        };
        let stores = [
            "storage.storageDriver.regionendpoint s3.example:80",
            "storage.cacheDriver.endpoint tables.example:8000",
        ];
        let sink = |index, address| format!("extensions.events.sinks[{index}].address {address}");
        let sinks =
            [sink(0, "hooks.example:443"), sink(1, "n1.example:4222"), sink(1, "n2.example:4333")];
        let (redis, ldap) = ("cluster.redis r.example:6379", "http.auth.ldap.address [::1]:389");
        assert_eq!(
            found(ServerProgram::AllInOne),
            [stores[0], stores[1], &sinks[0], &sinks[1], &sinks[2], redis, ldap]
        );
        assert_eq!(
            found(ServerProgram::Node),
            [stores[0], stores[1], &sinks[0], &sinks[1], &sinks[2], redis]
        );
        assert_eq!(found(ServerProgram::Gateway), [redis, ldap]);
    }
}
