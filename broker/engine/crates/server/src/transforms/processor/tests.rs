//! Runs processors against a cluster model in which any operation can fail before or after taking
//! effect, and deposed leaders keep running for a while.

use std::sync::{Arc, Mutex, MutexGuard};

use headrace_env::TaskSet;
use tokio::task::yield_now;

use super::*;

const RECORDS: i64 = 60;

/// The test transform, which maps a record to zero, one or two outputs.
fn results(record: i64) -> Vec<i64> {
    match record % 5 {
        0 => vec![],
        1 => vec![record * 10, record * 10 + 1],
        _ => vec![record * 10],
    }
}

#[derive(Default)]
struct State {
    random: u64,
    /// The current producer epoch.
    epoch: i16,
    /// Whether older epochs are rejected.
    fences: bool,
    /// Results and offset of the open transaction.
    open: (Vec<i64>, Option<i64>),
    committed: (Vec<i64>, i64),
    /// The newest leader.
    leader: usize,
}

impl State {
    fn draw(&mut self, below: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) % below
    }

    fn check(&self, producer: Option<Producer>) -> Result<(), ProcessorError> {
        match producer {
            Some((_, epoch)) if self.fences && epoch != self.epoch => {
                Err(ProcessorError("fenced".into()))
            }
            _ => Ok(()),
        }
    }
}

/// One leader's view.
struct Model {
    state: Arc<Mutex<State>>,
    number: usize,
    /// Iterations that this leader keeps running after it is deposed.
    grace: Mutex<u64>,
}

impl Model {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("not poisoned")
    }

    /// Runs an operation that may fail before or after taking effect.
    async fn may_fail<T>(
        &self,
        act: impl FnOnce(&mut State) -> Result<T, ProcessorError>,
    ) -> Result<T, ProcessorError> {
        let steps = self.state().draw(4);
        for _ in 0..steps {
            yield_now().await;
        }
        let lost = || Err(ProcessorError("lost".to_owned()));
        if self.state().draw(12) == 0 {
            return lost();
        }
        let outcome = act(&mut self.state());
        yield_now().await;
        if self.state().draw(12) == 0 {
            lost()
        } else {
            outcome
        }
    }

    fn is_replaced(&self) -> bool {
        let is_old = self.state().leader != self.number;
        let mut grace = self.grace.lock().expect("not poisoned");
        *grace -= u64::from(is_old && *grace > 0);
        is_old && *grace == 0
    }
}

impl ProcessorIo for Model {
    type Results = Vec<i64>;

    async fn init_producer(&self) -> Result<Option<Producer>, ProcessorError> {
        self.may_fail(|state| {
            state.epoch += 1;
            state.open = Default::default();
            Ok(Some((1, state.epoch)))
        })
        .await
    }

    async fn position(&self) -> Result<i64, ProcessorError> {
        self.may_fail(|state| Ok(state.committed.1)).await
    }

    async fn transform(
        &self,
        _: Option<Producer>,
        next: i64,
    ) -> Result<Option<Outcome<Vec<i64>>>, ProcessorError> {
        if self.is_replaced() || next == RECORDS {
            return Ok(None);
        }
        let end = RECORDS.min(next + 1 + self.state().draw(7) as i64);
        let outputs = (next..end).flat_map(results).collect();
        self.may_fail(|_| Ok(Some(Outcome { next: end, stopped: None, results: outputs }))).await
    }

    async fn write(
        &self,
        producer: Option<Producer>,
        outputs: &Vec<i64>,
    ) -> Result<(), ProcessorError> {
        self.may_fail(|state| {
            state.check(producer)?;
            state.open.0.extend(outputs);
            Ok(())
        })
        .await
    }

    async fn commit_offset(
        &self,
        producer: Option<Producer>,
        next: i64,
    ) -> Result<(), ProcessorError> {
        self.may_fail(|state| {
            state.check(producer)?;
            state.open.1 = Some(next);
            Ok(())
        })
        .await
    }

    async fn end_transaction(
        &self,
        producer: Option<Producer>,
    ) -> Result<Option<Producer>, ProcessorError> {
        self.may_fail(|state| {
            state.check(producer)?;
            let (results, next) = std::mem::take(&mut state.open);
            state.committed.0.extend(results);
            state.committed.1 = next.unwrap_or(state.committed.1);
            state.epoch += 1;
            Ok(Some((1, state.epoch)))
        })
        .await
    }

    async fn wait_for_resume(&self, _: &Stopped) -> bool {
        false
    }

    fn on_error(&self, _: &ProcessorError) -> Recovery {
        if self.is_replaced() {
            Recovery::Exit
        } else {
            Recovery::Retry
        }
    }

    async fn back_off(&self, _: Duration) {
        yield_now().await;
    }
}

/// Returns the output that a `read_committed` consumer finally sees.
async fn outcome(seed: u64, fences: bool) -> Vec<i64> {
    let state = State { random: seed, fences, ..State::default() };
    let state = Arc::new(Mutex::new(state));
    let mut processors = TaskSet::new();
    for number in 0..5 {
        let grace = Mutex::new(state.lock().expect("not poisoned").draw(4));
        let model = Model { state: Arc::clone(&state), number, grace };
        state.lock().expect("not poisoned").leader = number;
        processors.spawn(async move { run(&model).await });
        let steps = state.lock().expect("not poisoned").draw(150);
        for _ in 0..steps {
            yield_now().await;
        }
    }
    while let Some(ended) = processors.join_next().await {
        ended.expect("no panic");
    }
    let state = state.lock().expect("not poisoned");
    state.committed.0.clone()
}

#[tokio::test]
async fn output_is_committed_exactly_once() {
    let expected: Vec<i64> = (0..RECORDS).flat_map(results).collect();
    for seed in 0..3_000 {
        assert_eq!(outcome(seed, true).await, expected, "seed {seed}");
    }
    let mut wrong = 0;
    for seed in 0..300 {
        wrong += u32::from(outcome(seed, false).await != expected);
    }
    assert!(wrong > 0, "without fencing, the model must produce duplicates");
}
