//! Per-node client quotas (KIP-13, KIP-124, KIP-219, KIP-599, KIP-612).
//!
//! A client over its quota gets an immediate response with a throttle time. Its connection is also
//! muted for that time, because some clients ignore the field.

mod window;

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use headrace_cluster::controller::access::{Quotas as Stored, CLIENT_ID, IP, USER};
use headrace_wire::CollectOrdered;

use window::{Bucket, Window, WINDOW};

/// Expired windows are purged when this many are tracked.
const MAX_WINDOWS: usize = 10_000;
/// Kafka caps the request quota throttle at one sample.
const MAX_REQUEST_THROTTLE: Duration = Duration::from_secs(1);
const CONNECTIONS: &str = "connection_creation_rate";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum QuotaType {
    /// Bytes of produce requests.
    Produce,
    /// Bytes of fetched records.
    Fetch,
    /// Handler time as a percentage of one CPU.
    Request,
    /// Partitions created or deleted.
    Mutations,
}

impl QuotaType {
    pub fn key(self) -> &'static str {
        match self {
            QuotaType::Produce => "producer_byte_rate",
            QuotaType::Fetch => "consumer_byte_rate",
            QuotaType::Request => "request_percentage",
            QuotaType::Mutations => "controller_mutation_rate",
        }
    }
}

/// The quota that applies to a client.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Quota {
    /// Units per second.
    pub rate: f64,
    /// Usage is tracked per user.
    by_user: bool,
    /// Usage is tracked per client ID.
    by_client: bool,
}

impl Quota {
    /// Returns the most specific quota, using Kafka's order of precedence.
    pub fn find(stored: &Stored, quota_type: QuotaType, user: &str, client: &str) -> Option<Quota> {
        let name = |text: &str| Some(Some(text.to_owned()));
        let (user, client, default) = (name(user), name(client), Some(None));
        let order = [
            (user.clone(), client.clone()),
            (user.clone(), default.clone()),
            (user, None),
            (default.clone(), client.clone()),
            (default.clone(), default.clone()),
            (default.clone(), None),
            (None, client),
            (None, default),
        ];
        order.into_iter().find_map(|(user, client)| {
            let (by_user, by_client) = (user.is_some(), client.is_some());
            let parts = [(USER, user), (CLIENT_ID, client)];
            let parts = parts.into_iter().filter_map(|(kind, name)| Some((kind.to_owned(), name?)));
            let rate = stored.get(&parts.collect_map())?.get(quota_type.key())?.value();
            Some(Quota { rate, by_user, by_client })
        })
    }

    /// Returns the total allowed in one window.
    pub fn burst(&self) -> f64 {
        self.rate * WINDOW.as_secs_f64()
    }
}

/// The quota type, user and client ID that share a window.
type UsageKey = (QuotaType, Option<String>, Option<String>);

/// Tracks quota usage on this node.
#[derive(Default)]
pub struct QuotaManager {
    windows: Mutex<HashMap<UsageKey, Window>>,
    buckets: Mutex<HashMap<UsageKey, Bucket>>,
    addresses: Mutex<HashMap<IpAddr, Window>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn usage_key(quota_type: QuotaType, limit: Quota, user: &str, client: &str) -> UsageKey {
    let part = |is_tracked: bool, name: &str| is_tracked.then(|| name.to_owned());
    (quota_type, part(limit.by_user, user), part(limit.by_client, client))
}

impl QuotaManager {
    /// Records usage and returns the throttle time.
    pub fn record(
        &self,
        (quota_type, limit): (QuotaType, Quota),
        (user, client): (&str, &str),
        amount: f64,
        now: Instant,
    ) -> Duration {
        let mut windows = lock(&self.windows);
        if windows.len() >= MAX_WINDOWS {
            windows.retain(|_, window| !window.is_empty(now));
        }
        let window = windows.entry(usage_key(quota_type, limit, user, client)).or_default();
        let throttle = window.record(amount, limit.rate, now);
        match quota_type {
            QuotaType::Request => throttle.min(MAX_REQUEST_THROTTLE),
            _ => throttle,
        }
    }

    /// Charges `count` partition mutations, or returns the throttle time if the quota is exhausted.
    pub fn charge_mutations(
        &self,
        limit: Quota,
        (user, client): (&str, &str),
        count: f64,
        now: Instant,
    ) -> Duration {
        let mut buckets = lock(&self.buckets);
        if buckets.len() >= MAX_WINDOWS {
            buckets.retain(|_, bucket| bucket.throttle_time(limit.rate, now) > Duration::ZERO);
        }
        let bucket = buckets.entry(usage_key(QuotaType::Mutations, limit, user, client));
        let bucket = bucket.or_insert_with(|| Bucket::full(limit.rate, now));
        let throttle = bucket.throttle_time(limit.rate, now);
        if throttle.is_zero() {
            bucket.take(count);
        }
        throttle
    }

    /// Records a new connection. Returns how long to hold it before closing it, or zero to accept
    /// it.
    pub fn connect(&self, stored: &Stored, ip: IpAddr, now: Instant) -> Duration {
        let ip = ip.to_canonical();
        let rate_for = |name: Option<String>| {
            let entity = BTreeMap::from([(IP.to_owned(), name)]);
            Some(stored.get(&entity)?.get(CONNECTIONS)?.value())
        };
        let Some(limit) = rate_for(Some(ip.to_string())).or_else(|| rate_for(None)) else {
            return Duration::ZERO;
        };
        let mut addresses = lock(&self.addresses);
        if addresses.len() >= MAX_WINDOWS {
            addresses.retain(|_, window| !window.is_empty(now));
        }
        addresses.entry(ip).or_default().record(1.0, limit, now)
    }
}

#[cfg(test)]
mod tests {
    use headrace_cluster::controller::access::Rate;

    use super::*;

    /// An entity component: absent, the default, or a name.
    type Part = Option<Option<&'static str>>;

    /// Builds producer quotas from (user, client ID, rate) tuples.
    fn stored(entries: &[(Part, Part, f64)]) -> Stored {
        let entity = |user: Part, client: Part| {
            let parts = [(USER, user), (CLIENT_ID, client)].into_iter();
            let named = |name: Option<&str>| name.map(str::to_owned);
            parts.filter_map(|(kind, name)| Some((kind.to_owned(), named(name?)))).collect()
        };
        let rate = |rate: f64| {
            BTreeMap::from([(
                QuotaType::Produce.key().to_owned(),
                Rate::new(rate).expect("finite"),
            )])
        };
        entries.iter().map(|&(user, client, value)| (entity(user, client), rate(value))).collect()
    }

    #[test]
    fn most_specific_quota_applies() {
        let (ann, app, default) = (Some(Some("ann")), Some(Some("app")), Some(None));
        let order = [
            (ann, app),
            (ann, default),
            (ann, None),
            (default, app),
            (default, default),
            (default, None),
            (None, app),
            (None, default),
        ];
        let entries: Vec<_> =
            order.iter().zip(1..).map(|(&(u, c), n)| (u, c, f64::from(n))).collect();
        for index in 0..entries.len() {
            let quota = Quota::find(&stored(&entries[index..]), QuotaType::Produce, "ann", "app");
            assert_eq!(quota.map(|limit| limit.rate), Some(entries[index].2), "{index}");
        }
        assert_eq!(Quota::find(&stored(&entries), QuotaType::Fetch, "ann", "app"), None);
        assert_eq!(Quota::find(&stored(&entries[..1]), QuotaType::Produce, "bob", "app"), None);
    }

    #[test]
    fn user_quota_is_shared_only_by_that_users_clients() {
        let (quotas, now) = (QuotaManager::default(), Instant::now());
        let stored = stored(&[(Some(None), None, 10.0)]);
        let limit = Quota::find(&stored, QuotaType::Produce, "ann", "a").expect("the default");
        let spend =
            |user, client| quotas.record((QuotaType::Produce, limit), (user, client), 100.0, now);
        assert_eq!(spend("ann", "a"), Duration::ZERO);
        assert_eq!(spend("ann", "b"), Duration::from_secs(10));
        assert_eq!(spend("bob", "a"), Duration::ZERO);
    }
}
