//! Writers that concurrently push, move and delete, and record everything in the model. They work
//! until the test stops them or the registry ends.

mod attempt;
mod content;
mod upload;
mod writer;

use std::{pin::pin, time::Duration};

use tokio::{sync::watch, task::JoinSet, time::timeout};
use zot_tests::Client;

use crate::model::Model;
use zot_services::SeededRandom;

use self::writer::{Pace, Writer};
pub(crate) use self::{
    upload::{AfterFailure, offset},
    writer::WhenGone,
};

/// The number of concurrent writers.
const WRITERS: u64 = 4;

/// The writers of a test. They keep their knowledge across failures.
pub(crate) struct Load {
    pub(crate) model: Model,
    writers: Vec<Writer>,
}

/// Running writers.
pub(crate) struct Running {
    model: Model,
    pace: watch::Sender<Pace>,
    writers: JoinSet<Writer>,
}

impl Load {
    pub(crate) fn new(random: &SeededRandom) -> Self {
        Self::with(random, WhenGone::Stop)
    }

    /// Creates a load whose writers do `when_gone` when a connection breaks.
    pub(crate) fn with(random: &SeededRandom, when_gone: WhenGone) -> Self {
        let model = Model::default();
        let writers = (0..WRITERS)
            .map(|number| Writer::new(number, random.fork(), model.clone(), when_gone))
            .collect();
        Self { model, writers }
    }

    /// Starts all writers for the registry at `url`. Each has its own connections.
    pub(crate) fn start(self, url: &str) -> Running {
        let pace = watch::Sender::new(Pace::Full);
        let mut writers = JoinSet::new();
        for mut writer in self.writers {
            let (client, pace) = (Client::new(url), pace.subscribe());
            writers.spawn(async move {
                writer.work(&client, pace).await;
                writer
            });
        }
        Running { model: self.model, pace, writers }
    }

    /// Finishes all uploads that were running when the registry failed, from the offsets that the
    /// registry reports. Returns how many could continue.
    pub(crate) async fn resume_uploads(&mut self, client: &Client, after: AfterFailure) -> usize {
        let mut resumed = 0;
        for writer in &mut self.writers {
            resumed += usize::from(writer.resume_upload(client, after).await);
        }
        resumed
    }

    /// Abandons the unfinished uploads.
    pub(crate) fn abandon_uploads(&mut self) {
        self.writers.iter_mut().for_each(Writer::abandon_upload);
    }
}

impl Running {
    /// Awaits `fault`. If it lasts longer than `after`, the writers pause between their steps until
    /// it ends. Otherwise they would take all CPU time from other tests while timers run out.
    pub(crate) async fn slow_down_during(&self, fault: impl Future<Output = ()>, after: Duration) {
        let mut fault = pin!(fault);
        if timeout(after, &mut fault).await.is_err() {
            self.pace.send_replace(Pace::Slow);
            fault.await;
            self.pace.send_replace(Pace::Full);
        }
    }

    /// Waits until every writer has noticed the end of the registry, or has finished its last
    /// request.
    pub(crate) async fn stopped(self) -> Load {
        self.pace.send_replace(Pace::Stopped);
        let mut writers = self.writers.join_all().await;
        writers.sort_by_key(Writer::number);
        Load { model: self.model, writers }
    }
}
