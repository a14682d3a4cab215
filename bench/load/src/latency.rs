//! A latency histogram and its JSON summary.

use hdrhistogram::Histogram;
use serde::Serialize;

/// Larger latencies are clamped to this value (ten minutes).
const MAX_US: u64 = 600_000_000;
const DIGITS: u8 = 3;
const QUANTILES: [(&str, f64); 5] = [
    ("p50", 0.5),
    ("p90", 0.9),
    ("p99", 0.99),
    ("p99.9", 0.999),
    ("max", 1.0),
];

/// Latencies, in microseconds.
pub struct Latency(Histogram<u64>);

impl Default for Latency {
    fn default() -> Self {
        Latency(Histogram::new_with_bounds(1, MAX_US, DIGITS).expect("valid bounds"))
    }
}

/// Standard percentiles in milliseconds, and the full curve as (quantile, milliseconds).
#[derive(Serialize)]
pub struct Summary {
    pub count: u64,
    pub ms: std::collections::BTreeMap<&'static str, f64>,
    pub curve: Vec<(f64, f64)>,
}

impl Latency {
    pub fn record(&mut self, nanos: u64) {
        self.0.saturating_record(nanos / 1000);
    }

    pub fn summary(&self) -> Summary {
        let ms = |us: u64| us as f64 / 1000.0;
        let percentile = |&(name, quantile): &(&'static str, f64)| {
            (name, ms(self.0.value_at_quantile(quantile)))
        };
        let curve = self.0.iter_quantiles(2);
        Summary {
            count: self.0.len(),
            ms: QUANTILES.iter().map(percentile).collect(),
            curve: curve
                .map(|step| (step.quantile(), ms(step.value_iterated_to())))
                .collect(),
        }
    }
}
