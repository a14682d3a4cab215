//! Sends partition leaders' reports to the controller, many in one command.

use std::time::Duration;

use headrace_cluster::controller::command::LinkCommand;
use headrace_cluster::controller::links::Report;
use headrace_cluster::{ControllerCommand, ControllerError, Node};
use tokio::sync::{mpsc, oneshot};

const MAX_REPORTS_PER_COMMAND: usize = 1024;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

type Job = (Option<Report>, oneshot::Sender<()>);

/// Each partition has at most one live job, which bounds the queue. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Reporter(mpsc::UnboundedSender<Job>);

impl Reporter {
    pub fn start(node: Node, runtime: &tokio::runtime::Handle) -> Reporter {
        let (sender, jobs) = mpsc::unbounded_channel();
        runtime.spawn(run(node, jobs));
        Reporter(sender)
    }

    /// Returns once this node has applied the report, and thus every earlier command.
    pub async fn send(&self, report: Option<Report>) {
        let (reply, response) = oneshot::channel();
        let _ = self.0.send((report, reply));
        if response.await.is_err() {
            // The node is stopping.
            std::future::pending::<()>().await;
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
