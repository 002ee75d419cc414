//! Databases for metadata, side by side: pushes and pulls of manifests, the calls that they need,
//! and the cost of a push while the registry gets more and more tags. All have the same S3 server
//! for content. PostgreSQL and Redis sync each change to their disk; DynamoDB Local works in memory,
//! because its file takes many times as long, which tells nothing about Amazon's service.

use std::{slice, time::Duration};

use anyhow::bail;
use serde_json::{Value, json};
use zot_services::{DynamoDb, Postgres, Redis, S3};
use zot_tests::cluster::{BUCKET, Endpoints};

use crate::{
    comparison::{Bench, Case, CaseGroup, CaseResult},
    content::{self, Blob, BlobFamily},
    load::{self, LoadLimits, Measured},
    plan::KIB,
    server::{Server, Side},
    session::{Session, Upload},
};

/// The databases, with the files that users start from.
const DATABASES: [(&str, &str); 3] = [
    ("PostgreSQL", include_str!("../../../examples/config-postgresql.json")),
    ("DynamoDB Local", include_str!("../../../examples/config-dynamodb.json")),
    ("Redis", include_str!("../../../examples/config-redis.json")),
];

const CONFIG: &[u8] = b"{\"architecture\":\"amd64\",\"os\":\"linux\"}";

/// The most pushes that are measured with a number of tags.
const MEASURED_MAX: u64 = 1_000;
/// The tags of one repository. Each change to a repository writes the list of its tags into its
/// image layout, which would otherwise hide the cost of the database.
const REPOSITORY_TAGS: u64 = 10_000;
const CLIENTS: usize = 4;

/// Runs the program under test with each database.
pub(super) fn run(bench: &mut Bench) -> anyhow::Result<()> {
    let available = [S3::available, Postgres::available, DynamoDb::available, Redis::available];
    if let Err(reason) = available.into_iter().try_for_each(|available| available()) {
        return bench.report.skip(&format!("{reason}; tests/install/run installs it"));
    }
    let Some(us) = bench.sides.iter().find(|side| side.is_us).cloned() else { return Ok(()) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (s3, postgres, dynamodb, redis) = runtime.block_on(async {
        tokio::join!(
            S3::start(),
            Postgres::start(),
            DynamoDb::start_in_memory(),
            Redis::start_durable()
        )
    });
    s3.create_bucket(BUCKET);
    let services = Endpoints {
        s3: s3.endpoint(),
        dynamodb: dynamodb.endpoint(),
        redis: redis.url(),
        postgresql: Some(postgres.url("postgres")),
    };
    let side = |(name, example): (&str, &str)| -> anyhow::Result<Side> {
        let example: Value = serde_json::from_str(example)?;
        let [content, metadata] =
            ["storageDriver", "cacheDriver"].map(|key| &example["storage"][key]);
        let storage = json!({ "storageDriver": content, "cacheDriver": metadata });
        let settings = json!({ "storage": storage, "extensions": { "metrics": {} } });
        Ok(us.clone().with(settings).in_services(name, services.clone()))
    };
    let sides = DATABASES.into_iter().map(side).collect::<anyhow::Result<Vec<_>>>()?;
    bench.compare(&sides, vec![manifests(bench), unrelated_images(bench)])?;
    growth(bench, &sides)
}

/// Returns pushes and pulls of manifests in one repository.
fn manifests(bench: &Bench) -> CaseGroup {
    const REPOSITORY: &str = "bench/manifests";
    let (layer, few) = (BlobFamily::new(KIB).unique(), bench.plan.page);
    let mut cases = Vec::new();
    for &clients in &bench.plan.clients {
        let layer = layer.clone();
        cases.push(Case::new("push manifest", clients, move |session, number| {
            push(session, REPOSITORY, &layer, &format!("c{clients}-{number}"))
        }));
        cases.push(Case::new("pull manifest", clients, move |session, number| {
            session.get(&format!("/v2/{REPOSITORY}/manifests/v{}", number % few))
        }));
    }
    let prepare = Box::new(move |session: &mut Session| {
        prepare(session, REPOSITORY, &layer)?;
        (0..few).try_for_each(|number| {
            push(session, REPOSITORY, &layer, &format!("v{number}")).map(drop)
        })
    });
    CaseGroup { prepare, cases }
}

/// Returns pushes to one repository of images that share no blob, so that only the lease row can make
/// them wait for each other. Nobody pulls.
fn unrelated_images(bench: &Bench) -> CaseGroup {
    const REPOSITORY: &str = "bench/unrelated";
    const IMAGES: u64 = 64;
    let config = |number: u64| format!("{{\"image\":{}}}", number % IMAGES).into_bytes();
    let mut cases = Vec::new();
    for &clients in &bench.plan.clients {
        for (name, tags) in [("unrelated, new tag", u64::MAX), ("unrelated, moved tag", IMAGES)] {
            cases.push(Case::new(name, clients, move |session, number| {
                let label = format!("c{clients}-{tags}-{number}");
                let manifest = content::manifest(&[], &config(number), &label);
                let tag = format!("c{clients}-{tags}-{}", number % tags);
                session.put_manifest(REPOSITORY, &tag, &manifest).map(|()| 0)
            }));
        }
    }
    let prepare = Box::new(move |session: &mut Session| {
        (0..IMAGES).try_for_each(|number| session.put_bytes(REPOSITORY, &config(number)))
    });
    CaseGroup { prepare, cases }
}

/// Measures pushes with more and more tags. The servers take turns, and each ends when its time is
/// up.
fn growth(bench: &mut Bench, sides: &[Side]) -> anyhow::Result<()> {
    let (layer, time) = (BlobFamily::new(KIB).unique(), bench.plan.database_time);
    let case = |mark: u64| {
        let layer = layer.clone();
        Case::new(format!("push with {mark} tags"), CLIENTS, move |session, number| {
            push(session, &repository(number), &layer, &format!("v{number}"))
        })
    };
    let cases = bench.plan.database_tags.iter().map(|&mark| (mark, case(mark)));
    let cases: Vec<_> = cases.filter(|(_, case)| case.name.contains(&bench.filter)).collect();
    if cases.is_empty() {
        return Ok(());
    }
    let start = |side: &Side| {
        let (side, server) = (side.clone(), side.start(&bench.scratch)?);
        Ok(GrowingServer { side, server, tags: 0, left: time })
    };
    let mut servers = sides.iter().map(start).collect::<anyhow::Result<Vec<_>>>()?;
    for (mark, case) in cases {
        let end = mark + mark.min(MEASURED_MAX);
        let (mut reached, mut results) = (Vec::new(), Vec::new());
        for growing in &mut servers {
            growing.push_until(mark, &case, &layer)?;
            let measured = growing.push_until(end, &case, &layer)?;
            if growing.tags == end {
                let rates = vec![measured.rate()];
                results.push(CaseResult { parts: vec![measured], rates, ..CaseResult::default() });
                reached.push(growing.side.clone());
            } else {
                let (name, tags) = (&growing.side.name, growing.tags);
                bench.report.skip(&format!("{name} has {tags} tags after {time:?}"))?;
            }
        }
        servers.retain(|growing| growing.tags == end);
        if servers.is_empty() {
            break;
        }
        bench.show(&case, &reached, results)?;
    }
    Ok(())
}

/// A server that gets more and more tags.
struct GrowingServer {
    side: Side,
    server: Server,
    tags: u64,
    /// The time that is left for further pushes.
    left: Duration,
}

impl GrowingServer {
    /// Pushes until the server has so many tags, or until its time is up.
    fn push_until(&mut self, tags: u64, case: &Case, layer: &Blob) -> anyhow::Result<Measured> {
        let mut session = self.server.session();
        for new in self.tags.div_ceil(REPOSITORY_TAGS)..tags.div_ceil(REPOSITORY_TAGS) {
            prepare(&mut session, &repository(new * REPOSITORY_TAGS), layer)?;
        }
        let (first, operations) = (self.tags, tags - self.tags);
        let limits = LoadLimits { window: self.left, operations, bytes: u64::MAX, first };
        let measured = load::apply(case, &self.server, limits)?;
        if let Some(failure) = &measured.first_failure {
            bail!("{} of {}: {failure}", case.name, self.side.name);
        }
        self.left = self.left.saturating_sub(measured.elapsed);
        self.tags += measured.latencies.len() as u64;
        Ok(measured)
    }
}

/// Returns the repository of a tag.
fn repository(tag: u64) -> String {
    format!("bench/tags-{}", tag / REPOSITORY_TAGS)
}

/// Pushes the content that all manifests of a repository need.
fn prepare(session: &mut Session, repository: &str, layer: &Blob) -> anyhow::Result<()> {
    session.put_blob(repository, layer, Upload::Monolithic)?;
    session.put_bytes(repository, CONFIG)
}

/// Pushes a new manifest. Returns zero, because its few bytes say nothing.
fn push(session: &mut Session, repository: &str, layer: &Blob, tag: &str) -> anyhow::Result<u64> {
    let manifest = content::manifest(slice::from_ref(layer), CONFIG, tag);
    session.put_manifest(repository, tag, &manifest).map(|()| 0)
}
