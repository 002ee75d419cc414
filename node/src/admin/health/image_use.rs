//! The findings about the sources of images in use.

use zot_admin::{HealthCheck, HealthFinding};
use zot_contract::UseSource;
use zot_timing::readable;

pub(super) fn silence(source: &UseSource) -> Option<HealthFinding> {
    if source.scope.is_empty() {
        let cause = format!("the login of the source `{}` has lost `reportUse`", source.name);
        return Some(HealthCheck::REVOKED_SOURCE.warning(&source.name, &cause));
    }
    let since =
        source.reported_unix_ms.map_or("it was added or restored".to_owned(), readable::date);
    let cause =
        format!("the source `{}` has not reported its images in use since {since}", source.name);
    source.is_silent.then(|| HealthCheck::SILENT_SOURCE.warning(&source.name, &cause))
}

pub(super) fn missing_images(source: &UseSource) -> Option<HealthFinding> {
    let UseSource { name, missing, missing_images, .. } = source;
    let count = readable::count(*missing as usize, "image");
    let first = missing_images.first()?;
    let cause = format!(
        "the source `{name}` has {count} running, but no longer pullable, such as `{first}`"
    );
    Some(HealthCheck::MISSING_IMAGE.warning(name, &cause))
}
