//! Hides actions from the releases that do not know them.
//!
//! Such a release serves no request if a record's `spec` has an unknown action, but it ignores
//! unknown keys of `info`. So `spec` has only the actions that every release knows, and `info` has
//! the complete lists. When that release saves the record, it drops them, so they never outlast a
//! change of `spec`.

use serde_json::Value;
use zot_config::projects::ProjectAction;

/// The actions that the first release with projects lacks. Every new action belongs here.
const LATER_ACTIONS: [ProjectAction; 2] = [ProjectAction::ReportUse, ProjectAction::ViewWorkloads];

/// The key in `info` with the complete lists, by their JSON pointers in the row.
const COMPLETE_LISTS: &str = "actions";

/// Turns the row of a record into its stored form.
pub(crate) fn hide(row: &mut Value) {
    let is_later = |action: &Value| LATER_ACTIONS.iter().any(|later| action == later.as_str());
    let scopes = row.pointer("/spec/scopes").and_then(Value::as_array).map_or(0, Vec::len);
    let of_scopes = (0..scopes).map(|index| format!("/spec/scopes/{index}/actions"));
    for pointer in of_scopes.chain(["/spec/actions".to_owned()]) {
        if let Some(Value::Array(actions)) = row.pointer_mut(&pointer)
            && actions.iter().any(is_later)
        {
            let complete = actions.clone();
            actions.retain(|action| !is_later(action));
            row["info"][COMPLETE_LISTS][pointer] = complete.into();
        }
    }
}

/// Undoes [`hide`].
pub(crate) fn reveal(row: &mut Value) {
    let lists = row.get_mut("info").and_then(|info| info.as_object_mut()?.remove(COMPLETE_LISTS));
    let Some(Value::Object(lists)) = lists else { return };
    for (pointer, complete) in lists {
        if let Some(actions) = row.pointer_mut(&pointer) {
            *actions = complete;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::layout::RecordRow;

    #[test]
    fn a_stored_spec_has_only_the_actions_of_the_first_release() {
        let first = "read create update delete readUnsigned readVulnerable viewSettings viewAuditLog \
            manageMembers manageRobots manageRetention manageImmutableTags managePullPolicies \
            manageWebhooks manageProject";
        let all = json!({"actions": ProjectAction::ALL});
        let known = json!({"actions": Vec::from_iter(first.split(' '))});
        let robot = json!({"scopes": [known, {"actions": ["reportUse"]}, all]});
        let older_robot = json!({"scopes": [known, {"actions": []}, known]});
        for (spec, older) in [(robot, older_robot), (all, known)] {
            let plain = json!({"info": {}, "spec": spec}).to_string();
            let stored = RecordRow::decode("", plain.as_bytes()).unwrap().encode().unwrap();
            let row: Value = serde_json::from_slice(&stored).unwrap();
            assert_eq!(row, json!({"info": row["info"], "spec": older}));
            assert_eq!(RecordRow::decode("", &stored).unwrap().spec, spec);
        }
    }
}
