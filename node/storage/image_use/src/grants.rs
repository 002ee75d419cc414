//! The actions for images in use in stored projects, roles and robots. An earlier release cannot parse
//! such a record, and then serves no request.

use zot_ports::{Result, metadata::MetadataStore};
use zot_storage::tables::ProjectTable;

use crate::LARGE_ROWS;

const RECORDS: &str = "record/";

pub(crate) fn has_new_action(json: &[u8]) -> bool {
    let json = String::from_utf8_lossy(json);
    json.contains("\"reportUse\"") || json.contains("\"viewWorkloads\"")
}

/// Returns the records that prevent a downgrade, such as `robot/team+prod`.
pub async fn records_with_new_actions(rows: &dyn MetadataStore) -> Result<Vec<String>> {
    let mut records = rows.rows(ProjectTable::after(RECORDS.to_owned(), String::new()), LARGE_ROWS);
    let mut found = Vec::new();
    while let Some((key, row)) = records.next().await? {
        found.extend(has_new_action(&row.0).then(|| key.replacen(RECORDS, "", 1)));
    }
    Ok(found)
}
