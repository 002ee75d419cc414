//! Tells container runtimes from crawlers. A runtime that has an image only resolves its tag at each
//! start of a container, which is use of the image. Update checkers and mirroring tools send the
//! same request for images that nobody runs.

use axum::http::{HeaderMap, header::USER_AGENT};

use crate::http::header::USE;

/// The first product in the user agents of runtimes and image builders. Podman's is `containers` or
/// `libpod`.
const RUNTIMES: [&str; 7] =
    ["containerd", "cri-o", "docker", "containers", "libpod", "buildkit", "buildah"];

/// Whether a request comes from a container runtime, or from a cache on behalf of one.
pub(super) fn is_use(headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok());
    let product = agent.and_then(|agent| agent.split_once('/')).map(|(product, _)| product);
    product.is_some_and(|product| RUNTIMES.iter().any(|name| name.eq_ignore_ascii_case(product)))
        || headers.get(USE).is_some_and(|value| value == "true")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runtimes_use_images_and_crawlers_do_not() {
        for (agent, expected) in [
            ("containerd/v2.1.4", true),
            ("docker/28.3.0 go/go1.24 UpstreamClient(Docker-Client/28.3.0)", true),
            ("cri-o/1.33.1 os/linux arch/amd64", true),
            ("Buildah/1.39.3", true),
            ("Watchtower (Docker)", false),
            ("RenovateBot/41.0.0 (https://github.com/renovatebot/renovate)", false),
            ("skopeo/1.18.0", false),
            ("zot/0.1.0", false),
            ("", false),
        ] {
            let mut headers = HeaderMap::from_iter([(USER_AGENT, agent.parse().unwrap())]);
            assert_eq!(is_use(&headers), expected, "{agent}");
            headers.insert(USE, "true".parse().unwrap());
            assert!(is_use(&headers));
        }
    }
}
