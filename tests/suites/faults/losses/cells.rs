//! The actions of users, each a column of the table, and their results.

use std::{
    fmt,
    panic::AssertUnwindSafe,
    time::{Duration, Instant},
};

use futures::{FutureExt as _, future::join_all};
use tokio::time::{sleep, timeout};
use zot_tests::{
    Client, Image, Reply,
    browser::{Browser, LOGIN},
    client::Call,
    content::bytes,
    digest_of,
};

/// The timeout of a client.
const PATIENCE: Duration = Duration::from_secs(45);
/// The number of repositories in each cell. Every node owns at least one.
pub(super) const REPOSITORIES: u64 = 6;
/// Larger than content in rows.
const LAYER_BYTES: usize = 200_000;

/// An action of users.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Column {
    PullCached,
    PullNew,
    Push,
    /// Lists tags, which must include these.
    Tags(&'static [u64]),
    Login,
}

pub(super) const COLUMNS: [Column; 5] = [
    Column::PullCached,
    Column::PullNew,
    Column::Push,
    Column::Tags(&[CACHED, NEW]),
    Column::Login,
];
/// The columns when new content is in another registry. Lists then contain only what was pulled
/// before.
pub(super) const COLUMNS_OF_CACHE: [Column; 5] =
    [Column::PullCached, Column::PullNew, Column::Push, Column::Tags(&[CACHED]), Column::Login];

/// The expected result for users.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Expected {
    /// All users succeed at the first attempt.
    Served,
    /// All users succeed at the first attempt, or at a second one at the time that the first answer
    /// names.
    ServedInTheEnd,
    /// All users get an error that says when to try again.
    Refused,
    /// All users' credentials are refused.
    Denied,
}

/// The result of one user.
#[derive(Debug, Clone, Copy)]
enum Seen {
    Served(Duration),
    /// Success at the second attempt, with the time since the first one, and the wait in seconds
    /// that the first answer asked for.
    ServedAgain(Duration, u64),
    /// An error, with the time that it took, and the wait in seconds that it asks for.
    Refused(Duration, u64),
    Denied,
    /// A result that must never occur. It has been printed.
    Broken,
}

/// Why a user's action failed.
#[derive(Debug)]
pub(super) enum Unserved {
    /// The registry is unavailable. The value is the wait in seconds.
    Later(u64),
    /// The registry refused the credentials.
    Denied,
    /// There was no answer or an invalid one.
    Broken,
}

impl Seen {
    fn is_served(&self) -> bool {
        matches!(self, Self::Served(_) | Self::ServedAgain(..))
    }
}

impl Unserved {
    /// Converts the failure to the result of an action that began at `begun`.
    fn after(self, begun: Instant) -> Seen {
        match self {
            Self::Later(seconds) => Seen::Refused(begun.elapsed(), seconds),
            Self::Denied => Seen::Denied,
            Self::Broken => Seen::Broken,
        }
    }
}

/// The results of all users in a cell.
#[derive(Debug)]
pub(super) struct Cell {
    seen: Vec<Seen>,
}

pub(super) fn repository(number: u64) -> String {
    format!("team-{number}/app")
}

/// Returns the image for a tag of a repository. Each has its own layer.
pub(super) fn image(number: u64, tag: u64) -> Image {
    let seed = 1000 * tag + number;
    Image::with_layers(seed, vec![bytes(seed, LAYER_BYTES)])
}

/// The numbers of tags: pulled before, not pulled before, and pushed.
pub(super) const CACHED: u64 = 1;
pub(super) const NEW: u64 = 2;
pub(super) const PUSHED: u64 = 3;

pub(super) fn tag(number: u64) -> String {
    format!("v{number}")
}

impl Cell {
    /// Runs the action for all repositories concurrently, each with its own user.
    pub(super) async fn try_out(client: &Client, column: Column, expected: Expected) -> Self {
        let users = (0..REPOSITORIES).map(|number| async move {
            let begun = Instant::now();
            match attempt(client, column, number).await {
                Ok(()) => Seen::Served(begun.elapsed()),
                Err(Unserved::Later(seconds)) if expected == Expected::ServedInTheEnd => {
                    sleep(Duration::from_secs(seconds)).await;
                    match attempt(client, column, number).await {
                        Ok(()) => Seen::ServedAgain(begun.elapsed(), seconds),
                        Err(unserved) => unserved.after(begun),
                    }
                }
                Err(unserved) => unserved.after(begun),
            }
        });
        Self { seen: join_all(users).await }
    }

    /// Returns what differs from the expected result, if anything does.
    pub(super) fn wrong(&self, column: Column, expected: Expected) -> Option<String> {
        let as_expected = |seen: &Seen| match expected {
            Expected::Served => matches!(seen, Seen::Served(_)),
            Expected::ServedInTheEnd => seen.is_served(),
            Expected::Refused => matches!(seen, Seen::Refused(..)),
            Expected::Denied => matches!(seen, Seen::Denied),
        };
        (!self.seen.iter().all(as_expected))
            .then(|| format!("{column:?} is to be {expected:?}, and is {:?}", self.seen))
    }

    /// Returns the numbers of the repositories for which the action succeeded.
    pub(super) fn served(&self) -> impl Iterator<Item = u64> {
        (0..).zip(&self.seen).filter(|(_, seen)| seen.is_served()).map(|(number, _)| number)
    }
}

/// Formats the cell for the table.
impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |time: Duration| format!("{:.1} s", time.as_secs_f64());
        let mut told = Vec::new();
        let served = self
            .seen
            .iter()
            .filter_map(|seen| if let Seen::Served(time) = seen { Some(*time) } else { None });
        if let Some(longest) = served.max() {
            told.push(seconds(longest));
        }
        let again = self.seen.iter().filter_map(|seen| {
            if let Seen::ServedAgain(time, after) = seen { Some((*time, *after)) } else { None }
        });
        if let Some((longest, after)) = again.max() {
            told.push(format!("{} after a 503 with `Retry-After: {after}`", seconds(longest)));
        }
        let refused = self.seen.iter().filter_map(|seen| {
            if let Seen::Refused(time, after) = seen { Some((*time, *after)) } else { None }
        });
        if let Some((longest, after)) = refused.max() {
            told.push(format!("503 within {}, `Retry-After: {after}`", seconds(longest)));
        }
        if self.seen.iter().any(|seen| matches!(seen, Seen::Denied)) {
            told.push("401".to_owned());
        }
        if self.seen.iter().any(|seen| matches!(seen, Seen::Broken)) {
            told.push("?".to_owned());
        }
        f.write_str(&told.join("; "))
    }
}

/// Runs the action once. A wrong answer is recorded, so that it does not hide the other results.
async fn attempt(client: &Client, column: Column, number: u64) -> Result<(), Unserved> {
    AssertUnwindSafe(probe_column(client, column, number))
        .catch_unwind()
        .await
        .unwrap_or(Err(Unserved::Broken))
}

async fn probe_column(client: &Client, column: Column, number: u64) -> Result<(), Unserved> {
    match column {
        Column::PullCached => pull(client, number, CACHED).await,
        Column::PullNew => pull(client, number, NEW).await,
        Column::Push => push(client, number, PUSHED).await,
        Column::Tags(tags) => list(client, number, tags).await,
        Column::Login => log_in(client, number).await,
    }
}

/// Returns the expected answer, or why there is none. Any other answer fails the test.
async fn answer(call: Call<'_>, expected: u16) -> Result<Reply, Unserved> {
    let answer =
        timeout(PATIENCE, call.try_send()).await.expect("every request is answered in time");
    let reply = answer.expect("every answer is whole");
    if reply.status == 503 {
        assert!(reply.body.is_empty() || reply.error_code() == "UNAVAILABLE", "{}", reply.text());
    }
    served(reply, expected)
}

fn served(reply: Reply, expected: u16) -> Result<Reply, Unserved> {
    match reply.status.as_u16() {
        503 => {
            let seconds =
                reply.header("retry-after").parse().expect("a 503 says when to try again");
            assert!(seconds > 0);
            Err(Unserved::Later(seconds))
        }
        401 => Err(Unserved::Denied),
        _ => Ok(reply.expect(expected)),
    }
}

/// Logs in with a new browser, and uses the session.
async fn log_in(client: &Client, number: u64) -> Result<(), Unserved> {
    let attempt = async {
        let mut browser = Browser::default();
        let location =
            served(browser.send_request(client, "GET", LOGIN, false).await, 302)?.location();
        let callback = browser.log_in_at_provider(&location, &format!("user-{number}")).await;
        served(browser.send_request(client, "GET", &callback, false).await, 302)?;
        served(browser.send_request(client, "GET", "/v2/", true).await, 200).map(drop)
    };
    timeout(PATIENCE, attempt).await.expect("every request is answered in time")
}

pub(super) async fn pull(client: &Client, number: u64, which: u64) -> Result<(), Unserved> {
    let (repository, image) = (repository(number), image(number, which));
    let manifest = answer(client.get_manifest(&repository, &tag(which)), 200).await?;
    assert_eq!(manifest.header("docker-content-digest"), image.digest());
    for blob in image.blobs() {
        let reply = answer(client.get_blob(&repository, &digest_of(blob)), 200).await?;
        assert!(reply.body == blob, "other bytes than were pushed");
    }
    Ok(())
}

pub(super) async fn push(client: &Client, number: u64, which: u64) -> Result<(), Unserved> {
    let (repository, image) = (repository(number), image(number, which));
    for blob in image.blobs() {
        let upload =
            answer(client.post(&format!("/v2/{repository}/blobs/uploads/")), 202).await?.location();
        answer(client.finish_upload(&upload, &digest_of(blob), blob), 201).await?;
    }
    answer(client.put_manifest(&repository, &tag(which), &image.manifest), 201).await.map(drop)
}

async fn list(client: &Client, number: u64, tags: &[u64]) -> Result<(), Unserved> {
    let listed = answer(client.get(&format!("/v2/{}/tags/list", repository(number))), 200)
        .await?
        .list("tags");
    assert!(tags.iter().all(|which| listed.contains(&tag(*which))), "{listed:?}");
    Ok(())
}
