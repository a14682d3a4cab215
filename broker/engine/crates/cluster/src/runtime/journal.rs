//! The threads that write the shared journal, and report its rounds to their shards.

use std::sync::Arc;
use std::time::Instant;

use headrace_env::Env;
use headrace_log::{JournalProgress, JournalWrite, Round, SharedJournal, MAX_JOURNAL_WRITES};

use crate::error::StartError;
use crate::metrics::Metrics;
use crate::queue::{queue, Receiver, Sender};
use crate::shard::ShardSender;

/// The threads exit when this is dropped.
pub(crate) struct JournalWriters {
    reporter: Arc<Reporter>,
    writers: Vec<Sender<Task>>,
}

enum Task {
    Write(JournalWrite),
    /// Replaces the writer's earlier timer.
    Timer(Instant),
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
            let ((sender, tasks), reporter) = (queue(1), reporter.clone());
            super::spawn(&env.threads, format!("journal-w{index}"), move || async move {
                reporter.run_writer(index, tasks).await;
            })?;
            writers.push(sender);
        }
        Ok(JournalWriters { reporter, writers })
    }

    /// Queues a round without blocking. Its shard gets [`Input::RoundDone`].
    pub fn submit(&self, round: Round) {
        if let Some((writer, task)) = self.reporter.report(self.reporter.journal.submit(round)) {
            // A writer gets no other write until it has completed this one, and there is one timer
            // for each write.
            let _ = self.writers[writer].send_urgent(task);
        }
    }
}

impl Reporter {
    /// A writer performs the tasks that result from its own, because the journal prefers it.
    async fn run_writer(&self, index: usize, mut tasks: Receiver<Task>) {
        let (threads, mut deadline, mut next) = (&self.env.threads, None, None);
        loop {
            if next.is_none() {
                next = tasks.recv(threads, deadline).await;
            }
            let progress = match (next.take(), deadline.take()) {
                (Some(Task::Timer(expiry)), _) => {
                    deadline = Some(expiry);
                    continue;
                }
                (Some(Task::Write(mut write)), _) => {
                    threads.simulate_latency().await;
                    write.run();
                    threads.simulate_latency().await;
                    self.journal.write_done(write)
                }
                (None, Some(_)) => self.journal.timer_expired(index),
                (None, None) => return,
            };
            next = self.report(progress).map(|(_, task)| task);
        }
    }

    /// Returns the next task and its writer.
    fn report(&self, progress: JournalProgress) -> Option<(usize, Task)> {
        let JournalProgress { write, timer, durable, failed } = progress;
        for round in durable {
            let done = super::round_done(&self.env, &self.metrics, &round, Ok(()));
            let _ = self.shards[round.shard()].send_result(done);
        }
        let (failed, reason) = failed.unwrap_or_default();
        for round in failed {
            let done = super::round_done(&self.env, &self.metrics, &round, Err(reason.clone()));
            let _ = self.shards[round.shard()].send_result(done);
        }
        let timer = timer.map(|(writer, wait)| (writer, Task::Timer(Instant::now() + wait)));
        write.map(|write| (write.writer(), Task::Write(write))).or(timer)
    }
}
