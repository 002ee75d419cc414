//! Finds the roles and robots that the first builds with images in use have stored. They have the new
//! actions in their `spec`, where an earlier release cannot parse them.

use zot_ports::{Result, metadata::MetadataStore};
use zot_storage::tables::ProjectTable;

use crate::LARGE_ROWS;

const RECORDS: &str = "record/";

fn has_new_action(json: &[u8]) -> bool {
    let json =
        serde_json::from_slice::<serde_json::Value>(json).unwrap_or_default()["spec"].to_string();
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
