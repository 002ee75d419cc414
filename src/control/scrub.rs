//! `zot scrub`: verifies all stored content, and shows which images are damaged.

use std::process::ExitCode;

use zot_admin::{AdminOperation, CheckedImage};
use zot_process::table::align;

use super::target_arguments::TargetArguments;

/// Runs the command. Fails if an image is damaged, or if its content could not be read.
pub(crate) fn run(arguments: &TargetArguments) -> ExitCode {
    super::run_judged(
        arguments,
        &AdminOperation::Scrub,
        |images| draw(&images),
        |images| images.iter().all(|image| image["status"] == "ok"),
    )
}

/// Draws the table with zot's columns.
fn draw(images: &[CheckedImage]) -> String {
    let mut rows =
        vec![["REPOSITORY", "TAG", "STATUS", "AFFECTED BLOB", "ERROR"].map(str::to_owned)];
    rows.extend(images.iter().map(
        |CheckedImage { image_name, tag, status, affected_blob, error }| {
            [image_name, tag, status, affected_blob, error].map(String::clone)
        },
    ));
    let mut text = String::new();
    align(&mut text, &rows);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_the_columns_of_zot() {
        let image = |tag: &str, status: &str, blob: &str, error: &str| CheckedImage {
            image_name: "apps/web".to_owned(),
            tag: tag.to_owned(),
            status: status.to_owned(),
            affected_blob: blob.to_owned(),
            error: error.to_owned(),
        };
        let shown = draw(&[
            image("v1", "ok", "", ""),
            image("latest", "affected", "0a1b2c3d4e5f6071", "bad blob digest"),
        ]);
        let expected = "\
REPOSITORY  TAG     STATUS    AFFECTED BLOB     ERROR
apps/web    v1      ok
apps/web    latest  affected  0a1b2c3d4e5f6071  bad blob digest
";
        assert_eq!(shown, expected);
    }
}
