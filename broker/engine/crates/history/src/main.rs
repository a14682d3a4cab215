//! `check-history FILE` exits with 1 if the history has violations, and with 2 if it is unreadable.

use std::process::ExitCode;

use headrace_history::{check, summarize, Operation};

fn read() -> Result<Vec<Operation>, String> {
    let path = std::env::args().nth(1).ok_or("usage: check-history FILE")?;
    let text = std::fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
    let operations = serde_json::Deserializer::from_str(&text).into_iter();
    operations.collect::<Result<_, _>>().map_err(|error| format!("{path}: {error}"))
}

fn main() -> ExitCode {
    let history = match read() {
        Ok(history) => history,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::from(2);
        }
    };
    let violations = check(&history);
    println!(
        "{}{} operations, {} violations",
        summarize(&violations),
        history.len(),
        violations.len()
    );
    ExitCode::from(u8::from(!violations.is_empty()))
}
