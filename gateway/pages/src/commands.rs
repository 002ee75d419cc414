//! The commands that pull an artifact, which depend on its kind, and the commands that built an
//! image.

use maud::{Markup, html};
use zot_search::ArtifactKind;

use crate::frame::PageFrame;

/// The commands that pull an artifact. The first one is for the usual client.
pub(crate) fn commands(frame: &PageFrame, name: &str, tag: &str, kind: ArtifactKind) -> Markup {
    let mut commands = of_kind(kind, &frame.address, name, tag);
    if frame.can_log_in {
        commands.push(("login", docker_login(frame, frame.user.as_deref())));
    }
    html! {
        section.pull aria-label="Pull" {
            @for (number, (program, command)) in commands.iter().enumerate() {
                details name="pull" open[number == 0] {
                    summary { (program) }
                    div.command {
                        pre { (command) }
                        button.main[number == 0] data-copy=(command) aria-label={ "Copy the command for " (program) } hidden { "Copy" }
                    }
                }
            }
        }
    }
}

/// The command that logs in and asks for the password.
pub(crate) fn docker_login(frame: &PageFrame, user: Option<&str>) -> String {
    let user = user.map(|user| format!(" -u {}", shell_word(user))).unwrap_or_default();
    format!("docker login {}{user}", shell_word(&frame.address))
}

/// Quotes a text, so that a shell takes it as one word and runs nothing in it.
fn shell_word(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-+.:@/".contains(letter);
    if text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// A text with a button that copies it. `what` names it for screen readers.
pub(crate) fn copyable(text: &str, what: &str) -> Markup {
    html! {
        div.command {
            pre { (text) }
            button type="button" data-copy=(text) aria-label={ "Copy " (what) } hidden { "Copy" }
        }
    }
}

fn of_kind(
    kind: ArtifactKind,
    address: &str,
    name: &str,
    tag: &str,
) -> Vec<(&'static str, String)> {
    let (image, last) =
        (format!("{address}/{name}:{tag}"), name.rsplit('/').next().unwrap_or(name));
    let oras = ("oras", format!("oras pull {image}"));
    match kind {
        ArtifactKind::Image => vec![
            ("docker", format!("docker pull {image}")),
            ("podman", format!("podman pull {image}")),
            ("containerd", format!("nerdctl pull {image}")),
            ("kubernetes", format!("image: {image}")),
        ],
        ArtifactKind::Chart => {
            // Tags have no `+`, so Helm writes `_` in its place.
            let chart = match tag.starts_with(|letter: char| letter.is_ascii_digit()) {
                true => format!("oci://{address}/{name} --version {}", tag.replace('_', "+")),
                false => format!("oci://{image}"),
            };
            vec![
                ("helm pull", format!("helm pull {chart}")),
                ("helm install", format!("helm install {last} {chart}")),
                oras,
            ]
        }
        ArtifactKind::DockerModel => vec![("docker", format!("docker model pull {image}")), oras],
        ArtifactKind::Model => vec![("modctl", format!("modctl pull {image}")), oras],
        ArtifactKind::Wasm => vec![("wkg", format!("wkg oci pull {image} -o {last}.wasm")), oras],
        ArtifactKind::Compose => {
            vec![("docker", format!("docker compose -f oci://{image} up")), oras]
        }
        ArtifactKind::Files => vec![oras],
    }
}

/// A command of a build without what builders add to it.
pub(crate) fn readable(command: &str) -> String {
    let command = command.replace(" # buildkit", "");
    let command = command.trim();
    // Classic builds begin with the values of their arguments: `|2 A=1 B=2 /bin/sh -c …`.
    let shell = "/bin/sh -c ";
    let command = match (command.strip_prefix('|'), command.split_once(shell)) {
        (Some(_), Some((_, run))) => format!("RUN {run}"),
        (None, Some(("", run))) => match run.trim_start().strip_prefix("#(nop)") {
            Some(instruction) => instruction.trim_start().to_owned(),
            None => format!("RUN {run}"),
        },
        (None, Some(("RUN ", run))) => format!("RUN {run}"),
        _ => command.to_owned(),
    };
    command.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_its_program() {
        let first = |kind, tag| of_kind(kind, "r.example", "team/app", tag).remove(0).1;
        for (kind, tag, command) in [
            (ArtifactKind::Image, "v1", "docker pull r.example/team/app:v1"),
            (
                ArtifactKind::Chart,
                "1.2.3_4",
                "helm pull oci://r.example/team/app --version 1.2.3+4",
            ),
            (ArtifactKind::Chart, "latest", "helm pull oci://r.example/team/app:latest"),
            (ArtifactKind::DockerModel, "v1", "docker model pull r.example/team/app:v1"),
            (ArtifactKind::Wasm, "v1", "wkg oci pull r.example/team/app:v1 -o app.wasm"),
            (ArtifactKind::Files, "v1", "oras pull r.example/team/app:v1"),
        ] {
            assert_eq!(first(kind, tag), command);
        }
    }

    #[test]
    fn a_name_cannot_run_a_command() {
        let frame = PageFrame { address: "r.example:5000".to_owned(), ..PageFrame::default() };
        let login = |user| docker_login(&frame, Some(user));
        assert_eq!(login("robot+team+ci"), "docker login r.example:5000 -u robot+team+ci");
        assert_eq!(login("o'neil $(id)"), r"docker login r.example:5000 -u 'o'\''neil $(id)'");
    }

    #[test]
    fn commands_lose_the_noise_of_builders() {
        for (command, shown) in [
            (
                "RUN /bin/sh -c apt-get update;   apt-get install -y curl # buildkit",
                "RUN apt-get update; apt-get install -y curl",
            ),
            ("/bin/sh -c #(nop)  CMD [\"sh\"]", "CMD [\"sh\"]"),
            ("/bin/sh -c apk add curl", "RUN apk add curl"),
            ("|1 A=1 /bin/sh -c make", "RUN make"),
            ("COPY dist ./dist # buildkit", "COPY dist ./dist"),
            ("RUN bash -c '/bin/sh -c x'", "RUN bash -c '/bin/sh -c x'"),
            ("", ""),
        ] {
            assert_eq!(readable(command), shown);
        }
    }
}
