//! Keeps the faults and the nodes' decisions of a run, to explain its failure.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Write};

use headrace_cluster::image::CONTROLLER_GROUP;
use headrace_cluster::{Image, ReplicaGroupId};
use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::now_ms;
use tracing::field::{Field, Visit};
use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::Layer;

use crate::plan::{Event, Fault};
use crate::triggers;

/// The engine logs elections, membership changes and recovery decisions to this target.
const DECISIONS: &str = "decisions";
/// Beyond this, only the first and the last lines are shown.
const MAX_LINES: usize = 120;

#[derive(Default)]
struct Entry {
    at_ms: u64,
    host: Option<Host>,
    /// Such as `events-0`, if the entry concerns one partition.
    partition: Option<String>,
    /// It describes what the simulation did, and not a node.
    is_injected: bool,
    text: String,
}

#[derive(Default)]
struct Timeline {
    entries: Vec<Entry>,
    /// The partition of each group. Linked clusters number their groups independently.
    groups: BTreeMap<(Option<Host>, ReplicaGroupId), String>,
    topics: BTreeMap<String, String>,
    reached: BTreeSet<String>,
    faults: Vec<Fault>,
}

thread_local! {
    static TIMELINE: RefCell<Timeline> = RefCell::default();
    static HOST: Cell<Option<Host>> = const { Cell::new(None) };
}

/// Attributes what happens in `work` to a node.
pub fn on_host<T>(host: Host, work: impl FnOnce() -> T) -> T {
    let _span = tracing::error_span!("node", id = host).entered();
    let previous = HOST.replace(Some(host));
    let result = work();
    HOST.set(previous);
    result
}

/// Learns the names of partitions from a node's metadata.
pub fn learn_names(host: Host, image: &Image) {
    TIMELINE.with_borrow_mut(|timeline| {
        for topic in image.topics() {
            for (index, partition) in topic.partitions.iter().enumerate() {
                timeline.groups.entry((Some(host), partition.group)).or_insert_with(|| {
                    timeline.topics.insert(topic.id.to_string(), topic.name.to_string());
                    format!("{}-{index}", topic.name)
                });
            }
        }
    });
}

/// Notes that the run has exercised something that many runs together must not miss.
pub fn reach(goal: impl Into<String>) {
    TIMELINE.with_borrow_mut(|timeline| timeline.reached.insert(goal.into()));
}

pub fn add_fault(fault: Fault) {
    TIMELINE.with_borrow_mut(|timeline| timeline.faults.push(fault));
}

/// Returns the injected faults, and the goals that were reached.
pub fn coverage() -> (Vec<Fault>, BTreeSet<String>) {
    TIMELINE.with_borrow(|timeline| (timeline.faults.clone(), timeline.reached.clone()))
}

/// Returns the faults beside the decisions about the partition that `failure` names first, or about
/// all partitions if it names none.
pub fn explain(failure: &str) -> String {
    TIMELINE.with_borrow(|timeline| {
        let mentions = timeline.groups.iter().flat_map(|((_, group), name)| {
            let positions = [name.clone(), format!("group {group}:"), format!("group: {group},")];
            positions.map(|mention| Some((failure.find(&mention)?, name)))
        });
        let affected = mentions.flatten().min().map(|(_, name)| name);
        let is_relevant = |entry: &&Entry| {
            affected.zip(entry.partition.as_ref()).is_none_or(|(name, other)| name == other)
        };
        // Retries repeat a line until the next fault.
        let (mut lines, mut seen) = (Vec::new(), BTreeSet::new());
        for entry in timeline.entries.iter().filter(is_relevant) {
            if entry.is_injected {
                seen.clear();
            }
            if seen.insert((entry.host, &entry.partition, &entry.text)) {
                lines.push(entry.to_line(affected.is_none()));
            }
        }
        if lines.len() > MAX_LINES {
            let omitted = MAX_LINES / 2..lines.len() - MAX_LINES / 2;
            let note = format!("        ({} more lines)\n", omitted.len());
            lines.splice(omitted, [note]);
        }
        let subject = affected.map_or("all partitions", String::as_str);
        format!("faults (>) and decisions about {subject}, in ms:\n{}", lines.concat())
    })
}

impl Entry {
    fn to_line(&self, names_partition: bool) -> String {
        let (at_ms, mark) = (self.at_ms, if self.is_injected { '>' } else { ' ' });
        let host = self.host.map_or(String::new(), |host| format!("node {host}"));
        let partition = self.partition.as_ref().filter(|_| names_partition || self.is_injected);
        let partition = partition.map_or(String::new(), |name| format!("{name}: "));
        let text: String = self.text.chars().take(200).collect();
        format!("{at_ms:7} {mark} {host:6} {partition}{text}\n")
    }
}

/// Records the simulation's own warnings, the engine's decisions and its log from level INFO.
pub fn layer<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    let is_kept = |metadata: &Metadata<'_>| {
        let level = if is_own(metadata) { Level::WARN } else { Level::INFO };
        metadata.is_event() && (*metadata.level() <= level || metadata.target() == DECISIONS)
    };
    Recording.with_filter(filter_fn(is_kept).with_max_level_hint(Level::DEBUG))
}

fn is_own(metadata: &Metadata<'_>) -> bool {
    metadata.target().starts_with(env!("CARGO_CRATE_NAME"))
}

struct Recording;

impl<S: Subscriber> Layer<S> for Recording {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        let (metadata, host, mut fields) = (event.metadata(), HOST.get(), Fields::default());
        event.record(&mut fields);
        let trigger = match metadata.name() {
            "leader_elected" => Some(Event::LeaderElected),
            "membership_proposed" => Some(Event::MembershipProposed),
            "damage_decided" => Some(Event::DamageDecided),
            _ => None,
        };
        trigger.zip(host).inspect(|&(event, host)| triggers::notify(event, host));
        TIMELINE.with_borrow_mut(|timeline| {
            let (partition, is_injected) = (timeline.partition(host, &fields), is_own(metadata));
            timeline.reached.extend(fields.action.filter(|_| metadata.target() == DECISIONS));
            // A healthy node has much to say at level INFO.
            if partition.is_some() || *metadata.level() <= Level::WARN {
                let text = fields.message + &fields.others;
                timeline.entries.push(Entry {
                    at_ms: now_ms(),
                    host,
                    partition,
                    is_injected,
                    text,
                });
            }
        });
    }
}

impl Timeline {
    fn partition(&self, host: Option<Host>, fields: &Fields) -> Option<String> {
        let of_group = |group: ReplicaGroupId| match self.groups.get(&(host, group)) {
            Some(name) => name.clone(),
            None if group == CONTROLLER_GROUP => "controller".to_owned(),
            None => format!("group {group}"),
        };
        let of_name = |partition: &String| match &fields.topic_id {
            Some(id) => {
                format!("{}-{partition}", self.topics.get(id).map_or("controller", String::as_str))
            }
            None => partition.trim_start_matches("kafka/").replace('/', "-"),
        };
        let name = fields.group.map(of_group).or_else(|| fields.partition.as_ref().map(of_name))?;
        Some(if name.ends_with("controller-0") { "controller".to_owned() } else { name })
    }
}

#[derive(Default)]
struct Fields {
    message: String,
    group: Option<ReplicaGroupId>,
    topic_id: Option<String>,
    partition: Option<String>,
    action: Option<String>,
    others: String,
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let value = format!("{value:?}");
        match field.name() {
            "message" => self.message = value,
            "group" if value.parse::<ReplicaGroupId>().is_ok() => self.group = value.parse().ok(),
            "topic_id" => self.topic_id = Some(value),
            "partition" => self.partition = Some(value),
            name => {
                write!(self.others, " {name}={value}").expect("a string accepts any text");
                self.action = self.action.take().or((name == "action").then_some(value));
            }
        }
    }
}
