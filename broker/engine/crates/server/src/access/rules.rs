//! Access rules, arranged for quick decisions.
//!
//! As in Apache Kafka: a super user may do everything; else a rule that denies wins over all that
//! allow; where no rule covers the resource at all, a setting of the cluster decides.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use headrace_cluster::controller::access::{role_principal, Acl, Roles};
use headrace_cluster::controller::properties::Authorization;
use headrace_cluster::image::Image;

use super::{Operation, Resource};

/// The numbers of [`Acl`].
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const EVERY_OPERATION: i8 = 2;
const EVERY_NAME: &str = "*";
const EVERYBODY: &str = "User:*";
const ANYWHERE: &str = "*";

/// What decides, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    /// The principal may do everything.
    SuperUser,
    /// This rule denies it.
    Denied(&'a Acl),
    /// This rule allows it, and none denies it.
    Allowed(&'a Acl),
    /// No rule covers the resource: `allow.everyone.if.no.acl.found`.
    Uncovered(bool),
    /// Rules cover the resource, and none allows this.
    NotAllowed,
}

impl Decision<'_> {
    /// Whether it may be done.
    pub fn allows(self) -> bool {
        matches!(self, Decision::SuperUser | Decision::Allowed(_) | Decision::Uncovered(true))
    }
}

/// Who wants to do something.
#[derive(Clone, Copy, Debug)]
pub struct Who<'a> {
    /// `User:ann`.
    pub principal: &'a str,
    /// What a token says of it: `Group:sales`.
    pub groups: &'a [String],
    /// Where from.
    pub host: IpAddr,
}

impl<'a> Who<'a> {
    /// A principal without groups.
    pub fn new(principal: &'a str, host: IpAddr) -> Self {
        Who { principal, groups: &[], host }
    }
}

/// A rule whose host is read once.
struct Rule {
    acl: Acl,
    host: Option<Host>,
}

enum Host {
    Any,
    One(IpAddr),
}

/// The rules for one type of resource.
#[derive(Default)]
struct Patterns {
    exact: HashMap<String, Vec<Rule>>,
    prefixed: HashMap<String, Vec<Rule>>,
    /// Of the prefixes.
    lengths: BTreeSet<usize>,
}

/// All rules of the cluster, and the settings that stand beside them.
pub struct Rules {
    image_version: u64,
    /// That of the image with which they last changed: two threads that notice a change at once
    /// give the same rules the same version, and others another.
    version: u64,
    table: Arc<Table>,
    members: Arc<Members>,
    settings: Settings,
}

/// The roles of each member, as the principals that rules name.
struct Members {
    roles: Arc<Roles>,
    by_member: HashMap<String, Vec<String>>,
}

struct Table {
    acls: Arc<BTreeSet<Acl>>,
    by_type: BTreeMap<i8, Patterns>,
}

#[derive(PartialEq)]
struct Settings {
    mode: Authorization,
    super_users: BTreeSet<String>,
    allows_uncovered: bool,
}

impl Rules {
    /// The rules that `image` holds.
    pub fn of(image: &Image) -> Self {
        let table = Arc::new(Table::of(image.acls()));
        let (version, members) = (image.version(), Arc::new(Members::of(image.roles())));
        Rules { image_version: version, version, table, members, settings: Settings::of(image) }
    }

    /// Whether they are those of `image`.
    pub fn is_of(&self, image: &Image) -> bool {
        self.image_version == image.version()
    }

    /// The rules of a later image; their version is the same if nothing has changed for them.
    pub fn next(&self, image: &Image) -> Rules {
        let settings = Settings::of(image);
        let same_table = Arc::ptr_eq(&self.table.acls, image.acls());
        let same_roles = Arc::ptr_eq(&self.members.roles, image.roles());
        let same = same_table && same_roles && self.settings == settings;
        Rules {
            image_version: image.version(),
            version: if same { self.version } else { image.version() },
            table: match same_table {
                true => Arc::clone(&self.table),
                false => Arc::new(Table::of(image.acls())),
            },
            members: match same_roles {
                true => Arc::clone(&self.members),
                false => Arc::new(Members::of(image.roles())),
            },
            settings,
        }
    }

    /// Verdicts hold as long as this stays.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Whether anything is refused, or only reported.
    pub fn mode(&self) -> Authorization {
        self.settings.mode
    }

    /// All principals that somebody is: itself, its groups, and the roles of both.
    fn names<'a>(&'a self, who: Who<'a>) -> Vec<&'a str> {
        let mut names = vec![who.principal];
        names.extend(who.groups.iter().map(String::as_str));
        for at in 0..names.len() {
            let roles = self.members.by_member.get(names[at]);
            names.extend(roles.into_iter().flatten().map(String::as_str));
        }
        names
    }

    /// Whether `super.users` names the principal or one of its roles.
    pub fn is_superuser(&self, principal: &str) -> bool {
        let super_users = &self.settings.super_users;
        let mut roles = self.members.by_member.get(principal).into_iter().flatten();
        super_users.contains(principal) || roles.any(|role| super_users.contains(role))
    }

    /// Whether somebody may do this, and why.
    pub fn decide(&self, who: Who<'_>, op: Operation, resource: Resource<'_>) -> Decision<'_> {
        let uncovered = Decision::Uncovered(self.settings.allows_uncovered);
        let names = self.names(who);
        if names.iter().any(|&name| self.settings.super_users.contains(name)) {
            return Decision::SuperUser;
        }
        let (kind, name) = resource.pattern();
        let Some(patterns) = self.table.by_type.get(&kind) else { return uncovered };
        let host = who.host.to_canonical();
        let (mut covered, mut allowed) = (false, None);
        for rule in patterns.covering(name) {
            covered = true;
            if !rule.is_for(&names, host) {
                continue;
            }
            if rule.acl.permission != DENY {
                allowed = allowed.or(rule.grants(op).then_some(&rule.acl));
            } else if rule.names(op) {
                return Decision::Denied(&rule.acl);
            }
        }
        match allowed {
            Some(acl) => Decision::Allowed(acl),
            None if covered => Decision::NotAllowed,
            None => uncovered,
        }
    }

    /// Whether there may be a topic that somebody can do this with (KIP-679): a rule allows it for
    /// some names, and none denies it for all of them.
    pub fn allows_on_some_topic(&self, who: Who<'_>, op: Operation) -> bool {
        // No topic has this name: only what holds for every name decides.
        let unnamed = Resource::Topic("");
        if self.decide(who, op, unnamed).allows() {
            return true;
        }
        let Some(patterns) = self.table.by_type.get(&unnamed.pattern().0) else { return false };
        let (names, host) = (self.names(who), who.host.to_canonical());
        let mine = |rule: &&Rule| rule.is_for(&names, host) && rule.names(op);
        let denied = |name: &str, is_prefix: bool| {
            let covering = patterns.covering(name).filter(mine);
            // one name that is denied leaves the others that begin with it
            let wide = |rule: &Rule| {
                !is_prefix
                    || rule.acl.pattern_type == PREFIXED
                    || rule.acl.resource_name == EVERY_NAME
            };
            covering.filter(|rule| wide(rule)).any(|rule| rule.acl.permission == DENY)
        };
        let all = patterns.exact.values().chain(patterns.prefixed.values()).flatten();
        all.filter(mine)
            .filter(|rule| rule.acl.permission != DENY)
            .any(|rule| !denied(&rule.acl.resource_name, rule.acl.pattern_type == PREFIXED))
    }
}

impl Members {
    fn of(roles: &Arc<Roles>) -> Self {
        let mut by_member: HashMap<String, Vec<String>> = HashMap::new();
        for (name, members) in &**roles {
            for member in members {
                by_member.entry(member.clone()).or_default().push(role_principal(name));
            }
        }
        Members { roles: Arc::clone(roles), by_member }
    }
}

impl Table {
    fn of(acls: &Arc<BTreeSet<Acl>>) -> Self {
        let mut by_type: BTreeMap<i8, Patterns> = BTreeMap::new();
        for acl in &**acls {
            by_type.entry(acl.resource_type).or_default().add(acl);
        }
        Table { acls: Arc::clone(acls), by_type }
    }
}

impl Settings {
    fn of(image: &Image) -> Self {
        let config = image.here();
        Settings {
            mode: config.authorization,
            super_users: config.super_users.clone(),
            allows_uncovered: config.allow_everyone_if_no_acl_found,
        }
    }
}

impl Patterns {
    fn add(&mut self, acl: &Acl) {
        let host = match acl.host.as_str() {
            ANYWHERE => Some(Host::Any),
            // what is no address matches nobody
            text => text.parse().ok().map(|address: IpAddr| Host::One(address.to_canonical())),
        };
        let by_name = match acl.pattern_type {
            PREFIXED => {
                self.lengths.insert(acl.resource_name.len());
                &mut self.prefixed
            }
            _ => &mut self.exact,
        };
        by_name.entry(acl.resource_name.clone()).or_default().push(Rule { acl: acl.clone(), host });
    }

    /// The rules whose pattern holds for `name`.
    fn covering<'a, 'n>(&'a self, name: &'n str) -> impl Iterator<Item = &'a Rule> + use<'a, 'n> {
        let every = (name != EVERY_NAME).then(|| self.exact.get(EVERY_NAME)).flatten();
        let prefixes = self.lengths.iter().filter_map(|&length| name.get(..length));
        let prefixed = prefixes.filter_map(|prefix| self.prefixed.get(prefix));
        self.exact.get(name).into_iter().chain(every).chain(prefixed).flatten()
    }
}

impl Rule {
    fn is_for(&self, names: &[&str], host: IpAddr) -> bool {
        let from = match self.host {
            Some(Host::Any) => true,
            Some(Host::One(address)) => address == host,
            None => false,
        };
        let principal = self.acl.principal.as_str();
        from && (principal == EVERYBODY || names.contains(&principal))
    }

    /// Whether the rule is about the operation itself.
    fn names(&self, op: Operation) -> bool {
        self.acl.operation == EVERY_OPERATION || self.acl.operation == op as i8
    }

    /// Whether who is allowed the rule's operation is allowed `op` with it.
    fn grants(&self, op: Operation) -> bool {
        use Operation::*;
        let implied: &[Operation] = match op {
            Describe => &[Read, Write, Delete, Alter],
            DescribeConfigs => &[AlterConfigs],
            _ => &[],
        };
        self.names(op) || implied.iter().any(|&more| self.acl.operation == more as i8)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ALLOW: i8 = 3;
    const LITERAL: i8 = 3;
    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    /// A rule for topics as `+User:ann from host may 3 on name*`.
    fn rule(permission: i8, principal: &str, host: &str, operation: i8, name: &str) -> Acl {
        let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
        Acl {
            resource_type: 2,
            resource_name: prefix.unwrap_or(name).to_owned(),
            pattern_type: if prefix.is_some() { PREFIXED } else { LITERAL },
            principal: principal.to_owned(),
            host: host.to_owned(),
            operation,
            permission,
        }
    }

    fn rules(acls: &[Acl], super_users: &[&str], allows_uncovered: bool) -> Rules {
        let settings = Settings {
            mode: Authorization::On,
            super_users: super_users.iter().map(|&name| name.to_owned()).collect(),
            allows_uncovered,
        };
        let table = Arc::new(Table::of(&Arc::new(acls.iter().cloned().collect())));
        let members = Arc::new(Members::of(&Arc::default()));
        Rules { image_version: 0, version: 1, table, members, settings }
    }

    fn allows(rules: &Rules, principal: &str, op: Operation, topic: &str) -> bool {
        rules.decide(Who::new(principal, HERE), op, Resource::Topic(topic)).allows()
    }

    #[test]
    fn a_denial_wins_and_a_super_user_heeds_none() {
        let acls = [
            rule(ALLOW, "User:*", "*", 3, "logs-*"),
            rule(DENY, "User:ann", "*", EVERY_OPERATION, "*"),
        ];
        let rules = rules(&acls, &["User:root"], false);
        assert!(allows(&rules, "User:bob", Operation::Read, "logs-1"));
        assert!(!allows(&rules, "User:bob", Operation::Read, "log"));
        assert!(!allows(&rules, "User:bob", Operation::Write, "logs-1"));
        assert!(!allows(&rules, "User:ann", Operation::Read, "logs-1"));
        assert!(allows(&rules, "User:root", Operation::Delete, "anything"));
        assert!(!allows(&rules, "user:root", Operation::Delete, "anything"), "case counts");
    }

    #[test]
    fn roles_count_for_their_members() {
        let acls = [
            rule(ALLOW, "RedpandaRole:readers", "*", 3, "*"),
            rule(DENY, "RedpandaRole:trainees", "*", 3, "secret"),
            rule(ALLOW, "Group:sales", "*", 3, "secret"),
        ];
        let roles: Roles = [
            ("readers", vec!["User:ann", "Group:sales"]),
            ("trainees", vec!["User:ann"]),
            ("idle", vec![]),
        ]
        .into_iter()
        .map(|(name, who)| (name.to_owned(), who.into_iter().map(str::to_owned).collect()))
        .collect();
        let members = Arc::new(Members::of(&Arc::new(roles)));
        let rules = Rules { members, ..rules(&acls, &["RedpandaRole:none"], false) };
        let sales = ["Group:sales".to_owned()];
        for (principal, groups, topic, expected) in [
            ("User:ann", &[][..], "a", true),
            ("User:ann", &[], "secret", false),
            ("User:bob", &[], "a", false),
            ("User:bob", &sales, "a", true),
            ("User:bob", &sales, "secret", true),
            ("User:ann", &sales, "secret", false),
        ] {
            let who = Who { principal, groups, host: HERE };
            let decision = rules.decide(who, Operation::Read, Resource::Topic(topic));
            assert_eq!(decision.allows(), expected, "{who:?} {topic}");
        }
    }

    #[test]
    fn one_rule_for_somebody_ends_everybody_s_right() {
        let acls = [rule(ALLOW, "User:ann", "*", 3, "a")];
        let rules = rules(&acls, &[], true);
        assert!(!allows(&rules, "User:bob", Operation::Read, "a"));
        assert!(allows(&rules, "User:bob", Operation::Read, "b"));
    }

    #[test]
    fn rights_that_come_with_others() {
        for (granted, op, expected) in [
            (4, Operation::Describe, true),
            (11, Operation::DescribeConfigs, true),
            (3, Operation::DescribeConfigs, false),
            (8, Operation::Read, false),
        ] {
            let allowed = rules(&[rule(ALLOW, "User:ann", "*", granted, "a")], &[], false);
            assert_eq!(allows(&allowed, "User:ann", op, "a"), expected, "{granted} {op:?}");
            // to deny one thing denies nothing else
            let denied = rules(
                &[
                    rule(DENY, "User:ann", "*", granted, "a"),
                    rule(ALLOW, "User:ann", "*", EVERY_OPERATION, "a"),
                ],
                &[],
                false,
            );
            assert!(allows(&denied, "User:ann", op, "a"), "{granted} {op:?}");
        }
    }

    #[test]
    fn a_host_is_an_address_however_it_is_written() {
        for (host, from, expected) in [
            ("::1", "0:0:0:0:0:0:0:1", true),
            ("10.0.0.1", "::ffff:10.0.0.1", true),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
            ("10.0.0.0/8", "10.0.0.1", false),
            ("*", "10.0.0.1", true),
        ] {
            let rules = rules(&[rule(ALLOW, "User:ann", host, 3, "a")], &[], false);
            let from = from.parse().expect("an address");
            let ann = Who::new("User:ann", from);
            let decision = rules.decide(ann, Operation::Read, Resource::Topic("a"));
            assert_eq!(decision.allows(), expected, "{host} {from}");
        }
    }

    #[test]
    fn some_topic_may_be_left() {
        let may = |acls: &[Acl], uncovered| {
            let ann = Who::new("User:ann", HERE);
            rules(acls, &[], uncovered).allows_on_some_topic(ann, Operation::Write)
        };
        let (allow, deny) = (
            |name: &str| rule(ALLOW, "User:ann", "*", 4, name),
            |name: &str| rule(DENY, "User:ann", "*", 4, name),
        );
        assert!(!may(&[], false));
        assert!(may(&[], true));
        assert!(may(&[allow("a")], false));
        assert!(!may(&[allow("a"), deny("a")], false));
        assert!(!may(&[allow("a"), deny("*")], false));
        assert!(may(&[allow("ab*"), deny("ab")], false), "one name less");
        assert!(!may(&[allow("ab*"), deny("a*")], false));
        assert!(may(&[allow("a*"), deny("ab*")], false));
        assert!(!may(&[rule(ALLOW, "User:bob", "*", 4, "a")], false));
    }

    /// What the order of decisions says, word by word, over all rules.
    fn plainly(acls: &[Acl], principal: &str, op: Operation, topic: &str, uncovered: bool) -> bool {
        let covering: Vec<&Acl> = acls
            .iter()
            .filter(|acl| match acl.pattern_type {
                PREFIXED => topic.starts_with(&acl.resource_name),
                _ => acl.resource_name == topic || acl.resource_name == "*",
            })
            .collect();
        let mine = |acl: &&&Acl| acl.principal == "User:*" || acl.principal == principal;
        let about = |acl: &Acl, ops: &[i8]| ops.contains(&acl.operation);
        let exact = [EVERY_OPERATION, op as i8];
        let wide: Vec<i8> = match op {
            Operation::Describe => vec![EVERY_OPERATION, 8, 3, 4, 6, 7],
            _ => exact.to_vec(),
        };
        if covering.iter().filter(mine).any(|acl| acl.permission == DENY && about(acl, &exact)) {
            return false;
        }
        if covering.iter().filter(mine).any(|acl| acl.permission == ALLOW && about(acl, &wide)) {
            return true;
        }
        covering.is_empty() && uncovered
    }

    proptest! {
        #[test]
        fn the_index_decides_as_the_list_does(
            drawn in prop::collection::vec(
                (2_i8..4, "User:[ab*]", prop::sample::select(vec![2_i8, 3, 4, 8]), "[ab]{0,3}[*]?"),
                0..8,
            ),
            uncovered: bool,
        ) {
            let acls: Vec<Acl> = drawn
                .iter()
                .filter(|(.., name)| !name.is_empty())
                .map(|(permission, who, op, name)| rule(*permission, who, "*", *op, name))
                .collect();
            let rules = rules(&acls, &[], uncovered);
            for topic in ["a", "ab", "abb", "b", "ba", "c"] {
                for op in [Operation::Read, Operation::Write, Operation::Describe] {
                    let expected = plainly(&acls, "User:a", op, topic, uncovered);
                    let decided = allows(&rules, "User:a", op, topic);
                    prop_assert_eq!(decided, expected, "{} {:?}", topic, op);
                }
            }
        }
    }
}
