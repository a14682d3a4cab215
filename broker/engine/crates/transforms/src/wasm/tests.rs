//! Tests with WAT modules. Modules built with the SDKs are tested in tests/transforms.

use super::*;
use crate::messages::{OnError, WorkerMessage};
use crate::testing::{batch, setup, task, texts, Node};

/// A module around `body`, which runs for each record with its payload at 1,000 and the length in
/// `$n`. Like the SDKs, it reads the announced number of records and traps if one is missing.
fn module(body: &str) -> Vec<u8> {
    let text = format!(
        r#"(module
  (import "redpanda_transform" "check_abi_version_1" (func $version))
  (import "redpanda_transform" "read_batch_header" (func $batch
    (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i32) (result i32)))
  (import "redpanda_transform" "read_next_record" (func $next
    (param i32 i32 i32 i32 i32) (result i32)))
  (import "redpanda_transform" "write_record" (func $write (param i32 i32) (result i32)))
  (import "redpanda_transform" "write_record_with_options" (func $to
    (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $print (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open" (func $open
    (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (memory (export "memory") 2)
  ;; an option that names the topic "other", one that names "none", a piece of text
  (data (i32.const 200) "\01\0aother\01\08none")
  (data (i32.const 300) "\40\01\00\00\06\00\00\00")
  (data (i32.const 320) "hello\n")
  (func (export "_start") (local $n i32)
    (call $version)
    (loop $batches
      (drop (call $batch (i32.const 0) (i32.const 8) (i32.const 12) (i32.const 16) (i32.const 20)
        (i32.const 24) (i32.const 32) (i32.const 40) (i32.const 48) (i32.const 52)))
      (loop $records
        (local.set $n (call $next (i32.const 60) (i32.const 64) (i32.const 72) (i32.const 1000)
          (i32.const 100000)))
        (if (i32.lt_s (local.get $n) (i32.const 0)) (then unreachable))
        {body}
        (i32.store (i32.const 8) (i32.sub (i32.load (i32.const 8)) (i32.const 1)))
        (br_if $records (i32.load (i32.const 8))))
      (br $batches))))"#
    );
    wat::parse_str(text).unwrap()
}

const COPY: &str = "(drop (call $write (i32.const 1000) (local.get $n)))";

fn node(on_error: OnError, code: Vec<u8>) -> Node {
    let mut node = Node::start(setup(on_error), move |feed| run(feed, &code));
    match node.receive().0 {
        WorkerMessage::Ready => node,
        other => panic!("{other:?}"),
    }
}

#[test]
fn records_pass_unchanged_and_lines_reach_the_log() {
    let print = "(drop (call $print (i32.const 1) (i32.const 300) (i32.const 1) (i32.const 80)))";
    let mut node = node(OnError::Stop, module(&format!("{COPY}{print}")));
    for from in [0, 2] {
        let (done, results) = node.run_task(task(from), &[batch(from, &["a", ""])]);
        assert_eq!((done.next, done.stopped), (from + 2, None));
        assert_eq!(results[1].1.value, None);
        let same = (Some(&b"key"[..]), &b"h"[..]);
        let (_, first) = &results[0];
        assert_eq!((first.key.as_deref(), &first.headers[0].key[..]), same);
    }
    let line = &node.lines[3];
    assert_eq!(
        (line.text.as_str(), line.position, line.is_warning),
        ("hello", Some((1, 3)), false)
    );
}

#[test]
fn write_options_select_topic_or_return_error_codes() {
    let write_to = |address: i32, size: i32, expected: i32| {
        format!(
            "(if (i32.ne (call $to (i32.const 1000) (local.get $n) (i32.const {address})
              (i32.const {size})) (i32.const {expected})) (then unreachable))"
        )
    };
    // "other" is an output topic, "none" is not, and a truncated name is malformed.
    let size = 12;
    let body = format!(
        "(drop (call $to (i32.const 1000) (local.get $n) (i32.const 200) (i32.const 7)))
         {}{}(if (i32.ne (call $write (i32.const 1000) (i32.const {size})) (i32.const -2))
           (then unreachable))",
        write_to(207, 6, -3),
        write_to(200, 6, -2),
    );
    let mut node = node(OnError::Stop, module(&body));
    let (done, results) = node.run_task(task(0), &[batch(0, &["hello"])]);
    assert_eq!((done.stopped, results.len()), (None, 1));
    assert_eq!((results[0].0, texts(&results).concat()), ((1, 1), "hello".to_owned()));
}

#[test]
fn a_trap_fails_its_record_only() {
    // Traps on 11-byte payloads, which are the records with a one-letter value.
    let body = format!("{COPY}(if (i32.eq (local.get $n) (i32.const 11)) (then unreachable))");
    let mut node = node(OnError::Skip, module(&body));
    let (done, results) = node.run_task(task(0), &[batch(0, &["aa", "b", "cc"])]);
    assert_eq!((done.next, done.counts.failed), (3, 1));
    assert_eq!(texts(&results), ["aa", "cc"]);
    assert!(node.lines[0].text.contains("unreachable"), "{:?}", node.lines);
}

#[test]
fn announced_records_are_always_delivered() {
    let body = format!("{COPY}(if (i32.eq (local.get $n) (i32.const 11)) (then unreachable))");
    let mut node = node(OnError::Skip, module(&body));
    for case in 0..64 {
        let (from, bad, crashed) = (case % 4, case / 4 % 4, case / 16);
        let mut values = ["aa", "bb", "cc", "dd"];
        values[bad] = "x";
        let batches = [batch(0, &values[..3]), batch(3, &values[3..])];
        let (mut next, mut output) = (from as i64, Vec::new());
        while next < 4 {
            let mut turn = task(next);
            turn.crashed.push((crashed as i64, "crashed".to_owned()));
            let (done, results) = node.run_task(turn, &batches);
            assert!(done.next > next);
            next = done.next;
            output.extend(texts(&results));
        }
        let expected = (from..4).filter(|index| ![bad, crashed].contains(index));
        assert_eq!(output, expected.map(|index| values[index]).collect::<Vec<_>>(), "case {case}");
    }
}

#[test]
fn task_resumes_mid_batch_after_output_limit() {
    let mut node = node(OnError::Stop, module(&COPY.repeat(40)));
    let value = "x".repeat(90_000);
    let batches = [batch(0, &[value.as_str(); 5])];
    let (mut next, mut written) = (0, 0);
    while next < 5 {
        let (done, results) = node.run_task(task(next), &batches);
        assert!((1..5).contains(&(done.next - next)), "{done:?}");
        (next, written) = (done.next, written + results.len());
    }
    assert_eq!(written, 200);
}

#[test]
fn unbounded_output_fails_the_record() {
    let mut node = node(OnError::Stop, module(&format!("(loop $again {COPY} (br $again))")));
    let (done, _) = node.run_task(task(0), &[batch(0, &[&"x".repeat(90_000)])]);
    assert!(done.stopped.unwrap().error.contains("memory limit"));
}

#[test]
fn invalid_address_or_memory_limit_fails_the_record() {
    for (body, expected) in [
        ("(drop (call $write (i32.const -8) (i32.const 64)))", "out-of-bounds address"),
        // Growing past 32 MiB returns -1, on which this module traps.
        (
            "(if (i32.eq (memory.grow (i32.const 600)) (i32.const -1)) (then unreachable))",
            "unreachable",
        ),
    ] {
        let mut node = node(OnError::Stop, module(body));
        let (done, _) = node.run_task(task(0), &[batch(0, &["a"])]);
        let error = done.stopped.unwrap().error;
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn invalid_modules_are_rejected_with_a_reason() {
    let version = r#"(import "redpanda_transform" "check_abi_version_2" (func))"#;
    let start = r#"(memory (export "memory") 1) (func (export "_start"))"#;
    for (code, expected) in [
        (b"import re\n".to_vec(), "invalid WebAssembly module"),
        (format!("(module {version} (memory (export \"memory\") 1))").into(), "exports no _start"),
        (format!("(module {version} (func (export \"_start\")))").into(), "exports no memory"),
        (format!("(module {start})").into(), "check_abi_version_1"),
        (
            format!("(module {version} (import \"env\" \"now\" (func)) {start})").into(),
            "unsupported import env.now",
        ),
        (format!("(module {version} {start})").into(), "exited before reading"),
    ] {
        let code: Vec<u8> = code;
        let code =
            if code.starts_with(b"(") { wat::parse_bytes(&code).unwrap().into() } else { code };
        let mut node = Node::start(setup(OnError::Stop), move |feed| run(feed, &code));
        let (WorkerMessage::Rejected(reason), _) = node.receive() else {
            panic!("{expected}: not rejected")
        };
        assert!(reason.contains(expected), "{reason}");
    }
}
