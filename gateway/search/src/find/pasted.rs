//! Parses pasted text: an image reference with the registry's address, or a command that pulls it.

/// The clients whose commands name an image.
const PROGRAMS: [&str; 19] = [
    "docker", "podman", "nerdctl", "ctr", "crictl", "buildah", "skopeo", "crane", "regctl", "oras",
    "helm", "cosign", "notation", "trivy", "grype", "syft", "wkg", "modctl", "image:",
];

/// The words before the address of an image.
const SCHEMES: [&str; 5] = ["docker://", "oci://", "oras://", "https://", "http://"];

/// Returns the name of the image in a text, or the text itself if it is no command.
pub fn pasted(text: &str) -> String {
    let text = text.trim().trim_start_matches(['$', '#', '>', '-']).trim_start();
    let mut words = text.split_whitespace().map(plain).filter(|word| *word != "sudo");
    let Some(first) = words.next().map(str::to_lowercase) else { return String::new() };
    let others: Vec<&str> = words.collect();
    let image = if first == "from" {
        others.iter().find(|word| !word.starts_with('-')).copied()
    } else if PROGRAMS.contains(&first.as_str()) {
        image_of(&others)
    } else {
        None
    };
    match image {
        Some(image) => match chart_version(&others) {
            Some(version) => format!("{}:{}", without_scheme(image), version.replace('+', "_")),
            None => without_scheme(image).to_owned(),
        },
        None if others.is_empty() => without_scheme(plain(text)).to_owned(),
        None => text.to_owned(),
    }
}

/// Returns the same name without the address of a registry, if it may begin with one.
pub(crate) fn without_address(name: &str) -> Option<&str> {
    let (host, rest) = name.split_once('/')?;
    let is_host = host == "localhost" || host.contains(['.', ':']);
    (is_host && !rest.is_empty()).then_some(rest)
}

/// The image in the arguments of a command. Ports, paths and settings may come before it.
fn image_of<'w>(words: &[&'w str]) -> Option<&'w str> {
    let is_file = |word: &str| word.starts_with(['-', '/', '.', '~']) || word.contains('=');
    let named = || words.iter().skip(1).filter(|word| !is_file(word)).copied();
    let has_path = |word: &&str| without_scheme(word).contains('/');
    let is_port = |word: &str| word.bytes().all(|byte| byte.is_ascii_digit() || byte == b':');
    let has_tag = |word: &&str| word.contains(':') && !is_port(word);
    named()
        .find(has_path)
        .or_else(|| named().find(has_tag))
        .or_else(|| named().last())
        .or_else(|| words.first().copied())
}

/// The version in a command of Helm.
fn chart_version<'w>(words: &[&'w str]) -> Option<&'w str> {
    let at = words.iter().position(|word| *word == "--version")?;
    words.get(at + 1).copied()
}

fn without_scheme(word: &str) -> &str {
    SCHEMES.iter().find_map(|scheme| word.strip_prefix(scheme)).unwrap_or(word)
}

/// A word without the quotes around it.
fn plain(word: &str) -> &str {
    word.trim_matches(['"', '\'', '`', ',', ';', '(', ')'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_name_an_image() {
        for (text, image) in [
            ("docker pull registry.example.com/team/app:v2", "registry.example.com/team/app:v2"),
            ("$ sudo docker run --rm -p 80:8080 -v /tmp:/data team/app:v2 serve", "team/app:v2"),
            ("docker pull app", "app"),
            ("podman run app:v2 sh", "app:v2"),
            (
                "helm pull oci://r.example/charts/redis --version 1.2.3+4",
                "r.example/charts/redis:1.2.3_4",
            ),
            ("skopeo copy docker://r.example/app:v1 dir:/tmp/x", "r.example/app:v1"),
            ("FROM python:3.12 AS build", "python:3.12"),
            ("- image: \"team/app@sha256:ab\"", "team/app@sha256:ab"),
            ("https://registry.example.com/team/app", "registry.example.com/team/app"),
            ("`team/app:v2`", "team/app:v2"),
            ("gateway platform", "gateway platform"),
            ("team = logistics", "team = logistics"),
            ("docker", "docker"),
            ("  ", ""),
        ] {
            assert_eq!(pasted(text), image, "{text}");
        }
    }

    #[test]
    fn an_address_has_a_dot_or_a_port() {
        assert_eq!(without_address("registry.example.com/team/app"), Some("team/app"));
        assert_eq!(without_address("localhost/app"), Some("app"));
        assert_eq!(without_address("127.0.0.1:5000/app:v1"), Some("app:v1"));
        assert_eq!([without_address("team/app"), without_address("app:v1")], [None; 2]);
    }
}
