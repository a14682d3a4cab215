//! The threads that write the shared journal, and report its rounds to their shards.

use std::sync::Arc;

use headrace_env::Env;
use headrace_log::{JournalProgress, JournalWrite, Round, SharedJournal, MAX_JOURNAL_WRITES};

use crate::error::StartError;
use crate::metrics::Metrics;
use crate::queue::{queue, Sender};
use crate::shard::ShardSender;

/// The threads exit when this is dropped.
pub(crate) struct JournalWriters {
    reporter: Arc<Reporter>,
    writers: Vec<Sender<JournalWrite>>,
}

struct Reporter {
    env: Env,
    journal: Arc<SharedJournal>,
    metrics: Arc<Metrics>,
    shards: Vec<ShardSender>,
}

impl JournalWriters {
    pub fn start(
        env: &Env,
        journal: Arc<SharedJournal>,
        metrics: Arc<Metrics>,
        shards: Vec<ShardSender>,
    ) -> Result<JournalWriters, StartError> {
        let reporter = Arc::new(Reporter { env: env.clone(), journal, metrics, shards });
        let mut writers = Vec::new();
        for index in 0..MAX_JOURNAL_WRITES {
            let ((sender, mut writes), reporter) = (queue(1), reporter.clone());
            super::spawn(&env.threads, format!("journal-w{index}"), move || async move {
                while let Some(write) = writes.recv(&reporter.env.threads, None).await {
                    reporter.write_all(write).await;
                }
            })?;
            writers.push(sender);
        }
        Ok(JournalWriters { reporter, writers })
    }

    /// Queues a round without blocking. Its shard gets [`Input::RoundDone`].
    pub fn submit(&self, round: Round) {
        if let Some(write) = self.reporter.report(self.reporter.journal.submit(round)) {
            // Cannot block: a writer gets no other write until it has completed this one.
            let _ = self.writers[write.writer()].send(write);
        }
    }
}

impl Reporter {
    /// Runs writes for as long as the end of one begins another.
    async fn write_all(&self, write: JournalWrite) {
        let mut next = Some(write);
        while let Some(mut write) = next {
            self.env.threads.simulate_latency().await;
            write.run();
            self.env.threads.simulate_latency().await;
            next = self.report(self.journal.write_done(write));
        }
    }

    fn report(&self, progress: JournalProgress) -> Option<JournalWrite> {
        let JournalProgress { write, durable, failed } = progress;
        for round in durable {
            let done = super::round_done(&self.env, &self.metrics, &round, Ok(()));
            let _ = self.shards[round.shard()].send_result(done);
        }
        let (failed, reason) = failed.unwrap_or_default();
        for round in failed {
            let done = super::round_done(&self.env, &self.metrics, &round, Err(reason.clone()));
            let _ = self.shards[round.shard()].send_result(done);
        }
        write
    }
}
