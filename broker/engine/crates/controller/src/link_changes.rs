//! Applies link commands.

use std::sync::Arc;

use uuid::Uuid;

use super::command::{ControllerReply, LinkCommand, NewPartitions, NewTopic, TopicResult};
use super::error::{reject, ControllerError, ErrorCode};
use super::links::{Link, LinkSettings, Mirror, LINKED_PRODUCER_IDS_FROM, OWNERS_SINCE_LEVEL};
use super::{names, State};
use crate::image::{NodeId, Topic};

const REQUIRED_LEVEL: i32 = 3;
const MAX_LINKS: usize = 64;
const MAX_NAME_BYTES: usize = 64;

type Outcome = Result<ControllerReply, ControllerError>;

impl State {
    pub(super) fn change_links(&mut self, command: LinkCommand) -> Outcome {
        self.check_level(REQUIRED_LEVEL)?;
        match command {
            LinkCommand::Create { name, settings, random } => {
                self.create_link(name, settings, random)?;
            }
            LinkCommand::Update { name, settings } => self.update_link(&name, settings)?,
            LinkCommand::Delete { name } => self.delete_link(&name)?,
            LinkCommand::SetPaused { name, paused } => {
                self.link_mut(&name)?.paused = paused;
                let failed = |topic: &Arc<Topic>| topic.mirror.iter().any(|m| m.error.is_some());
                for topic in self.mirrors_of(&name).into_iter().filter(|t| !paused && failed(t)) {
                    self.change_mirror(&topic, |mirror| mirror.error = None);
                }
            }
            LinkCommand::SetCopied { name, copied } => self.link_mut(&name)?.copied = copied,
            LinkCommand::AddTopics { name, topics, avoid } => {
                self.require_link(&name)?;
                self.hand_over_access(&name);
                let add = |(new, source_id)| self.add_mirror(&name, new, source_id, &avoid);
                return Ok(ControllerReply::Topics(topics.into_iter().flat_map(add).collect()));
            }
            LinkCommand::Transition { name, topics, action } => {
                self.transition(&name, topics, action)?;
            }
            LinkCommand::Report(reports) => self.apply_reports(reports),
            LinkCommand::Ownership { name, change } => self.change_ownership(&name, change)?,
        }
        Ok(ControllerReply::Done)
    }

    pub(super) fn require_link(&self, name: &str) -> Result<&Arc<Link>, ControllerError> {
        self.image.links.get(name).ok_or_else(|| not_found(name))
    }

    pub(super) fn link_mut(&mut self, name: &str) -> Result<&mut Link, ControllerError> {
        let link = Arc::make_mut(&mut self.image.links).get_mut(name);
        link.map(Arc::make_mut).ok_or_else(|| not_found(name))
    }

    pub(super) fn records_owners(&self) -> bool {
        self.image.feature_level >= OWNERS_SINCE_LEVEL
    }

    fn mirrors_of(&self, link: &str) -> Vec<Arc<Topic>> {
        self.image.mirrors(link).map(|(topic, _)| Arc::clone(topic)).collect()
    }

    /// Stores a changed mirror under a new version.
    pub(super) fn change_mirror(&mut self, topic: &Topic, change: impl FnOnce(&mut Mirror)) {
        let mut topic = topic.clone();
        if let Some(mirror) = &mut topic.mirror {
            change(mirror);
            mirror.version = self.image.version;
            mirror.drained.clear();
            mirror.checkpoints.values_mut().for_each(|checkpoint| checkpoint.is_settled = false);
        }
        self.image.put_topic(topic);
    }

    fn create_link(
        &mut self,
        name: String,
        settings: LinkSettings,
        random: u32,
    ) -> Result<(), ControllerError> {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        let starts_well = name.starts_with(|c: char| c.is_ascii_alphanumeric());
        if !starts_well || name.len() > MAX_NAME_BYTES || !name.chars().all(is_legal) {
            let reason = format!(
                "a link name has 1 to {MAX_NAME_BYTES} ASCII letters, digits, '.', '_' or '-', \
                 and starts with a letter or digit"
            );
            return reject(ErrorCode::INVALID_REQUEST, reason);
        }
        let image = &mut self.image;
        if image.links.contains_key(&name) {
            return reject(ErrorCode::DUPLICATE_RESOURCE, format!("link {name:?} already exists"));
        }
        if image.links.len() >= MAX_LINKS {
            let reason = format!("a cluster can have at most {MAX_LINKS} links");
            return reject(ErrorCode::POLICY_VIOLATION, reason);
        }
        if image.next_producer_id < LINKED_PRODUCER_IDS_FROM {
            image.low_producer_ids = image.next_producer_id;
            image.next_producer_id = LINKED_PRODUCER_IDS_FROM + (i64::from(random) << 30);
        }
        let producer_id = image.next_producer_id;
        image.next_producer_id += 1;
        let link = Link {
            settings: settings.into(),
            producer_id,
            paused: false,
            copied: Vec::new(),
            local_access: Default::default(),
            groups: Default::default(),
            retired: Default::default(),
            omissions: Vec::new(),
        };
        Arc::make_mut(&mut image.links).insert(name, Arc::new(link));
        Ok(())
    }

    fn update_link(&mut self, name: &str, settings: LinkSettings) -> Result<(), ControllerError> {
        let link = self.link_mut(name)?;
        let conflict = if link.settings.mode != settings.mode {
            "the mode of a link cannot be changed"
        } else if link.settings.source_cluster_id != settings.source_cluster_id {
            "these servers belong to a different cluster than the link's source"
        } else {
            link.settings = settings.into();
            return Ok(());
        };
        reject(ErrorCode::POLICY_VIOLATION, format!("{conflict}; create another link"))
    }

    fn delete_link(&mut self, name: &str) -> Result<(), ControllerError> {
        self.require_link(name)?;
        let active = self.image.mirrors(name).find(|(_, mirror)| !mirror.state.is_owned_locally());
        if let Some((topic, _)) = active {
            let reason = format!(
                "link {name:?} still mirrors topic {:?}; switch, fail over or delete its topics",
                topic.name
            );
            return reject(ErrorCode::POLICY_VIOLATION, reason);
        }
        let was_mirror = self.records_owners();
        for topic in self.mirrors_of(name) {
            self.image.put_topic(Topic { mirror: None, was_mirror, ..Topic::clone(&topic) });
        }
        Arc::make_mut(&mut self.image.links).remove(name);
        Ok(())
    }

    pub(super) fn add_mirror(
        &mut self,
        link: &str,
        new: NewTopic,
        source_id: Uuid,
        avoid: &[NodeId],
    ) -> Option<TopicResult> {
        let name = new.name.clone();
        if names::is_system_topic(&name) && name != names::SCHEMAS {
            let reason = format!("system topic {name:?} cannot be mirrored");
            let error = ControllerError::new(ErrorCode::INVALID_TOPIC_EXCEPTION, reason);
            return Some(TopicResult::rejected(name, Uuid::nil(), error));
        }
        if self.require_link(link).is_ok_and(|link| link.retired.contains(&name)) {
            let reason = format!("topic {name:?} was deleted here after its switch");
            let error = ControllerError::new(ErrorCode::POLICY_VIOLATION, reason);
            return Some(TopicResult::rejected(name, Uuid::nil(), error));
        }
        let mut mirror = self.new_mirror(link, source_id);
        let is_same =
            |m: &Mirror| (&*m.link, m.source_id, m.state) == (link, source_id, mirror.state);
        let existing = self.image.topic(&name).filter(|topic| topic.mirror.iter().any(is_same));
        let (reply, is_mirror) = match existing.map(|topic| Topic::clone(topic)) {
            None => (self.create_topics(vec![new], false, avoid), false),
            Some(mut topic) => {
                // Only unmarked topics can be expanded.
                mirror = topic.mirror.take()?;
                self.image.put_topic(topic);
                let (name, total) = (new.name, new.partitions);
                let request = NewPartitions { name, total, assignments: Vec::new() };
                (self.create_partitions(vec![request], false, avoid), true)
            }
        };
        let ControllerReply::Topics(mut results) = reply else { return None };
        let result = results.pop()?;
        if is_mirror || result.error.is_none() {
            let topic = Topic::clone(self.image.topic(&name)?);
            self.image.put_topic(Topic { mirror: Some(mirror), ..topic });
        }
        Some(result)
    }

    pub(super) fn new_mirror(&self, link: &str, source_id: Uuid) -> Mirror {
        Mirror {
            link: link.to_owned(),
            source_id,
            version: self.image.version,
            records_group_owners: self.records_owners(),
            ..Mirror::default()
        }
    }
}

fn not_found(link: &str) -> ControllerError {
    let reason = format!("link {link:?} not found; list links with: headrace link list");
    ControllerError::new(ErrorCode::RESOURCE_NOT_FOUND, reason)
}
