//! One node: its disk, which survives, and its shard, which does not.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use headrace_cluster::clocks::Clocks;
use headrace_cluster::image::{Image, Partition};
use headrace_cluster::shard::{
    Input, NewReplica, Rates, Room, Shard, ShardConfig, ShardEvent, Throttle, Throttled, Turn,
};
use headrace_cluster::{Metrics, NodeId, PartitionConfig, RaftGroupId};
use headrace_env::sim::{SimEnv, SimRandom};
use headrace_env::{Moment, OpenMode};
use headrace_log::{CleanJob, Compaction, Log, LogConfig, Round, StoreConfig};
use headrace_raft::{decode_message, ConfState, FrameReader};
use headrace_wire::batch::BatchHeader;
use uuid::Uuid;

use crate::machine::{Chain, HashMachine};

/// The true time when a world begins, Unix ms.
pub(crate) const START_MS: i64 = 1_767_225_600_000;
/// Small files, so that a short run rolls, checkpoints and reads cold data.
const JOURNAL_BYTES: u64 = 128 << 10;
const TAIL_CACHE_BYTES: usize = 16 << 10;
const SEGMENT_BYTES: u64 = 16 << 10;
/// Before the first batch of a segment.
const SEGMENT_HEADER_BYTES: u64 = 64;
const TICK_MS: u64 = 10;
const ELECTION_TICKS: usize = 20;
/// The shortest time without a leader before an election.
pub(crate) const ELECTION_MS: i64 = (TICK_MS * ELECTION_TICKS as u64) as i64;
const MAINTAIN_EVERY_MS: i64 = 203;
const COMPACTION: Compaction = Compaction {
    min_dirty_ppm: 100_000,
    min_lag_ms: 0,
    max_lag_ms: i64::MAX,
    delete_retention_ms: 500,
};
/// Group 0 has a state machine, the others are partitions.
pub(crate) const MACHINE_GROUP: RaftGroupId = 0;

struct Writing {
    round: Round,
    /// Whether it was written at its start already, and only the news of it is under way.
    written: bool,
    done_ms: i64,
}

pub(crate) struct SimNode {
    pub id: NodeId,
    pub env: SimEnv,
    pub shard: Option<Shard>,
    writing: Option<Writing>,
    next_tick_ms: i64,
    next_maintain_ms: i64,
    /// When a crashed node comes back.
    pub restart_ms: i64,
    /// All nodes, and what they said of the time since this one started.
    nodes: Vec<NodeId>,
    clocks: Clocks,
    groups: Vec<RaftGroupId>,
    members: ConfState,
    retention_bytes: i64,
    retention_ms: i64,
    compact: bool,
    /// A step of compaction that takes its time.
    cleaning: Option<CleanJob>,
    chain: Chain,
    seed: u64,
    /// A group whose log was cut, until it is whole again.
    truncated: Option<RaftGroupId>,
    /// A group of whose closed segments one has a wrong byte, until all of them can be read.
    rotten: Option<RaftGroupId>,
    /// Groups that ever had such a byte: where it lies before the log's start nobody reads it until
    /// a start without the segment's index.
    rotted: BTreeSet<RaftGroupId>,
    /// Entries that it cannot read and asks the others for.
    pub wanted: Vec<(RaftGroupId, Vec<Range<u64>>)>,
    /// The logs' ends at the last look, and the logs that a snapshot has replaced since, with the
    /// rounds until that is surely durable: a crash before leaves them damaged.
    ends: BTreeMap<RaftGroupId, u64>,
    replaced: BTreeMap<RaftGroupId, u32>,
    /// Who holds what, as far as this node has heard; none: every node holds everything.
    image: Option<Image>,
    /// Partitions have write caching.
    write_caching: bool,
    /// Its power went, and what that took may not be there again.
    lost_power: bool,
    pub throttle: Arc<Throttle>,
}

pub(crate) struct NodeSpec {
    pub id: NodeId,
    pub nodes: NodeId,
    pub groups: Vec<RaftGroupId>,
    pub retention_bytes: i64,
    pub retention_ms: i64,
    /// How far its clock is ahead.
    pub ahead_ms: i64,
    pub compact: bool,
    pub chain: Chain,
    pub seed: u64,
    pub image: Option<Image>,
    pub write_caching: bool,
    /// Bytes a second for lagging replicas.
    pub throttle_rate: Option<u64>,
}

impl SimNode {
    pub fn new(spec: NodeSpec) -> SimNode {
        let voters = (0..spec.nodes).map(|n| u64::try_from(n).unwrap_or(0) + 1).collect();
        let env = SimEnv::new(spec.seed ^ (0x9e37 * (spec.id as u64 + 1)));
        env.clock.set_wall_ms(START_MS + spec.ahead_ms);
        let throttle = Arc::<Throttle>::default();
        if let Some(rate) = spec.throttle_rate {
            let all = Throttled { leader: true, followers: (0..spec.nodes).collect() };
            let partitions = spec.groups.iter().filter(|&&group| group != MACHINE_GROUP);
            throttle.set(Rates {
                partitions: partitions.map(|&group| (group, all.clone())).collect(),
                sent: Some(rate),
                received: (0..spec.nodes).map(|node| (node, rate)).collect(),
                moved: Some(rate),
            });
        }
        SimNode {
            id: spec.id,
            env,
            nodes: (0..spec.nodes).collect(),
            clocks: Clocks::default(),
            shard: None,
            writing: None,
            next_tick_ms: 0,
            next_maintain_ms: 0,
            restart_ms: 0,
            groups: spec.groups,
            members: ConfState { voters, learners: Vec::new() },
            retention_bytes: spec.retention_bytes,
            retention_ms: spec.retention_ms,
            compact: spec.compact,
            cleaning: None,
            chain: spec.chain,
            seed: spec.seed,
            truncated: None,
            rotten: None,
            rotted: BTreeSet::new(),
            wanted: Vec::new(),
            ends: BTreeMap::new(),
            replaced: BTreeMap::new(),
            image: spec.image,
            write_caching: spec.write_caching,
            lost_power: false,
            throttle,
        }
    }

    fn dir(&self) -> PathBuf {
        PathBuf::from(format!("/node-{}/shard-0", self.id))
    }

    /// What its clocks show.
    pub fn now(&self) -> Moment {
        self.env.env.clock.moment()
    }

    /// Its host's clock is set.
    pub fn set_clock(&mut self, by_ms: i64) {
        self.env.clock.set_wall_ms(self.now().wall_ms + by_ms);
    }

    /// Another node says what time it is.
    pub fn hear_time(&mut self, from: NodeId, wall_ms: i64) {
        self.clocks.hear(from, Some(wall_ms), self.now().monotonic_ms);
    }

    /// Hands an input to the shard, if it runs.
    pub fn handle(&mut self, input: Input) {
        let now = self.now();
        if let Some(shard) = &mut self.shard {
            shard.handle(input, now);
        }
    }

    /// Opens the shard on what the disk holds.
    pub fn start(&mut self, now_ms: i64) -> Result<(), String> {
        let config = ShardConfig {
            node: self.id,
            dir: self.dir(),
            seed: self.seed,
            tick_ms: TICK_MS,
            election_ticks: ELECTION_TICKS,
            heartbeat_ticks: 2,
            replica_lag_ms: 500,
            leader_balancing: true,
            max_inflight_appends: 64,
            max_inflight_bytes: 1 << 20,
            machine_log_entries: 40,
            idle_ms: 60,
            longest_sleep_ms: 5_000,
            states_interval_ms: 700,
            throttle: self.throttle.clone(),
        };
        let store =
            StoreConfig { journal_bytes: JOURNAL_BYTES, tail_cache_bytes: TAIL_CACHE_BYTES };
        let (disk, dir) = (&self.env.env.disk, self.dir());
        disk.create_dir_all(&dir).map_err(|e| e.to_string())?;
        for above in dir.ancestors().skip(1) {
            disk.sync_dir(above).map_err(|e| e.to_string())?;
        }
        let metrics = Arc::new(Metrics::default());
        let (shard, report) = Shard::open(&self.env.env, config, 0, store, metrics)
            .map_err(|e| format!("node {} cannot open its store: {e}", self.id))?;
        let damaged: Vec<RaftGroupId> = report.damaged.iter().map(|damage| damage.log_id).collect();
        self.truncated =
            self.truncated.or(damaged.iter().copied().find(|g| self.rotted.contains(g)));
        let expected = |group| self.truncated == Some(group) || self.replaced.contains_key(&group);
        if !damaged.iter().all(|&group| expected(group)) {
            return Err(format!("node {}: a crash damaged {:?}", self.id, report.damaged));
        }
        let mut shard = shard;
        for &group in self.groups.iter().filter(|&&group| self.holds(group)) {
            shard
                .open_now(self.replica(group), self.now())
                .map_err(|e| format!("node {}, group {group}: {e}", self.id))?;
        }
        self.replaced.clear();
        self.ends.clear();
        self.clocks = Clocks::default();
        self.shard = Some(shard);
        self.note_replaced();
        self.next_tick_ms = now_ms + i64::from(self.id);
        self.next_maintain_ms = now_ms;
        Ok(())
    }

    /// The group's place in the metadata, if it can move.
    fn partition(&self, group: RaftGroupId) -> Option<&Partition> {
        Some(self.image.as_ref()?.group(group)?.2)
    }

    fn holds(&self, group: RaftGroupId) -> bool {
        self.partition(group).is_none_or(|partition| partition.replicas.contains(&self.id))
    }

    /// The version of the metadata that it has heard of.
    pub fn knows(&self) -> u64 {
        self.image.as_ref().map_or(0, Image::version)
    }

    /// News of who holds what: replicas are opened, told, and removed.
    pub fn hear(&mut self, image: Image) -> Result<(), String> {
        self.image = Some(image);
        let now = self.now();
        let Some(mut shard) = self.shard.take() else { return Ok(()) };
        let open: Vec<RaftGroupId> = shard.groups().collect();
        for &group in self.groups.iter().filter(|&&group| group != MACHINE_GROUP) {
            let new = self.replica(group);
            match (self.holds(group), open.contains(&group)) {
                (true, false) => shard.open_now(new, now).map_err(|e| e.to_string())?,
                (true, true) => {
                    let NewReplica { preferred, log, config, goal, .. } = new;
                    let input = Input::Configure { group, preferred, log, config, goal };
                    shard.handle(input, now);
                }
                (false, true) => {
                    let reply = tokio::sync::oneshot::channel().0;
                    shard.handle(Input::Remove { group, moved: true, reply }, now);
                    self.ends.remove(&group);
                    self.replaced.insert(group, 2);
                }
                (false, false) => {}
            }
        }
        self.shard = Some(shard);
        Ok(())
    }

    fn replica(&self, group: RaftGroupId) -> NewReplica {
        let machine = group == MACHINE_GROUP;
        let partition = self.partition(group);
        let peers = |nodes: &[NodeId]| -> ConfState {
            let voters = nodes.iter().filter_map(|&node| u64::try_from(node + 1).ok()).collect();
            ConfState { voters, learners: Vec::new() }
        };
        let preferred = match partition {
            Some(partition) => partition.target()[0],
            None => i32::try_from(group % self.members.voters.len() as u64).unwrap_or(0),
        };
        NewReplica {
            group,
            name: format!("sim/{group}").into(),
            topic_id: Uuid::from_u128(u128::from(group) + 1),
            partition: 0,
            members: partition.map_or(self.members.clone(), |p| peers(p.first_members())),
            preferred: Some(preferred),
            log: LogConfig {
                segment_bytes: SEGMENT_BYTES,
                retention_bytes: if machine { -1 } else { self.retention_bytes },
                retention_ms: if machine { -1 } else { self.retention_ms },
                compaction: (self.compact && !machine).then_some(COMPACTION),
                ..LogConfig::default()
            },
            config: PartitionConfig {
                log_append_time: false,
                min_insync_replicas: 1,
                producer_expiration_ms: i64::MAX,
                write_caching: self.write_caching && !machine,
                internal: false,
            },
            machine: machine.then(|| Box::new(HashMachine::new(self.chain.clone())) as _),
            broadcast_commit: machine,
            campaign: preferred == self.id,
            goal: partition.map(Partition::goal),
            joins: partition.is_some_and(|p| p.adding.contains(&self.id)),
            alone: false,
            provisional: false,
        }
    }

    /// While it is down, half of a group's newest segment goes. What it had acknowledged is lost.
    pub fn damage(&mut self, random: &SimRandom) -> Result<(), String> {
        let disk = &self.env.env.disk;
        let group = self.groups[random.below(self.groups.len() as u64) as usize];
        let folder = self.dir().join(format!("groups/{group:016x}"));
        // A young group may have nothing outside of the journal.
        let names = disk.list(&folder).unwrap_or_default();
        let Some(name) = names.iter().rev().find(|name| name.ends_with(".log")) else {
            return Ok(());
        };
        let text = |e: std::io::Error| e.to_string();
        let file = disk.open(&folder.join(name), OpenMode::ReadWrite).map_err(text)?;
        let half = file.len().map_err(text)? / 2;
        file.set_len(half).and_then(|()| file.sync_data()).map_err(text)?;
        self.truncated = Some(group);
        Ok(())
    }

    /// While it is down, the newest file with its replicas' states goes.
    pub fn lose_states(&mut self) -> Result<(), String> {
        let (disk, path) = (&self.env.env.disk, self.dir().join("states"));
        if disk.exists(&path) {
            let removed = disk.remove_file(&path).and_then(|()| disk.sync_dir(&self.dir()));
            removed.map_err(|e| e.to_string())?;
        }
        Ok(())
    }

    /// A byte of a closed segment turns, while the node is at work.
    pub fn rot(&mut self, random: &SimRandom) -> Result<(), String> {
        let group = self.groups[random.below(self.groups.len() as u64) as usize];
        let folder = self.dir().join(format!("groups/{group:016x}"));
        let disk = &self.env.env.disk;
        let names = disk.list(&folder).unwrap_or_default();
        let segments: Vec<&String> = names.iter().filter(|name| name.ends_with(".log")).collect();
        let Some(closed) = segments.len().checked_sub(1).filter(|&n| n > 0) else { return Ok(()) };
        let name = segments[random.below(closed as u64) as usize];
        let text = |e: std::io::Error| e.to_string();
        let file = disk.open(&folder.join(name), OpenMode::ReadWrite).map_err(text)?;
        let len = file.len().map_err(text)?;
        // A batch's epoch is under no checksum but that of the segment's index.
        let Ok(index) = disk.open(&folder.join(name).with_extension("idx"), OpenMode::Read) else {
            return Ok(());
        };
        index.sync_data().and_then(|()| disk.sync_dir(&folder)).map_err(text)?;
        if len <= SEGMENT_HEADER_BYTES {
            return Ok(());
        }
        let at = SEGMENT_HEADER_BYTES + random.below(len - SEGMENT_HEADER_BYTES);
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).map_err(text)?;
        let written = file.write_all_at(&[byte[0] ^ 0x20], at);
        written.and_then(|()| file.sync_data()).map_err(text)?;
        self.rotten = Some(group);
        self.rotted.insert(group);
        Ok(())
    }

    /// Whether all of a log can be read.
    fn can_read(&self, group: RaftGroupId) -> bool {
        let read =
            |log: &Log| log.entries(log.first_index(), log.last_index() + 1, u64::MAX).is_ok();
        self.shard.as_ref().and_then(|shard| shard.with_log(group, read)).unwrap_or(false)
    }

    /// Which group's log is cut, and which one has a wrong byte.
    pub fn damage_left(&self) -> [Option<RaftGroupId>; 2] {
        [self.truncated, self.rotten]
    }

    /// Whether a replica still waits for what its log lost.
    pub fn is_damaged(&self) -> bool {
        self.truncated.or(self.rotten).is_some()
    }

    /// Batches that compaction has emptied.
    pub fn emptied(&self) -> usize {
        let Some(shard) = &self.shard else { return 0 };
        let count = |group: RaftGroupId| {
            shard.with_log(group, |log| {
                let all = log.entries(log.first_index(), log.last_index() + 1, u64::MAX);
                let headers = all.into_iter().flatten();
                let headers = headers.filter_map(|entry| BatchHeader::parse(&entry.batch).ok());
                headers.filter(BatchHeader::is_emptied).count()
            })
        };
        shard.groups().filter_map(count).sum()
    }

    fn note_replaced(&mut self) {
        let Some(shard) = &self.shard else { return };
        for &group in &self.groups {
            let look = shard.with_log(group, |log| (log.start().index, log.last_index()));
            let Some((start, last)) = look else { continue };
            let before = self.ends.insert(group, last);
            // An older leader's entries may have reached further than the snapshot in their place.
            if before.is_some_and(|before| start > before || (start == last && last < before)) {
                // The round in flight may not hold it yet.
                self.replaced.insert(group, 2);
            }
        }
    }

    /// Chance says how much room its disk has from now on.
    pub fn change_room(&mut self, random: &SimRandom) {
        let rooms = [Room::Plenty, Room::Scarce, Room::None];
        self.set_room(rooms[random.below(3) as usize]);
    }

    /// Its disk fills up, or has room again.
    pub fn set_room(&mut self, room: Room) {
        self.handle(Input::Room(room));
    }

    /// Looks whether the damaged log is whole again.
    pub fn note_repair(&mut self) {
        // While it is down it has not even seen the damage.
        if self.shard.is_none() {
            return;
        }
        self.truncated = self.truncated.filter(|&group| self.lacks_a_part(group));
        let rotten = |&group: &RaftGroupId| self.lacks_a_part(group) || !self.can_read(group);
        self.rotten = self.rotten.filter(rotten);
    }

    fn lacks_a_part(&self, group: RaftGroupId) -> bool {
        self.env.env.disk.exists(&self.dir().join(format!("groups/{group:016x}/damage")))
    }

    /// The power goes; what was not synced is lost or torn.
    pub fn crash(&mut self, random: &SimRandom) {
        self.stop_midway(random);
        self.env.disk.crash(random);
        self.lost_power = true;
    }

    /// The process dies, and the operating system keeps what it wrote.
    pub fn kill(&mut self, random: &SimRandom) {
        self.stop_midway(random);
        self.env.disk.kill();
    }

    /// Whether its power went, and what that took may not be there again.
    pub fn lacks_entries(&mut self) -> bool {
        self.lost_power &= self.shard.as_ref().is_none_or(Shard::in_doubt);
        self.lost_power || self.is_damaged()
    }

    fn stop_midway(&mut self, random: &SimRandom) {
        if let Some(writing) = self.writing.take().filter(|w| !w.written) {
            if random.below(2) == 0 {
                // In the middle of the round's write or sync.
                self.env.disk.cut_power_after(random.below(3));
                let _ = writing.round.write_and_sync();
            }
        }
        if let Some(mut job) = self.cleaning.take().filter(|_| random.below(2) == 0) {
            // In the middle of a step.
            self.env.disk.cut_power_after(random.below(6));
            job.run();
        }
        self.shard = None;
    }

    /// Time and finished rounds.
    pub fn pass_time(&mut self, now_ms: i64) -> Result<(), String> {
        let now = self.now();
        let Some(shard) = &mut self.shard else { return Ok(()) };
        if self.writing.as_ref().is_some_and(|w| w.done_ms <= now_ms) {
            let writing = self.writing.take().ok_or("just seen")?;
            let result = match writing.written {
                true => Ok(()),
                false => writing.round.write_and_sync().map_err(|e| e.to_string()),
            };
            shard.handle(Input::RoundDone { seq: writing.round.seq(), result }, now);
            self.replaced.retain(|_, rounds| {
                *rounds -= 1;
                *rounds > 0
            });
        }
        if now_ms >= self.next_tick_ms {
            self.next_tick_ms = now_ms + TICK_MS as i64;
            shard.tick(now);
        }
        if now_ms >= self.next_maintain_ms {
            self.next_maintain_ms = now_ms + MAINTAIN_EVERY_MS;
            let clock_is_sure = self.clocks.confirm(self.id, &self.nodes, now);
            if let Some(states) = shard.maintain(now, clock_is_sure) {
                let dir = PathBuf::from(format!("/node-{}/shard-0", self.id));
                states.write(self.env.env.disk.as_ref(), &dir).map_err(|e| e.to_string())?;
                shard.handle(Input::StatesSaved(states.indices), now);
            }
        }
        Ok(())
    }

    /// A frame arrives.
    pub fn receive(&mut self, from: NodeId, frame: Bytes) -> Result<(), String> {
        if frame.is_empty() {
            self.handle(Input::Beat { from, shard: 0, shards: 1 });
            return Ok(());
        }
        let bytes = frame.len();
        let mut input = FrameReader::new(frame);
        let mut messages = Vec::new();
        while input.remaining() > 0 {
            messages.push(decode_message(&mut input).map_err(|e| format!("a frame: {e}"))?);
        }
        self.handle(Input::Peer { from, messages, bytes });
        Ok(())
    }

    /// One turn; returns the frames to send.
    pub fn turn(
        &mut self,
        now_ms: i64,
        sync_ms: u64,
        random: &SimRandom,
    ) -> Result<Vec<(NodeId, Bytes)>, String> {
        let now = self.now();
        let Some(shard) = &mut self.shard else { return Ok(Vec::new()) };
        let Turn { frames, beats, round, checkpoint, clean, mend, events, .. } = shard.turn();
        self.wanted.extend(events.into_iter().filter_map(|event| match event {
            ShardEvent::Incomplete { group, gaps } => Some((group, gaps)),
            _ => None,
        }));
        if let Some(mut job) = mend {
            job.run();
            shard.handle(Input::MendDone(Box::new(job)), now);
        }
        self.note_replaced();
        let Some(shard) = &mut self.shard else { return Ok(Vec::new()) };
        if let Some(mut job) = checkpoint {
            job.run();
            shard.handle(Input::CheckpointDone(job), now);
        }
        self.cleaning = self.cleaning.take().or(clean);
        if let Some(mut job) = self.cleaning.take_if(|_| random.below(30) == 0) {
            job.run();
            shard.handle(Input::CleanDone(Box::new(job)), now);
        }
        if let Some(round) = round {
            let written = random.below(2) == 0;
            if written {
                round.write_and_sync().map_err(|e| e.to_string())?;
            }
            let delay = random.below(sync_ms + 1);
            let done_ms = now_ms + i64::try_from(delay).unwrap_or(0);
            self.writing = Some(Writing { round, written, done_ms });
        }
        if let Some((group, why)) =
            self.groups.iter().find_map(|&g| Some((g, shard.fenced(g)?.to_string())))
        {
            return Err(format!("node {}, group {group} was fenced: {why}", self.id));
        }
        let frames = frames.into_iter().map(|(to, parts)| (to, Bytes::from(parts.concat())));
        // An empty frame is a beat.
        Ok(frames.chain(beats.into_iter().map(|to| (to, Bytes::new()))).collect())
    }
}
