//! Record processing, tested with transforms written in Rust.

use headrace_wire::records::BatchBuilder;

use super::*;
use crate::messages::{Counts, WorkerMessage};
use crate::testing::{batch, setup, task, texts, Node};

/// Uppercases each value. Fails on "bad", drops "no" and writes "two" twice.
fn uppercase(mut feed: Feed) -> io::Result<()> {
    loop {
        feed.next_batch()?;
        while let Some(record) = feed.next_record()?.cloned() {
            let value = record.value.clone().unwrap_or_default();
            let value = String::from_utf8_lossy(&value).to_uppercase();
            let copies = match value.as_str() {
                "BAD" => 1,
                "NO" => 0,
                "TWO" => 2,
                _ => 1,
            };
            for _ in 0..copies {
                feed.write(0, Record { value: Some(value.clone().into()), ..record.clone() });
            }
            if value == "BAD" {
                feed.fail("it is bad");
            }
        }
    }
}

fn node(on_error: OnError) -> Node {
    let mut node = Node::start(setup(on_error), uppercase);
    assert!(matches!(node.receive().0, WorkerMessage::Ready));
    node
}

#[test]
fn results_keep_partition_key_time_and_headers() {
    let mut node = node(OnError::Stop);
    let (done, results) =
        node.run_task(task(11), &[batch(10, &["a", "b", "no"]), batch(13, &["two"])]);
    assert_eq!(texts(&results), ["B", "TWO", "TWO"], "offsets before 11 are skipped");
    assert_eq!((done.next, done.stopped), (14, None));
    assert_eq!(done.counts, Counts { read: 3, written: 3, dropped: 1, failed: 0 });
    let (to, record) = &results[0];
    assert_eq!((*to, record.timestamp_ms), ((0, 1), 11));
    assert_eq!((record.key.as_deref(), &record.headers[0].key[..]), (Some(&b"key"[..]), &b"h"[..]));
    assert_eq!(node.progress.get().unwrap(), (3, None));
    assert_eq!(
        node.disconnect().expect_err("the node disconnected").kind(),
        io::ErrorKind::UnexpectedEof
    );
}

#[test]
fn failed_record_follows_the_error_policy() {
    let input = [batch(0, &["a", "bad", "b"])];
    let mut stop = node(OnError::Stop);
    let (done, results) = stop.run_task(task(0), &input);
    let stopped = Some(Stopped { offset: 1, error: "it is bad".to_owned() });
    assert_eq!((done.next, done.stopped, texts(&results)), (1, stopped, vec!["A".to_owned()]));
    assert_eq!(stop.lines[0].position, Some((1, 1)));

    let (done, results) = node(OnError::Skip).run_task(task(0), &input);
    assert_eq!((done.next, done.stopped, texts(&results).concat()), (3, None, "AB".to_owned()));
    assert_eq!(done.counts.failed, 1);

    let (done, results) = node(OnError::DeadLetter).run_task(task(0), &input);
    assert_eq!((done.next, done.stopped), (3, None));
    let ((output, partition), letter) = results.last().unwrap();
    assert_eq!((*output, *partition, letter.value.as_deref()), (2, 1, Some(&b"bad"[..])));
    let headers: Vec<_> = letter.headers.iter().map(|h| (&h.key[..], h.value.as_deref())).collect();
    assert!(headers.contains(&(&b"h"[..], Some(&b"1"[..]))));
    assert!(headers.contains(&(&b"headrace.offset"[..], Some(&b"1"[..]))));
    assert!(headers.contains(&(&b"headrace.error"[..], Some(&b"it is bad"[..]))));
}

#[test]
fn record_that_crashed_a_worker_is_not_redelivered() {
    let mut node = node(OnError::Skip);
    let crashed = vec![(1, "it crashed".to_owned())];
    let (done, results) = node.run_task(Task { crashed, ..task(0) }, &[batch(0, &["a", "b", "c"])]);
    assert_eq!((done.next, texts(&results).concat()), (3, "AC".to_owned()));
    assert!(node.lines[0].text.contains("it crashed"));
}

#[test]
fn aborted_transactions_are_skipped() {
    let part = |control: bool, offset: i64| {
        let builder = BatchBuilder::new().producer(9, 0, 0).transactional();
        let mut builder = if control { builder.control() } else { builder };
        let mut batch = Vec::from(builder.push(0, None, Some(b"x"), &[]).build().unwrap());
        headrace_wire::batch::stamp(&mut batch, offset, 0);
        Bytes::from(batch)
    };
    let input = [part(false, 0), batch(1, &["a"]), part(true, 2), part(false, 3), part(true, 4)];
    let aborted = vec![(0, 9)];
    let (done, results) = node(OnError::Stop).run_task(Task { aborted, ..task(0) }, &input);
    assert_eq!((done.next, texts(&results).concat()), (5, "AX".to_owned()));
}

#[test]
fn a_result_too_large_for_its_topic_is_a_failure() {
    let mut node = node(OnError::Stop);
    let mut small = task(0);
    small.destinations[0].max_batch_bytes = 500;
    let (done, _) = node.run_task(small, &[batch(0, &["a", &"x".repeat(600)])]);
    let stopped = done.stopped.unwrap();
    assert!(stopped.offset == 1 && stopped.error.contains("limit of 500"), "{stopped:?}");
}

#[test]
fn output_can_be_partitioned_by_key() {
    let setup = Setup { by_key: true, ..setup(OnError::Stop) };
    let mut node = Node::start(setup, uppercase);
    node.receive();
    let (_, results) = node.run_task(task(0), &[batch(0, &["a"])]);
    assert_eq!(results[0].0, (0, partitioner::partition(b"key", 4)));
}

#[test]
fn log_lines_are_limited_per_task() {
    let mut node = Node::start(setup(OnError::Stop), |mut feed| loop {
        feed.next_batch()?;
        while feed.next_record()?.is_some() {
            let lines = feed.lines();
            (0..500).for_each(|number| lines.log(false, &number.to_string()));
        }
    });
    node.receive();
    node.run_task(task(0), &[batch(0, &["a"])]);
    assert_eq!(node.lines.len(), MAX_LINES as usize);
    assert_eq!(node.lines.last().unwrap().text, "further log lines were dropped");
}
