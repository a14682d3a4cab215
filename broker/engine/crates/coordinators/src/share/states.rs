//! The share coordinator (KIP-932), which stores share partition state in `__share_group_state`,
//! and the client that partition leaders use to reach it.

use std::future::Future;
use std::time::Duration;

use headrace_env::BoxFuture;
use headrace_groups::share::{ShareState, StateBatch, StateKey, StateWrite, NO_OFFSET};
use headrace_wire::messages::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write, DeleteShareGroupStateRequest, DeleteShareGroupStateResponse,
    InitializeShareGroupStateRequest, InitializeShareGroupStateResponse,
    ReadShareGroupStateRequest, ReadShareGroupStateResponse, ReadShareGroupStateSummaryRequest,
    ReadShareGroupStateSummaryResponse, WriteShareGroupStateRequest, WriteShareGroupStateResponse,
};
use headrace_wire::{api, ErrorCode, Request, Str};
use tokio::time::{sleep, Instant};

use super::ShareService;
use crate::share_states::coordinator_key;

/// How long to retry during a coordinator failover.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// Limit per write: the records of the largest window, and the completed ranges around them.
const MAX_BATCHES: usize = 20_001;

/// The state that a new leader resumes from.
#[derive(Clone, Debug)]
pub struct PersistedState {
    pub state_epoch: i32,
    pub start_offset: i64,
    pub batches: Vec<StateBatch>,
}

/// A share partition's state without its batches.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    pub complete: i32,
    /// See [`ShareState::waiting`].
    pub waiting: i32,
}

/// Returns the request version used between nodes.
fn max_version<Q: Request>() -> i16 {
    api::find(Q::KEY).map_or(Q::MAX_VERSION, |served| served.max)
}

fn retriable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
    )
}

/// Extracts the result from a single-partition response.
macro_rules! only_partition {
    ($response:expr) => {
        $response.results.into_iter().next().and_then(|topic| topic.partitions.into_iter().next())
    };
}

/// Defines a coordinator handler that produces a result or an error for each partition.
macro_rules! serve {
    ($(#[$doc:meta])* $name:ident, $module:ident, $request:ident, $response:ident, $result:ident,
     |$shares:ident, $key:ident, $entry:ident| $work:expr) => {
        impl ShareService {
        $(#[$doc])*
        pub async fn $name(
            &self,
            request: $request,
            allowed: Result<(), ErrorCode>,
        ) -> $response {
            let $shares = self;
            let mut results = Vec::with_capacity(request.topics.len());
            for topic in request.topics {
                let mut partitions = Vec::with_capacity(topic.partitions.len());
                for $entry in topic.partitions {
                    let $key = StateKey {
                        group: request.group_id.to_string(),
                        topic: topic.topic_id,
                        partition: $entry.partition,
                    };
                    let outcome: Result<$module::PartitionResult, ErrorCode> = match allowed {
                        Ok(()) => $work.await,
                        Err(code) => Err(code),
                    };
                    let error = outcome.as_ref().err().copied();
                    let mut result = outcome.unwrap_or_default();
                    if let Some(code) = error {
                        result.partition = $key.partition;
                        result.error_code = code.code();
                        result.error_message = Some(Str::from_static(code.text()));
                    }
                    partitions.push(result);
                }
                results.push($module::$result { topic_id: topic.topic_id, partitions });
            }
            $response { results }
        }
        }

        impl ServeLocally for $request {
            fn serve(self, shares: &ShareService) -> impl Future<Output = $response> + Send {
                shares.$name(self, Ok(()))
            }
        }
    };
}

/// A request that can be served locally without an RPC.
trait ServeLocally: Request + Send + Sync {
    fn serve(self, shares: &ShareService) -> impl Future<Output = Self::Response> + Send;
}

serve!(
    /// Initializes or resets share partitions.
    serve_initialize, initialize, InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse, InitializeStateResult,
    |shares, key, entry| async {
        let (epoch, start) = (entry.state_epoch, entry.start_offset);
        shares.states.change(&key, move |states, key, now_ms| {
            states.initialize(key, epoch, start, now_ms).map(|records| (records, ()))
        }).await?;
        Ok(initialize::PartitionResult { partition: key.partition, ..Default::default() })
    }
);
serve!(
    /// Reads the state for a new leader.
    serve_read, read, ReadShareGroupStateRequest, ReadShareGroupStateResponse, ReadStateResult,
    |shares, key, entry| async {
        let epoch = entry.leader_epoch;
        let state = shares.states.change(&key, move |states, key, now_ms| {
            states.read(key, epoch, now_ms)
        }).await?;
        Ok(read_result(key.partition, state))
    }
);
serve!(
    /// Persists a leader's changes.
    serve_write, write, WriteShareGroupStateRequest, WriteShareGroupStateResponse,
    WriteStateResult,
    |shares, key, entry| async {
        let change = write_of(entry)?;
        shares.states.change(&key, move |states, key, now_ms| {
            states.write(key, &change, now_ms).map(|records| (records, ()))
        }).await?;
        Ok(write::PartitionResult { partition: key.partition, ..Default::default() })
    }
);
serve!(
    /// Deletes share partition state.
    serve_delete, delete, DeleteShareGroupStateRequest, DeleteShareGroupStateResponse,
    DeleteStateResult,
    |shares, key, entry| async {
        let partition = entry.partition;
        shares.states.change(&key, |states, key, _| Ok((states.delete(key), ()))).await?;
        Ok(delete::PartitionResult { partition, ..Default::default() })
    }
);
serve!(
    /// Summarizes share partition state.
    serve_summary, summary, ReadShareGroupStateSummaryRequest,
    ReadShareGroupStateSummaryResponse, ReadStateSummaryResult,
    |shares, key, entry| async {
        let partition = entry.partition;
        let summarize = move |state: &ShareState| summary::PartitionResult {
            partition,
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.start_offset,
            delivery_complete_count: state.complete,
            waiting_records: state.waiting(),
            ..Default::default()
        };
        let uninitialized = summary::PartitionResult {
            partition,
            start_offset: NO_OFFSET,
            delivery_complete_count: -1,
            ..Default::default()
        };
        shares.states.change(&key, move |states, key, _| {
            Ok((Vec::new(), states.get(key).map_or(uninitialized, summarize)))
        }).await
    }
);

impl ShareService {
    /// Sends a request to the coordinator of `key`, retrying during failovers.
    async fn send<Q: ServeLocally, R>(
        &self,
        key: &StateKey,
        request: Q,
        result: fn(Q::Response) -> Result<R, ErrorCode>,
    ) -> Result<R, ErrorCode> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let routing_key = coordinator_key(key);
        loop {
            let outcome = match self.states.find(&routing_key).await {
                Err(code) => Err(code),
                Ok(node) if Some(node) == self.node.node_id() => {
                    result(request.clone().serve(self).await)
                }
                Ok(node) => match self.peers.send(node, max_version::<Q>(), &request).await {
                    Ok(response) => result(response),
                    Err(error) => {
                        tracing::debug!(node, %error, "share coordinator request failed");
                        Err(ErrorCode::CoordinatorNotAvailable)
                    }
                },
            };
            match outcome {
                Err(code) if retriable(code) && Instant::now() < deadline => {
                    sleep(RETRY_BACKOFF).await
                }
                outcome => return outcome,
            }
        }
    }

    /// Initializes or resets a share partition.
    pub fn initialize_state<'a>(
        &'a self,
        key: &'a StateKey,
        state_epoch: i32,
        start_offset: i64,
    ) -> BoxFuture<'a, Result<(), ErrorCode>> {
        Box::pin(async move {
            let partition = key.partition;
            let partitions =
                vec![initialize::PartitionData { partition, state_epoch, start_offset }];
            let topics = vec![initialize::InitializeStateData { topic_id: key.topic, partitions }];
            let request =
                InitializeShareGroupStateRequest { group_id: Str::from(&*key.group), topics };
            self.send(key, request, |response| {
                check(only_partition!(response).map(|result| result.error_code))
            })
            .await
        })
    }

    /// Reads a share partition's state, or returns `None` if it was never initialized.
    pub async fn read_state(
        &self,
        key: &StateKey,
        leader_epoch: i32,
    ) -> Result<Option<PersistedState>, ErrorCode> {
        let partitions = vec![read::PartitionData { partition: key.partition, leader_epoch }];
        let topics = vec![read::ReadStateData { topic_id: key.topic, partitions }];
        let request = ReadShareGroupStateRequest { group_id: Str::from(&*key.group), topics };
        self.send(key, request, |response| {
            let result = only_partition!(response).ok_or(ErrorCode::UnknownServerError)?;
            check(Some(result.error_code))?;
            let batches = result.state_batches.iter().map(|batch| StateBatch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                delivery_state: batch.delivery_state,
                delivery_count: batch.delivery_count,
            });
            Ok((result.start_offset != NO_OFFSET).then(|| PersistedState {
                state_epoch: result.state_epoch,
                start_offset: result.start_offset,
                batches: batches.collect(),
            }))
        })
        .await
    }

    /// Makes a leader's change durable.
    pub async fn write_state(&self, key: &StateKey, write: StateWrite) -> Result<(), ErrorCode> {
        let batches = write.batches.iter().map(|batch| write::StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        });
        let partitions = vec![write::PartitionData {
            partition: key.partition,
            state_epoch: write.state_epoch,
            leader_epoch: write.leader_epoch,
            start_offset: write.start_offset,
            delivery_complete_count: write.complete,
            state_batches: batches.collect(),
        }];
        let topics = vec![write::WriteStateData { topic_id: key.topic, partitions }];
        let request = WriteShareGroupStateRequest { group_id: Str::from(&*key.group), topics };
        self.send(key, request, |response| {
            check(only_partition!(response).map(|result| result.error_code))
        })
        .await
    }

    pub fn delete_state<'a>(&'a self, key: &'a StateKey) -> BoxFuture<'a, Result<(), ErrorCode>> {
        Box::pin(async move {
            let partitions = vec![delete::PartitionData { partition: key.partition }];
            let topics = vec![delete::DeleteStateData { topic_id: key.topic, partitions }];
            let request = DeleteShareGroupStateRequest { group_id: Str::from(&*key.group), topics };
            self.send(key, request, |response| {
                check(only_partition!(response).map(|result| result.error_code))
            })
            .await
        })
    }

    pub fn summary<'a>(&'a self, key: &'a StateKey) -> BoxFuture<'a, Result<Summary, ErrorCode>> {
        Box::pin(async move {
            let partitions =
                vec![summary::PartitionData { partition: key.partition, leader_epoch: -1 }];
            let topics = vec![summary::ReadStateSummaryData { topic_id: key.topic, partitions }];
            let request =
                ReadShareGroupStateSummaryRequest { group_id: Str::from(&*key.group), topics };
            self.send(key, request, |response| {
                let result = only_partition!(response).ok_or(ErrorCode::UnknownServerError)?;
                check(Some(result.error_code))?;
                Ok(Summary {
                    state_epoch: result.state_epoch,
                    leader_epoch: result.leader_epoch,
                    start_offset: result.start_offset,
                    complete: result.delivery_complete_count,
                    waiting: result.waiting_records,
                })
            })
            .await
        })
    }
}

fn check(code: Option<i16>) -> Result<(), ErrorCode> {
    match code.map(ErrorCode::try_from) {
        Some(Ok(ErrorCode::None)) => Ok(()),
        Some(Ok(code)) => Err(code),
        _ => Err(ErrorCode::UnknownServerError),
    }
}

fn write_of(entry: write::PartitionData) -> Result<StateWrite, ErrorCode> {
    if entry.state_batches.len() > MAX_BATCHES {
        return Err(ErrorCode::InvalidRequest);
    }
    let batches = entry.state_batches.iter().map(|batch| StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    });
    Ok(StateWrite {
        state_epoch: entry.state_epoch,
        leader_epoch: entry.leader_epoch,
        start_offset: entry.start_offset,
        complete: entry.delivery_complete_count,
        batches: batches.collect(),
    })
}

fn read_result(partition: i32, state: Option<ShareState>) -> read::PartitionResult {
    let Some(state) = state else {
        return read::PartitionResult { partition, start_offset: NO_OFFSET, ..Default::default() };
    };
    let batches = state.batches.iter().map(|batch| read::StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    });
    read::PartitionResult {
        partition,
        state_epoch: state.state_epoch,
        start_offset: state.start_offset,
        state_batches: batches.collect(),
        ..Default::default()
    }
}
