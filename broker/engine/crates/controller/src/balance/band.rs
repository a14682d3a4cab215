//! The range around a fair share within which a node counts as balanced.

/// The allowed deviation in replicas and leaders.
const COUNT_TOLERANCE: f64 = 0.1;
/// The allowed deviation of a node's totals while the tolerance is less than one partition.
const SMALL_CLUSTER_SLACK: f64 = 2.0;

#[derive(Clone, Copy, Debug)]
pub(super) struct Band {
    pub low: f64,
    pub fair: f64,
    pub high: f64,
}

impl Band {
    pub const ANY: Band = Band { low: f64::NEG_INFINITY, fair: 1.0, high: f64::INFINITY };

    pub fn around(fair: f64, slack: f64) -> Band {
        Band { low: fair - slack, fair, high: fair + slack }
    }

    /// Returns the band of a topic's counts. It includes the nearest whole numbers.
    pub fn of_topic(fair: f64) -> Band {
        Band::whole(fair, fair * COUNT_TOLERANCE)
    }

    /// Returns the band of a node's counts across all topics.
    pub fn of_node(fair: f64) -> Band {
        let slack = fair * COUNT_TOLERANCE;
        Band::whole(fair, if slack < 1.0 { SMALL_CLUSTER_SLACK } else { slack })
    }

    fn whole(fair: f64, slack: f64) -> Band {
        let (low, high) = ((fair - slack).ceil(), (fair + slack).floor());
        Band { low: low.min(fair.floor()), fair, high: high.max(fair.ceil()) }
    }

    /// Returns the squared distance from the band. Being convex, it also evens out nodes that racks
    /// or manual assignments keep outside of the band.
    pub fn cost(&self, amount: impl Into<f64>) -> f64 {
        let amount = amount.into();
        (self.low - amount).max(amount - self.high).max(0.0).powi(2)
    }

    /// Returns the change in cost when one unit moves between nodes with these counts.
    pub fn transfer(&self, from: i32, to: i32) -> f64 {
        self.cost(from - 1) + self.cost(to + 1) - self.cost(from) - self.cost(to)
    }
}
