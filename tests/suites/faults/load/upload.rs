//! An upload that continues over many requests and failures.

use zot_tests::{Client, Reply, digest_of, wait};

use super::attempt::{Stopped, attempt};
use crate::model::{Fact, Model};
use zot_services::SeededRandom;

/// The possible state of an upload with acknowledged bytes after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterFailure {
    /// The upload has at least the acknowledged bytes, because only the process died.
    Kept,
    /// The upload may have fewer bytes or be gone, because unsynced data is lost, and unfinished
    /// uploads are not synced.
    MayBeLost,
}

/// An unfinished upload.
#[derive(Debug)]
pub(super) struct Upload {
    repository: String,
    location: String,
    content: Vec<u8>,
    acknowledged: usize,
    /// The most bytes that the registry may have received.
    sent: usize,
    finishing: bool,
    /// Whether the upload's offset is certain.
    doubt: Doubt,
}

/// The certainty of an upload's offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Doubt {
    /// Every request was answered.
    Never,
    /// A request was not answered, and a slow process may still apply it. The offset was read
    /// since.
    Past,
    /// A request was not answered. The offset must be read.
    Now,
}

impl Upload {
    pub(super) async fn start(
        client: &Client,
        repository: &str,
        content: Vec<u8>,
    ) -> Result<Self, Stopped> {
        let reply =
            attempt(client.post(&format!("/v2/{repository}/blobs/uploads/")), &[202]).await?;
        Ok(Self {
            repository: repository.to_owned(),
            location: reply.location(),
            content,
            acknowledged: 0,
            sent: 0,
            finishing: false,
            doubt: Doubt::Never,
        })
    }

    /// Returns whether the upload must still exist after the registry could not do a request. It
    /// must if bytes were acknowledged, unless the request was the last one.
    pub(super) fn must_go_on(&self) -> bool {
        self.acknowledged > 0 && !self.finishing
    }

    /// Records that a request was not answered while the registry continues. The offset must be
    /// read before the next request.
    pub(super) fn doubt(&mut self) {
        self.doubt = Doubt::Now;
    }

    /// Sends the next chunk or finishes the upload. Returns whether it is finished.
    pub(super) async fn step(
        &mut self,
        client: &Client,
        model: &Model,
        random: &SeededRandom,
        after: AfterFailure,
    ) -> Result<bool, Stopped> {
        if self.doubt == Doubt::Now && !self.is_there(client, after).await? {
            return Ok(true);
        }
        // If uploads may be lost, one may disappear between two requests.
        if self.doubt == Doubt::Never && after == AfterFailure::MayBeLost {
            self.doubt = Doubt::Past;
        }
        let left = self.content.len() - self.acknowledged;
        // A chunk has at least two bytes, because the registry reports one byte and none in the
        // same way.
        if left > 3 && !random.once_in(4) {
            self.append(client, random.within(2..left as u64) as usize).await?;
            return Ok(false);
        }
        self.finish(client, model).await?;
        Ok(true)
    }

    async fn append(&mut self, client: &Client, length: usize) -> Result<(), Stopped> {
        let end = self.acknowledged + length;
        self.sent = self.sent.max(end);
        let chunk = &self.content[self.acknowledged..end];
        let expected: &[u16] =
            if self.doubt == Doubt::Never { &[202] } else { &[202, 404, 409, 416] };
        let reply =
            attempt(client.append(&self.location, self.acknowledged, chunk), expected).await?;
        if reply.status != 202 {
            // The request that seemed lost was applied first.
            self.doubt();
            return Ok(());
        }
        assert_eq!(
            offset(&reply),
            end,
            "the registry acknowledges another offset than that of the last byte sent"
        );
        self.acknowledged = end;
        Ok(())
    }

    async fn finish(&mut self, client: &Client, model: &Model) -> Result<(), Stopped> {
        let digest = digest_of(&self.content);
        self.finishing = true;
        self.sent = self.content.len();
        let pending = model.begin([(Fact::blob(&self.repository, &digest), Some(digest.clone()))]);
        let expected: &[u16] =
            if self.doubt == Doubt::Never { &[201] } else { &[201, 404, 409, 416] };
        let rest = &self.content[self.acknowledged..];
        let mut call = client.finish_upload(&self.location, &digest, rest);
        // A chunk that seemed lost may still be applied. Without a range, the registry would append
        // its bytes a second time and refuse the digest.
        if self.doubt != Doubt::Never && !rest.is_empty() {
            let range = format!("{}-{}", self.acknowledged, self.content.len() - 1);
            call = call.header("content-range", &range);
        }
        let reply = attempt(call, expected).await?;
        if reply.status == 201 {
            pending.acknowledged();
        }
        Ok(())
    }

    /// Reads the offset, compares it with the acknowledged bytes, and finishes the upload from
    /// there. Retries while the registry is unavailable. Returns whether the upload still existed.
    pub(super) async fn resume(
        mut self,
        client: &Client,
        model: &Model,
        after: AfterFailure,
    ) -> bool {
        let mut went_on = false;
        wait::until("an upload can be finished after the failure", async || {
            match self.end(client, model, after).await {
                Ok(was_there) => {
                    went_on = was_there;
                    true
                }
                Err(Stopped::Unavailable) => false,
                Err(Stopped::Gone) => panic!("the registry is there"),
            }
        })
        .await;
        went_on
    }

    /// Finishes the upload from its offset. Returns whether it still existed.
    async fn end(
        &mut self,
        client: &Client,
        model: &Model,
        after: AfterFailure,
    ) -> Result<bool, Stopped> {
        let is_there = self.is_there(client, after).await?;
        if is_there {
            self.finish(client, model).await?;
        }
        Ok(is_there)
    }

    /// Reads the offset and compares it with the acknowledged bytes. Returns whether the upload
    /// exists.
    async fn is_there(&mut self, client: &Client, after: AfterFailure) -> Result<bool, Stopped> {
        let reply = attempt(client.get(&self.location), &[204, 404]).await?;
        if reply.status == 404 {
            // An upload without bytes exists only in memory. One that was being finished may be
            // gone too.
            let excused =
                self.acknowledged == 0 || self.finishing || after == AfterFailure::MayBeLost;
            assert!(
                excused,
                "an upload with {} acknowledged bytes of {} is gone",
                self.acknowledged,
                self.content.len()
            );
            return Ok(false);
        }
        let found = offset(&reply);
        let lowest = if after == AfterFailure::Kept { self.acknowledged } else { 0 };
        assert!(
            (lowest..=self.sent).contains(&found),
            "an upload is at {found}, {} acknowledged, {} sent",
            self.acknowledged,
            self.sent
        );
        (self.acknowledged, self.doubt) = (found, Doubt::Past);
        Ok(true)
    }
}

/// Returns the size of an upload. For an empty one, the registry reports `0-0`.
pub(crate) fn offset(reply: &Reply) -> usize {
    let (_, last) = reply
        .header("range")
        .split_once('-')
        .unwrap_or_else(|| panic!("no range: {:?}", reply.headers));
    match last.parse::<usize>().expect("a number") {
        0 => 0,
        last => last + 1,
    }
}
