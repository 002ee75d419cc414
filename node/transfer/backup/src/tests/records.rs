//! Properties of the files that describe backups.

use proptest::prelude::*;
use zot_contract::suite::content::repository;
use zot_ports::backups::decode;

use super::*;

fn any_origin() -> impl Strategy<Value = PushOrigin> {
    (0..253_402_300_800_000_u64, any::<String>(), any::<[bool; 3]>()).prop_map(
        |(unix_ms, user, [is_copied, is_exact, is_pinned])| PushOrigin {
            unix_ms,
            user,
            is_copied,
            is_exact,
            is_pinned,
        },
    )
}

proptest! {
    #[test]
    fn origins_are_read_as_they_were_written(origin in any_origin()) {
        let entry = origin.annotate(&describe("m", b"x"), Some("v1"));
        prop_assert_eq!(PushOrigin::from_entry(&entry), origin);
    }

    #[test]
    fn any_bytes_are_a_record_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..4), place in any::<prop::sample::Index>(), origin in any_origin()) {
        let name: RepositoryName = repository("apps/web");
        let entry = origin.annotate(&describe("m", b"x"), Some("v1"));
        let record = RepositoryRecord::new(vec![entry.clone()], vec![entry.clone()]);
        let backup = BackupRecord {
            version: 1,
            source: String::new(),
            origin: None,
            bytes: 1,
            repositories: vec![BackedUpRepository { name, tags: 1, record: entry.clone() }],
            users: entry,
            projects: None,
image_use: None,
            incomplete: Vec::new(),
        };
        let what = String::new;
        let (mut one, mut other) = (serde_json::to_vec(&record).unwrap(), serde_json::to_vec(&backup).unwrap());
        prop_assert_eq!(decode::<RepositoryRecord>(&one, what).unwrap(), record);
        prop_assert_eq!(decode::<BackupRecord>(&other, what).unwrap(), backup);
        for text in [&mut one, &mut other] {
            let at = place.index(text.len());
            text.splice(at..text.len().min(at + bytes.len()), bytes.iter().copied());
        }
        let _ = (decode::<RepositoryRecord>(&one, what), decode::<BackupRecord>(&other, what));
    }

    #[test]
    fn a_name_leads_to_no_other_directory(text in "\\PC{0,24}") {
        if let Ok(name) = text.parse::<BackupName>() {
            prop_assert_eq!(name.to_string(), text.clone());
            prop_assert!(text.bytes().all(|byte| byte.is_ascii_digit() || b"-TZ".contains(&byte)));
        }
    }
}
