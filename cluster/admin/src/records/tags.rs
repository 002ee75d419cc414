//! The results of operations on the tag history.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use zot_contract::PastTag;
use zot_oci::{Digest, Tag};

use crate::schema::{JsonSchema, object};

records! {
    /// A tag that points to an earlier manifest again.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct RestoredTag {
        /// The manifest.
        pub digest: String,
        /// The time until which retention leaves the repository alone, in milliseconds since the Unix
        /// epoch, if it had removed the tag.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub held_until_unix_ms: Option<u64>,
    }

    /// The tags of a repository that are back.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct RestoredTagCounts {
        /// The repository.
        pub repository: String,
        /// How many tags are back.
        pub tags: usize,
        /// How many exist again already, and stay as they are.
        pub present: usize,
        /// How many cannot come back, because garbage collection has removed their images.
        pub lost: usize,
        /// How many cannot come back, because a quota or a rule for annotations does not allow it.
        pub refused: usize,
        /// The time until which retention leaves the repository alone, in milliseconds since the Unix
        /// epoch. Absent if it had removed none of these tags.
        pub held_until_unix_ms: Option<u64>,
    }
}

impl JsonSchema for PastTag {
    fn schema() -> Value {
        let fields = [
            field!(tag: Tag, [], []),
            field!(digest: Digest, [], []),
            field!(pushed_unix_ms: u64, [], []),
            field!(pushed_by: String, ["Empty if unknown."], []),
            field!(replaced_unix_ms: u64, [], []),
            field!(replaced_by: String, ["Empty if unknown."], []),
            field!(was_deleted: bool, [], []),
        ];
        object("An earlier value of a tag.", "", &fields)
    }
}
