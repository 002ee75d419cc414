//! Requests to this registry as a mirror of others (distribution-spec, "Registry Proxying").
//! Clients request the repository by its upstream name, and name the upstream in `?ns=` or
//! `OCI-Namespace`.

use axum::http::{Method, request::Parts};
use zot_config::extensions::UpstreamNamespaces;
use zot_oci::RepositoryName;

use crate::http::{header::OCI_NAMESPACE, route::Route, uri::query::QueryParameters};

/// Replaces the repository of a read by the one that has the upstream's content here. Returns that
/// registry, if the configuration has it: others may have a repository of the same name.
pub(crate) fn resolve(
    route: &mut Route,
    head: &Parts,
    namespaces: &UpstreamNamespaces,
) -> Option<String> {
    if !matches!(head.method, Method::GET | Method::HEAD) {
        return None;
    }
    let repository = match route {
        Route::Tags { repository }
        | Route::Manifest { repository, .. }
        | Route::Blob { repository, .. }
        | Route::Referrers { repository, .. } => repository,
        _ => return None,
    };
    // A query that cannot be read names nothing.
    let query = QueryParameters::parse(head.uri.query()).unwrap_or_default();
    let in_header = || head.headers.get(OCI_NAMESPACE)?.to_str().ok();
    let registry = namespaces.known(query.all("ns").next().or_else(in_header)?)?;
    if let Some(here) = namespaces
        .here(&registry, repository.as_str())
        .and_then(|here| here.parse::<RepositoryName>().ok())
    {
        *repository = here;
    }
    Some(registry)
}

#[cfg(test)]
mod tests {
    use axum::http::Request;
    use zot_config::{
        Secret,
        extensions::{SyncConfig, SyncContent, SyncRegistry},
    };

    use super::*;

    #[test]
    fn only_reads_of_a_known_registry_s_content_are_sent_elsewhere() {
        let content = vec![SyncContent {
            prefix: "**".to_owned(),
            destination: Some("/hub".to_owned()),
            ..SyncContent::default()
        }];
        let registries = vec![SyncRegistry {
            urls: vec![Secret::new("docker.io")],
            content,
            ..SyncRegistry::default()
        }];
        let namespaces =
            UpstreamNamespaces::new(&SyncConfig { registries, ..SyncConfig::default() }).unwrap();
        let resolved = |method: &str, uri: &str, header: &str| {
            let request = Request::builder()
                .method(method)
                .uri(uri)
                .header(OCI_NAMESPACE, header)
                .body(())
                .unwrap();
            let head = request.into_parts().0;
            let mut route = Route::parse(head.uri.path()).unwrap();
            let registry = resolve(&mut route, &head, &namespaces);
            (route.to_string(), registry)
        };
        let (path, there) = ("/v2/a/b/manifests/v1", "/v2/hub/a/b/manifests/v1");
        let of_docker = Some("docker.io".to_owned());
        assert_eq!(
            resolved("GET", &format!("{path}?ns=docker.io"), ""),
            (there.to_owned(), of_docker.clone())
        );
        assert_eq!(resolved("HEAD", path, "docker.io"), (there.to_owned(), of_docker.clone()));
        assert_eq!(
            resolved("GET", &format!("{there}?ns=docker.io"), ""),
            (there.to_owned(), of_docker),
            "it is the name here already"
        );
        for (method, uri) in [
            ("PUT", format!("{path}?ns=docker.io")),
            ("GET", format!("{path}?ns=quay.io")),
            ("GET", format!("{path}?ns=%0a")),
        ] {
            assert_eq!(resolved(method, &uri, ""), (path.to_owned(), None), "{method} {uri}");
        }
    }
}
