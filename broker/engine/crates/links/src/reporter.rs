//! Sends partition leaders' reports to the controller, many in one command.

use std::future::Future;
use std::time::Duration;

use headrace_cluster::controller::command::{LinkCommand, OwnershipChange};
use headrace_cluster::controller::links::Report;
use headrace_cluster::{ControllerCommand, ControllerError, Node};
use tokio::sync::{mpsc, oneshot};

use crate::error::{LinkError, Result};

const MAX_REPORTS_PER_COMMAND: usize = 256;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

type Job = (Option<Report>, oneshot::Sender<()>);

/// Callers wait for their jobs, which bounds the queue. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Reporter(mpsc::UnboundedSender<Job>);

impl Reporter {
    pub fn start(node: Node, runtime: &tokio::runtime::Handle) -> Reporter {
        let (sender, jobs) = mpsc::unbounded_channel();
        headrace_env::spawn_on(runtime, run(node, jobs));
        Reporter(sender)
    }

    /// Queues the report. Resolves once this node has applied it, and thus every earlier command.
    pub fn send(&self, report: Option<Report>) -> impl Future<Output = ()> {
        let (reply, response) = oneshot::channel();
        let _ = self.0.send((report, reply));
        async {
            if response.await.is_err() {
                // The node is stopping.
                std::future::pending::<()>().await;
            }
        }
    }
}

/// Repeats a change until its outcome is known.
pub(crate) async fn change_ownership(
    node: &Node,
    link: &str,
    change: OwnershipChange,
) -> Result<()> {
    let command = ControllerCommand::Link(LinkCommand::Ownership { name: link.to_owned(), change });
    loop {
        match node.controller_request(command.clone()).await {
            Ok(_) => return Ok(()),
            Err(ControllerError::NoLeader | ControllerError::TimedOut) => {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Err(error) => return Err(LinkError::NotSent(error.to_string())),
        }
    }
}

async fn run(node: Node, mut queue: mpsc::UnboundedReceiver<Job>) {
    let mut jobs = Vec::new();
    while queue.recv_many(&mut jobs, MAX_REPORTS_PER_COMMAND).await > 0 {
        let reports = jobs.iter().filter_map(|(report, _)| report.clone()).collect();
        let command = ControllerCommand::Link(LinkCommand::Report(reports));
        while let Err(error) = node.controller_request(command.clone()).await {
            if error == ControllerError::ShuttingDown {
                return;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        jobs.drain(..).for_each(|(_, reply)| reply.send(()).unwrap_or_default());
    }
}
