//! ACL evaluation, indexed by resource type and name.
//!
//! As in Apache Kafka, superusers are always allowed, and a deny ACL overrides any allow ACL. If no
//! ACL matches the resource, `allow.everyone.if.no.acl.found` decides.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use headrace_cluster::controller::access::{role_principal, Acl, Network, Roles, CIDR_HOSTS_LEVEL};
use headrace_cluster::controller::properties::Authorization;
use headrace_cluster::image::Image;

use crate::resource::{Operation, Resource};

/// Kafka's codes and wildcards in [`Acl`] fields.
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALL_OPERATIONS: i8 = 2;
const WILDCARD_NAME: &str = "*";
const WILDCARD_PRINCIPAL: &str = "User:*";
const WILDCARD_HOST: &str = "*";

/// An authorization result and its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    SuperUser,
    Denied(&'a Acl),
    /// This ACL allows the operation, and no ACL denies it.
    Allowed(&'a Acl),
    /// No ACL matches the resource. Holds the value of `allow.everyone.if.no.acl.found`.
    NoAclFound(bool),
    /// ACLs match the resource, but none allows the operation.
    NotAllowed,
}

impl Decision<'_> {
    #[inline]
    pub fn allows(self) -> bool {
        matches!(self, Decision::SuperUser | Decision::Allowed(_) | Decision::NoAclFound(true))
    }
}

/// The identity being authorized.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    /// For example `User:ann`.
    pub principal: &'a str,
    /// Group principals from an OAuth token, for example `Group:sales`.
    pub groups: &'a [String],
    pub host: IpAddr,
}

impl<'a> Requester<'a> {
    /// Creates a requester without groups.
    pub fn new(principal: &'a str, host: IpAddr) -> Self {
        Requester { principal, groups: &[], host }
    }
}

/// An ACL with its host pre-parsed.
struct ParsedAcl {
    acl: Acl,
    host: Option<Host>,
}

enum Host {
    Any,
    Address(IpAddr),
    Network(Network),
}

/// The ACLs for one resource type.
#[derive(Default)]
struct Patterns {
    exact: HashMap<String, Vec<ParsedAcl>>,
    prefixed: HashMap<String, Vec<ParsedAcl>>,
    prefix_lengths: BTreeSet<usize>,
}

/// A snapshot of the cluster's ACLs, roles and authorization settings.
pub struct Authorizer {
    image_version: u64,
    /// The image version of the last relevant change. Unlike with a counter, threads that rebuild
    /// concurrently never assign the same version to different ACLs.
    version: u64,
    table: Arc<AclIndex>,
    members: Arc<RoleIndex>,
    settings: Settings,
}

/// Maps each member to its role principals.
struct RoleIndex {
    roles: Arc<Roles>,
    by_member: HashMap<String, Vec<String>>,
}

struct AclIndex {
    acls: Arc<BTreeSet<Acl>>,
    /// Whether CIDR blocks match. All nodes start to enforce them at the same feature level.
    cidr_hosts: bool,
    by_type: BTreeMap<i8, Patterns>,
}

#[derive(PartialEq)]
struct Settings {
    mode: Authorization,
    super_users: BTreeSet<String>,
    allow_if_no_acl: bool,
}

impl Authorizer {
    pub fn from_image(image: &Image) -> Self {
        let table = Arc::new(AclIndex::from_image(image));
        let (version, members) = (image.version(), Arc::new(RoleIndex::new(image.roles())));
        Authorizer {
            image_version: version,
            version,
            table,
            members,
            settings: Settings::from_image(image),
        }
    }

    /// Returns whether this snapshot was built from `image`.
    pub fn is_current(&self, image: &Image) -> bool {
        self.image_version == image.version()
    }

    /// Returns the snapshot for a newer image, keeping the version if nothing relevant changed.
    pub fn updated(&self, image: &Image) -> Authorizer {
        let settings = Settings::from_image(image);
        let same_table = Arc::ptr_eq(&self.table.acls, image.acls())
            && self.table.cidr_hosts == has_cidr_hosts(image);
        let same_roles = Arc::ptr_eq(&self.members.roles, image.roles());
        let same = same_table && same_roles && self.settings == settings;
        Authorizer {
            image_version: image.version(),
            version: if same { self.version } else { image.version() },
            table: match same_table {
                true => Arc::clone(&self.table),
                false => Arc::new(AclIndex::from_image(image)),
            },
            members: match same_roles {
                true => Arc::clone(&self.members),
                false => Arc::new(RoleIndex::new(image.roles())),
            },
            settings,
        }
    }

    /// Cached decisions stay valid until this version changes.
    #[inline]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns whether denials are enforced or only reported.
    #[inline]
    pub fn mode(&self) -> Authorization {
        self.settings.mode
    }

    /// Returns the requester's principal, its groups, and the roles of both.
    fn principals<'a>(&'a self, requester: Requester<'a>) -> Vec<&'a str> {
        let mut principals = vec![requester.principal];
        principals.extend(requester.groups.iter().map(String::as_str));
        for index in 0..principals.len() {
            let roles = self.members.by_member.get(principals[index]);
            principals.extend(roles.into_iter().flatten().map(String::as_str));
        }
        principals
    }

    /// Returns whether `super.users` names the principal or one of its roles.
    pub fn is_superuser(&self, principal: &str) -> bool {
        let super_users = &self.settings.super_users;
        let mut roles = self.members.by_member.get(principal).into_iter().flatten();
        super_users.contains(principal) || roles.any(|role| super_users.contains(role))
    }

    /// Authorizes an operation on a resource.
    pub fn decide(
        &self,
        requester: Requester<'_>,
        op: Operation,
        resource: Resource<'_>,
    ) -> Decision<'_> {
        let if_no_acl = Decision::NoAclFound(self.settings.allow_if_no_acl);
        let principals = self.principals(requester);
        if principals.iter().any(|&name| self.settings.super_users.contains(name)) {
            return Decision::SuperUser;
        }
        let (kind, name) = resource.pattern();
        let Some(patterns) = self.table.by_type.get(&kind) else { return if_no_acl };
        let host = requester.host.to_canonical();
        let (mut covered, mut allowed) = (false, None);
        for entry in patterns.matching(name) {
            covered = true;
            if !entry.applies_to(&principals, host) {
                continue;
            }
            if entry.acl.permission != DENY {
                allowed = allowed.or(entry.grants(op).then_some(&entry.acl));
            } else if entry.matches_operation(op) {
                return Decision::Denied(&entry.acl);
            }
        }
        match allowed {
            Some(acl) => Decision::Allowed(acl),
            None if covered => Decision::NotAllowed,
            None => if_no_acl,
        }
    }

    /// Returns whether the operation is allowed on at least one possible topic (KIP-679): an ACL
    /// allows it for a set of names, and no ACL denies that entire set.
    pub fn allows_on_any_topic(&self, requester: Requester<'_>, op: Operation) -> bool {
        // No topic has an empty name, so only wildcard ACLs match.
        let unnamed = Resource::Topic("");
        if self.decide(requester, op, unnamed).allows() {
            return true;
        }
        let Some(patterns) = self.table.by_type.get(&unnamed.pattern().0) else { return false };
        let (principals, host) = (self.principals(requester), requester.host.to_canonical());
        let applies =
            |entry: &&ParsedAcl| entry.applies_to(&principals, host) && entry.matches_operation(op);
        let denied = |name: &str, is_prefix: bool| {
            let matching = patterns.matching(name).filter(applies);
            // Denying one literal name does not deny the other names with that prefix.
            let covers_pattern = |entry: &ParsedAcl| {
                !is_prefix
                    || entry.acl.pattern_type == PREFIXED
                    || entry.acl.resource_name == WILDCARD_NAME
            };
            matching.filter(|entry| covers_pattern(entry)).any(|entry| entry.acl.permission == DENY)
        };
        let entries = patterns.exact.values().chain(patterns.prefixed.values()).flatten();
        entries
            .filter(applies)
            .filter(|entry| entry.acl.permission != DENY)
            .any(|entry| !denied(&entry.acl.resource_name, entry.acl.pattern_type == PREFIXED))
    }
}

impl RoleIndex {
    fn new(roles: &Arc<Roles>) -> Self {
        let mut by_member: HashMap<String, Vec<String>> = HashMap::new();
        for (name, members) in &**roles {
            for member in members {
                by_member.entry(member.clone()).or_default().push(role_principal(name));
            }
        }
        RoleIndex { roles: Arc::clone(roles), by_member }
    }
}

fn has_cidr_hosts(image: &Image) -> bool {
    image.feature_level() >= CIDR_HOSTS_LEVEL
}

impl AclIndex {
    fn from_image(image: &Image) -> Self {
        AclIndex::new(image.acls(), has_cidr_hosts(image))
    }

    fn new(acls: &Arc<BTreeSet<Acl>>, cidr_hosts: bool) -> Self {
        let mut by_type: BTreeMap<i8, Patterns> = BTreeMap::new();
        for acl in &**acls {
            by_type.entry(acl.resource_type).or_default().add(acl, cidr_hosts);
        }
        AclIndex { acls: Arc::clone(acls), cidr_hosts, by_type }
    }
}

impl Settings {
    fn from_image(image: &Image) -> Self {
        let config = image.local_config();
        Settings {
            mode: config.authorization,
            super_users: config.super_users.clone(),
            allow_if_no_acl: config.allow_everyone_if_no_acl_found,
        }
    }
}

impl Patterns {
    fn add(&mut self, acl: &Acl, cidr_hosts: bool) {
        let host = match acl.host.as_str() {
            WILDCARD_HOST => Some(Host::Any),
            text if cidr_hosts && text.contains('/') => Network::parse(text).map(Host::Network),
            // A host that is not an IP address never matches.
            text => text.parse().ok().map(|address: IpAddr| Host::Address(address.to_canonical())),
        };
        let by_name = match acl.pattern_type {
            PREFIXED => {
                self.prefix_lengths.insert(acl.resource_name.len());
                &mut self.prefixed
            }
            _ => &mut self.exact,
        };
        by_name
            .entry(acl.resource_name.clone())
            .or_default()
            .push(ParsedAcl { acl: acl.clone(), host });
    }

    /// Returns the ACLs whose pattern matches `name`.
    fn matching<'a, 'n>(
        &'a self,
        name: &'n str,
    ) -> impl Iterator<Item = &'a ParsedAcl> + use<'a, 'n> {
        let wildcard = (name != WILDCARD_NAME).then(|| self.exact.get(WILDCARD_NAME)).flatten();
        let prefixes = self.prefix_lengths.iter().filter_map(|&length| name.get(..length));
        let prefixed = prefixes.filter_map(|prefix| self.prefixed.get(prefix));
        self.exact.get(name).into_iter().chain(wildcard).chain(prefixed).flatten()
    }
}

impl ParsedAcl {
    fn applies_to(&self, principals: &[&str], host: IpAddr) -> bool {
        let host_matches = match self.host {
            Some(Host::Any) => true,
            Some(Host::Address(address)) => address == host,
            Some(Host::Network(network)) => network.contains(host),
            None => false,
        };
        let principal = self.acl.principal.as_str();
        host_matches && (principal == WILDCARD_PRINCIPAL || principals.contains(&principal))
    }

    /// Returns whether the ACL covers the operation directly, ignoring implied operations.
    fn matches_operation(&self, op: Operation) -> bool {
        self.acl.operation == ALL_OPERATIONS || self.acl.operation == op as i8
    }

    /// Returns whether allowing this ACL's operation allows `op`, directly or by implication.
    fn grants(&self, op: Operation) -> bool {
        use Operation::*;
        let implied: &[Operation] = match op {
            Describe => &[Read, Write, Delete, Alter],
            DescribeConfigs => &[AlterConfigs],
            _ => &[],
        };
        self.matches_operation(op)
            || implied.iter().any(|&implying| self.acl.operation == implying as i8)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ALLOW: i8 = 3;
    const LITERAL: i8 = 3;
    const LOCALHOST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    /// Builds a topic ACL. A trailing `*` in `name` makes it a prefixed ACL.
    fn topic_acl(permission: i8, principal: &str, host: &str, operation: i8, name: &str) -> Acl {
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

    fn authorizer(acls: &[Acl], super_users: &[&str], allow_if_no_acl: bool) -> Authorizer {
        let settings = Settings {
            mode: Authorization::On,
            super_users: super_users.iter().map(|&name| name.to_owned()).collect(),
            allow_if_no_acl,
        };
        let table = Arc::new(AclIndex::new(&Arc::new(acls.iter().cloned().collect()), true));
        let members = Arc::new(RoleIndex::new(&Arc::default()));
        Authorizer { image_version: 0, version: 1, table, members, settings }
    }

    fn allows(authorizer: &Authorizer, principal: &str, op: Operation, topic: &str) -> bool {
        authorizer.decide(Requester::new(principal, LOCALHOST), op, Resource::Topic(topic)).allows()
    }

    #[test]
    fn deny_overrides_allow_except_for_superusers() {
        let acls = [
            topic_acl(ALLOW, "User:*", "*", 3, "logs-*"),
            topic_acl(DENY, "User:ann", "*", ALL_OPERATIONS, "*"),
        ];
        let authorizer = authorizer(&acls, &["User:root"], false);
        assert!(allows(&authorizer, "User:bob", Operation::Read, "logs-1"));
        assert!(!allows(&authorizer, "User:bob", Operation::Read, "log"));
        assert!(!allows(&authorizer, "User:bob", Operation::Write, "logs-1"));
        assert!(!allows(&authorizer, "User:ann", Operation::Read, "logs-1"));
        assert!(allows(&authorizer, "User:root", Operation::Delete, "anything"));
        assert!(
            !allows(&authorizer, "user:root", Operation::Delete, "anything"),
            "principals are case-sensitive"
        );
    }

    #[test]
    fn role_acls_apply_to_members() {
        let acls = [
            topic_acl(ALLOW, "RedpandaRole:readers", "*", 3, "*"),
            topic_acl(DENY, "RedpandaRole:trainees", "*", 3, "secret"),
            topic_acl(ALLOW, "Group:sales", "*", 3, "secret"),
        ];
        let roles: Roles = [
            ("readers", vec!["User:ann", "Group:sales"]),
            ("trainees", vec!["User:ann"]),
            ("idle", vec![]),
        ]
        .into_iter()
        .map(|(name, principals)| {
            (name.to_owned(), principals.into_iter().map(str::to_owned).collect())
        })
        .collect();
        let members = Arc::new(RoleIndex::new(&Arc::new(roles)));
        let authorizer = Authorizer { members, ..authorizer(&acls, &["RedpandaRole:none"], false) };
        let sales = ["Group:sales".to_owned()];
        for (principal, groups, topic, expected) in [
            ("User:ann", &[][..], "a", true),
            ("User:ann", &[], "secret", false),
            ("User:bob", &[], "a", false),
            ("User:bob", &sales, "a", true),
            ("User:bob", &sales, "secret", true),
            ("User:ann", &sales, "secret", false),
        ] {
            let requester = Requester { principal, groups, host: LOCALHOST };
            let decision = authorizer.decide(requester, Operation::Read, Resource::Topic(topic));
            assert_eq!(decision.allows(), expected, "{requester:?} {topic}");
        }
    }

    #[test]
    fn any_acl_on_resource_disables_allow_everyone() {
        let acls = [topic_acl(ALLOW, "User:ann", "*", 3, "a")];
        let authorizer = authorizer(&acls, &[], true);
        assert!(!allows(&authorizer, "User:bob", Operation::Read, "a"));
        assert!(allows(&authorizer, "User:bob", Operation::Read, "b"));
    }

    #[test]
    fn only_allow_acls_imply_other_operations() {
        for (granted, op, expected) in [
            (4, Operation::Describe, true),
            (11, Operation::DescribeConfigs, true),
            (3, Operation::DescribeConfigs, false),
            (8, Operation::Read, false),
        ] {
            let allowed =
                authorizer(&[topic_acl(ALLOW, "User:ann", "*", granted, "a")], &[], false);
            assert_eq!(allows(&allowed, "User:ann", op, "a"), expected, "{granted} {op:?}");
            // A denial does not extend to implied operations.
            let denied = authorizer(
                &[
                    topic_acl(DENY, "User:ann", "*", granted, "a"),
                    topic_acl(ALLOW, "User:ann", "*", ALL_OPERATIONS, "a"),
                ],
                &[],
                false,
            );
            assert!(allows(&denied, "User:ann", op, "a"), "{granted} {op:?}");
        }
    }

    #[test]
    fn hosts_are_compared_as_canonical_addresses() {
        for (host, from, expected) in [
            ("::1", "0:0:0:0:0:0:0:1", true),
            ("10.0.0.1", "::ffff:10.0.0.1", true),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
            ("10.0.0.0/8", "10.255.255.255", true),
            ("10.0.0.0/8", "11.0.0.0", false),
            ("10.0.0.9/31", "::ffff:10.0.0.8", true),
            ("10.0.0.9/32", "10.0.0.8", false),
            ("0.0.0.0/0", "192.0.2.1", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "10.0.0.1", false),
            ("2001:db8::/33", "2001:db8:7fff::1", true),
            ("2001:db8::/33", "2001:db8:8000::", false),
            ("10.0.0.0/33", "10.0.0.0", false),
            ("*", "10.0.0.1", true),
        ] {
            let authorizer = authorizer(&[topic_acl(ALLOW, "User:ann", host, 3, "a")], &[], false);
            let from = from.parse().expect("an address");
            let ann = Requester::new("User:ann", from);
            let decision = authorizer.decide(ann, Operation::Read, Resource::Topic("a"));
            assert_eq!(decision.allows(), expected, "{host} {from}");
        }
    }

    #[test]
    fn stored_cidr_blocks_do_not_match_before_their_feature_level() {
        let acls = [topic_acl(ALLOW, "User:ann", "127.0.0.0/8", 3, "a")];
        let upgraded = authorizer(&acls, &[], false);
        assert!(allows(&upgraded, "User:ann", Operation::Read, "a"));
        let table = Arc::new(AclIndex::new(&upgraded.table.acls, false));
        assert!(!allows(&Authorizer { table, ..upgraded }, "User:ann", Operation::Read, "a"));
    }

    #[test]
    fn any_topic_check_accounts_for_deny_acls() {
        let is_allowed = |acls: &[Acl], if_no_acl| {
            let ann = Requester::new("User:ann", LOCALHOST);
            authorizer(acls, &[], if_no_acl).allows_on_any_topic(ann, Operation::Write)
        };
        let (allow, deny) = (
            |name: &str| topic_acl(ALLOW, "User:ann", "*", 4, name),
            |name: &str| topic_acl(DENY, "User:ann", "*", 4, name),
        );
        assert!(!is_allowed(&[], false));
        assert!(is_allowed(&[], true));
        assert!(is_allowed(&[allow("a")], false));
        assert!(!is_allowed(&[allow("a"), deny("a")], false));
        assert!(!is_allowed(&[allow("a"), deny("*")], false));
        assert!(is_allowed(&[allow("ab*"), deny("ab")], false), "only one name is denied");
        assert!(!is_allowed(&[allow("ab*"), deny("a*")], false));
        assert!(is_allowed(&[allow("a*"), deny("ab*")], false));
        assert!(!is_allowed(&[topic_acl(ALLOW, "User:bob", "*", 4, "a")], false));
    }

    /// A reference implementation that scans all ACLs.
    fn reference_decision(
        acls: &[Acl],
        principal: &str,
        op: Operation,
        topic: &str,
        if_no_acl: bool,
    ) -> bool {
        let matching: Vec<&Acl> = acls
            .iter()
            .filter(|acl| match acl.pattern_type {
                PREFIXED => topic.starts_with(&acl.resource_name),
                _ => acl.resource_name == topic || acl.resource_name == "*",
            })
            .collect();
        let applies = |acl: &&&Acl| acl.principal == "User:*" || acl.principal == principal;
        let has_operation = |acl: &Acl, ops: &[i8]| ops.contains(&acl.operation);
        let exact = [ALL_OPERATIONS, op as i8];
        let implying: Vec<i8> = match op {
            Operation::Describe => vec![ALL_OPERATIONS, 8, 3, 4, 6, 7],
            _ => exact.to_vec(),
        };
        if matching
            .iter()
            .filter(applies)
            .any(|acl| acl.permission == DENY && has_operation(acl, &exact))
        {
            return false;
        }
        if matching
            .iter()
            .filter(applies)
            .any(|acl| acl.permission == ALLOW && has_operation(acl, &implying))
        {
            return true;
        }
        matching.is_empty() && if_no_acl
    }

    proptest! {
        #[test]
        fn index_agrees_with_linear_scan(
            drawn in prop::collection::vec(
                (2_i8..4, "User:[ab*]", prop::sample::select(vec![2_i8, 3, 4, 8]), "[ab]{0,3}[*]?"),
                0..8,
            ),
            uncovered: bool,
        ) {
            let acls: Vec<Acl> = drawn
                .iter()
                .filter(|(.., name)| !name.is_empty())
                .map(|(permission, who, op, name)| topic_acl(*permission, who, "*", *op, name))
                .collect();
            let authorizer = authorizer(&acls, &[], uncovered);
            for topic in ["a", "ab", "abb", "b", "ba", "c"] {
                for op in [Operation::Read, Operation::Write, Operation::Describe] {
                    let expected = reference_decision(&acls, "User:a", op, topic, uncovered);
                    let decided = allows(&authorizer, "User:a", op, topic);
                    prop_assert_eq!(decided, expected, "{} {:?}", topic, op);
                }
            }
        }
    }
}
