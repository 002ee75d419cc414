//! The one thread that writes. It commits waiting transactions together to the journal and saves
//! the database every few seconds.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use ::redb::{Database, Durability};
use tokio::{
    runtime::Runtime,
    sync::{mpsc, oneshot},
    time::{Instant, timeout_at},
};
use zot_metrics::{Histogram, MeasuredStore};
use zot_ports::{Error, Result};
use zot_runtime::telemetry::chain;

use super::{
    access::SharedDatabase,
    file::DatabaseOpener,
    journal::{JournalEntry, MetadataJournal},
    recovery, transactions,
};
use crate::metadata::{CommitOutcome, Transaction};

/// The most transactions in one commit. This limits how long the first of them waits.
const GROUP_MAX: usize = 256;

/// The longest that a commit is only in the journal. With `commit: false`, a power cut loses at
/// most this much.
const SAVE_AFTER: Duration = Duration::from_secs(5);

/// The pause between attempts to open the database after an I/O error.
const REOPEN_PAUSE: Duration = Duration::from_millis(200);

/// A request to the writer.
#[derive(Debug)]
pub(super) enum RedbWriterRequest {
    Commit {
        transaction: Transaction,
        reply: oneshot::Sender<Result<CommitOutcome>>,
        asked: Instant,
    },
    Close(oneshot::Sender<()>),
}

type Waiting = (Transaction, oneshot::Sender<Result<CommitOutcome>>);

/// Whether a transaction may not use the space that is reserved for deletions.
fn adds_content((transaction, _): &Waiting) -> bool {
    transaction.adds_content
}

/// The outcome of a group of transactions.
enum GroupCommitOutcome {
    Outcomes(Vec<CommitOutcome>),
    /// The disk takes no writes. Nothing was changed, and reads continue.
    Refused(Error),
}

/// The writer of one store.
pub(super) struct RedbWriter {
    source: Box<dyn DatabaseOpener>,
    database: Arc<SharedDatabase>,
    journal: MetadataJournal,
    jobs: mpsc::Receiver<RedbWriterRequest>,
    /// The time of the next save, if the journal has commits that the database file lacks.
    due: Option<Instant>,
    /// The last version that a row received.
    version: u64,
    /// How long transactions waited.
    waits: Histogram,
}

/// Runs work on the database and turns a panic into an error. If a panic ended this thread, the
/// store could not write again.
fn caught<T>(act: &'static str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|_| Err(Error::metadata(act)("the database panicked")))
}

/// Returns the time of the next save for a database that was opened with this journal.
fn due(journal: &MetadataJournal) -> Option<Instant> {
    (journal.len() > 0).then(|| Instant::now() + SAVE_AFTER)
}

impl RedbWriter {
    /// Opens the store. It will process the jobs of the queue.
    pub(super) fn open(
        source: Box<dyn DatabaseOpener>,
        jobs: mpsc::Receiver<RedbWriterRequest>,
        waits: Histogram,
    ) -> Result<Self> {
        let (database, journal) = recovery::open(&*source)?;
        let (database, due) = (Arc::new(SharedDatabase::new(database)), due(&journal));
        Ok(Self { source, database, journal, jobs, due, version: 0, waits })
    }

    /// Returns the database that the writer uses.
    pub(super) fn database(&self) -> Arc<SharedDatabase> {
        self.database.clone()
    }

    /// Processes jobs until the store is closed or dropped.
    pub(super) fn run(mut self, clock: &Runtime) {
        let (mut jobs, mut closing) = (Vec::with_capacity(GROUP_MAX), None);
        while closing.is_none() && clock.block_on(self.receive(&mut jobs)) {
            let mut group = Vec::with_capacity(jobs.len());
            for job in jobs.drain(..) {
                match job {
                    RedbWriterRequest::Commit { transaction, reply, asked } => {
                        self.waits.observe(asked.elapsed());
                        group.push((transaction, reply));
                    }
                    RedbWriterRequest::Close(reply) => closing = Some(reply),
                }
            }
            if !self.commit(group) && closing.is_none() {
                closing = self.reopen();
            }
        }
        self.finish();
        if let Some(reply) = closing {
            // A cancelled caller does not receive this; the store is closed all the same.
            reply.send(()).ok();
        }
    }

    /// Waits for jobs or for the time of the next save. Returns false when no more jobs will come.
    async fn receive(&mut self, jobs: &mut Vec<RedbWriterRequest>) -> bool {
        let received = self.jobs.recv_many(jobs, GROUP_MAX);
        match self.due {
            None => received.await > 0,
            Some(due) => !matches!(timeout_at(due, received).await, Ok(0)),
        }
    }

    fn is_due(&self) -> bool {
        self.due.is_some_and(|due| due <= Instant::now())
    }

    /// Commits a group of transactions and saves the database if a save is due. Returns false if
    /// the database must be opened again.
    fn commit(&mut self, mut group: Vec<Waiting>) -> bool {
        if group.is_empty() && !self.is_due() {
            return true;
        }
        if group.iter().any(adds_content) && !self.source.keep_reserve() {
            let error = Error::metadata("commit")(
                "the disk has no space left but what is reserved for deletions",
            );
            let (pushes, others) = group.into_iter().partition(adds_content);
            refuse(pushes, &error);
            group = others;
            if group.is_empty() {
                return true;
            }
        }
        let call = MeasuredStore::Disk.call("commit");
        let applied = caught("commit", || self.apply(&*self.database.get()?, &group));
        call.ended(!matches!(applied, Ok(GroupCommitOutcome::Outcomes(_))));
        let error = match applied {
            Ok(GroupCommitOutcome::Outcomes(outcomes)) => {
                // A cancelled caller does not receive its outcome.
                group
                    .into_iter()
                    .zip(outcomes)
                    .for_each(|((_, reply), outcome)| drop(reply.send(Ok(outcome))));
                return true;
            }
            Ok(GroupCommitOutcome::Refused(error))
                if group.iter().any(adds_content) && !group.iter().all(adds_content) =>
            {
                let (pushes, others) = group.into_iter().partition(adds_content);
                refuse(pushes, &error);
                return self.commit(others);
            }
            Ok(GroupCommitOutcome::Refused(error)) => {
                tracing::warn!(error = %chain(&error), transactions = group.len(), "the disk rejects metadata writes: pushes and deletions fail until it accepts them");
                refuse(group, &error);
                return true;
            }
            Err(error) => error,
        };
        tracing::error!(error = %chain(&error), transactions = group.len(), "could not commit metadata: reopening the database");
        // Closed before the callers get the error: a caller that retries at once must not find the
        // broken database.
        self.close(true);
        refuse(group, &error);
        false
    }

    fn apply(&mut self, database: &Database, group: &[Waiting]) -> Result<GroupCommitOutcome> {
        if self.is_due() && self.source.check_disk(self.journal.len()).is_err() {
            // The journal may still have room for more commits.
            self.due = Some(Instant::now() + SAVE_AFTER);
        }
        let due = self.is_due();
        let mut writing = database.begin_write().map_err(Error::metadata("begin to write"))?;
        let transactions = group.iter().map(|(transaction, _)| transaction);
        let (outcomes, written) = transactions::apply(&writing, &mut self.version, transactions)?;
        if !due && written.rows.is_empty() {
            writing.abort().map_err(Error::metadata("abort"))?;
        } else if !due && self.note(&written) {
            writing.set_durability(Durability::None).map_err(Error::metadata("commit"))?;
            writing.commit().map_err(Error::metadata("commit"))?;
        } else {
            let lent =
                !group.iter().any(adds_content) && self.source.lend_reserve(self.journal.len());
            if let Err(error) = self.source.check_disk(self.journal.len()) {
                writing.abort().map_err(Error::metadata("abort"))?;
                return Ok(GroupCommitOutcome::Refused(error));
            }
            recovery::save(writing, &mut self.journal)?;
            self.due = None;
            if due || lent {
                self.source.keep_reserve();
            }
        }
        Ok(GroupCommitOutcome::Outcomes(outcomes))
    }

    /// Writes the changes of a commit to the journal. Returns false if the database must be saved
    /// instead.
    fn note(&mut self, written: &JournalEntry) -> bool {
        let noted = self.journal.append(written).unwrap_or_else(|error| {
            tracing::warn!(%error, "could not write the metadata journal: saving the database instead");
            false
        });
        if noted {
            self.due.get_or_insert_with(|| Instant::now() + SAVE_AFTER);
        }
        noted
    }

    fn close(&self, reopens: bool) {
        let closed = caught("close", || {
            self.database.close(reopens);
            Ok(())
        });
        if let Err(error) = closed {
            tracing::warn!(error = %chain(&error), "could not close the metadata store cleanly");
        }
    }

    /// Saves the commits that only the journal has, and closes the database.
    fn finish(&mut self) {
        let saved = caught("save", || match self.database.get() {
            Ok(database) if self.journal.len() > 0 => {
                let writing = database.begin_write().map_err(Error::metadata("begin to write"))?;
                recovery::save(writing, &mut self.journal)
            }
            _ => Ok(()),
        });
        if let Err(error) = saved {
            tracing::warn!(error = %chain(&error), "could not save the metadata database at shutdown: the next start restores the latest changes from the journal");
        }
        self.close(false);
    }

    /// Opens the store again, and retries until that succeeds. Requests that arrive meanwhile get
    /// an error. Returns the caller that asked to close the store, if there is one.
    fn reopen(&mut self) -> Option<oneshot::Sender<()>> {
        while let Err(error) = caught("open", || self.open_again()) {
            tracing::error!(error = %chain(&error), "could not reopen the metadata store");
            self.close(false);
            if let Some(closing) = self.refuse_waiting() {
                return Some(closing);
            }
            if self.jobs.is_closed() {
                return None;
            }
            std::thread::sleep(REOPEN_PAUSE);
        }
        tracing::info!("metadata store is open again");
        None
    }

    fn open_again(&mut self) -> Result<()> {
        let (database, journal) = recovery::open(&*self.source)?;
        (self.due, self.journal) = (due(&journal), journal);
        self.database.open(database);
        Ok(())
    }

    fn refuse_waiting(&mut self) -> Option<oneshot::Sender<()>> {
        while let Ok(job) = self.jobs.try_recv() {
            match job {
                RedbWriterRequest::Commit { transaction, reply, .. } => {
                    refuse(vec![(transaction, reply)], &Error::MetadataClosed)
                }
                RedbWriterRequest::Close(reply) => return Some(reply),
            }
        }
        None
    }
}

fn refuse(group: Vec<Waiting>, error: &Error) {
    let reason = chain(error).to_string();
    for (_, reply) in group {
        // A cancelled caller does not receive this.
        reply.send(Err(Error::metadata("commit")(reason.clone()))).ok();
    }
}
