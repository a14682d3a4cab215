//! All wire tests share one binary so that the generated samples compile only once.

mod batches;
mod compressed;
mod document;
mod draw;
mod golden;
mod hostile;
mod messages;
mod samples;
