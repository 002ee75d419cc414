//! The stored bytes of every table.

use std::{any::type_name, fmt::Debug};

use zot_ports::metadata::RowValue;

use super::{
    CooldownTable, DeletionsTable, EventRecordTable, HeartbeatTable, PrivateMarkTable,
    ReadLeaseTable, RetentionRulesTable, RetentionTable, ScanTable, StampTable, TagConflictTable,
    TombstoneTable, *,
};

/// A row of a table.
struct Sample {
    key: RowKey,
    has_key: fn(&RowKey) -> bool,
}

/// Compares a key, and the table's value, with the line of the table in the fixtures.
fn sample<T: Table<Value: Debug>>(key: TableKey<T>) -> Sample {
    let table = type_name::<T>().rsplit("::").next().unwrap();
    let mut lines =
        include_str!("fixtures.txt").lines().map(|line| line.split('\t').collect::<Vec<_>>());
    let line =
        lines.find(|line| line[0] == table).unwrap_or_else(|| panic!("{table} has no fixture"));
    assert_eq!(key.raw.encode().escape_ascii().to_string(), line[1], "{table}");
    let value = T::Value::from_row(unescape(line[2]).into()).unwrap();
    assert_eq!(value.to_row().escape_ascii().to_string(), line[2], "{table}");
    for field in &line[3..] {
        assert!(format!("{value:?}").contains(field), "{table} lacks {field}: {value:?}");
    }
    Sample { key: key.raw, has_key: |key| T::id(key).is_some() }
}

fn unescape(mut text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    while !text.is_empty() {
        let (byte, rest) = (0..=u8::MAX)
            .find_map(|byte| Some((byte, text.strip_prefix(&byte.escape_ascii().to_string())?)))
            .unwrap();
        bytes.push(byte);
        text = rest;
    }
    bytes
}

fn samples() -> Vec<Sample> {
    let name = &"a/b".parse().unwrap();
    let tag = &"v1".parse().unwrap();
    let reference = &"v1".parse().unwrap();
    let [digest, other] =
        &["1", "2"].map(|digit| format!("sha256:{}", digit.repeat(64)).parse().unwrap());
    let operation = &OperationId::from_bytes(&[0x33; 16]).unwrap();
    vec![
        sample(SchemaTable::key()),
        sample(IdentityTable::key()),
        sample(InUseTable::key()),
        sample(HeartbeatTable::key("p")),
        sample(StartsTable::key()),
        sample(ReadLeaseTable::key(name)),
        sample(OperationTable::key(operation)),
        sample(RepositoryTable::key(name)),
        sample(TagTable::key(name, tag)),
        sample(ManifestTable::key(name, digest)),
        sample(ReferrerTable::key(name, digest, other)),
        sample(ReferenceTable::key(name, digest, other)),
        sample(LinkTable::key(name, digest)),
        sample(BlobTable::key(digest)),
        sample(HolderTable::key(digest, name)),
        sample(ProjectionMarkTable::key(name, digest)),
        sample(PullsTable::key(name, reference)),
        sample(TagHistoryTable::key(name, tag, &7)),
        sample(DeletedManifestTable::key(name, digest)),
        sample(DeletionsTable::key(name)),
        sample(TombstoneTable::key(name, tag)),
        sample(TagConflictTable::key(name, tag)),
        sample(CandidateTable::key(&7, name, digest)),
        sample(CondemnedTable::key("x")),
        sample(SweepTable::key()),
        sample(CollectionHoldTable::key()),
        sample(LastBackupTable::key()),
        sample(RetentionTable::key(name)),
        sample(RetentionRulesTable::key("0000000000000007")),
        sample(KeptUntaggedTable::key()),
        sample(ScrubTable::key()),
        sample(DamagedBlobTable::key(digest)),
        sample(UseSourceTable::key("s")),
        sample(ImageUseTable::key(name, "s")),
        sample(UsedRepositoryTable::key("s", name)),
        sample(PendingRemovalTable::key(name, reference)),
        sample(UseEpochTable::key()),
        sample(UsingSiteTable::key("s")),
        sample(UsageTable::key("copies")),
        sample(QuotaLevelTable::key("project/1/a")),
        sample(EventTable::key(&7, name, &7)),
        sample(EventRecordTable::key("deliveries/7")),
        sample(ImageAuditTable::key("a+1", "00000000000000000007")),
        sample(FindingsTable::key(digest)),
        sample(ScanTable::key(digest)),
        sample(StampTable::key(name, ":v1")),
        sample(CooldownTable::key(name, reference)),
        sample(PrivateMarkTable::key(name)),
        sample(AdoptionTable::key()),
        sample(AdoptionLeaseTable::key()),
        sample(UserTable::key(&"alice".parse().unwrap())),
        sample(ProjectTable::key("head")),
    ]
}

#[test]
fn every_table_has_the_keys_and_values_of_earlier_releases() {
    assert_eq!(samples().len(), include_str!("mod.rs").matches("table! {").count());
}

#[test]
fn no_two_tables_share_a_key() {
    let samples = samples();
    for Sample { key, .. } in &samples {
        assert_eq!(samples.iter().filter(|table| (table.has_key)(key)).count(), 1, "{key:?}");
    }
    // Whatever parts follow a prefix, the key is none of another table.
    let names = include_str!("mod.rs").split('"').filter(|text| !text.contains([' ', '\n']));
    let names: Vec<&str> = names.collect();
    for prefix in names.iter().filter(|name| name.ends_with('/')) {
        assert_eq!(names.iter().filter(|name| name.starts_with(prefix)).count(), 1, "{prefix}");
    }
}
