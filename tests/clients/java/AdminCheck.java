import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.ElectionType;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicCollection;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionReplica;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Calls every method of Kafka's Admin client. Usage: BOOTSTRAP PREFIX, for a three-broker cluster and
 * an unused name prefix. Prints one line per call: its label, a tab, and "ok" or the exception name.
 * Also prints a line for each method that was never called.
 */
@SuppressWarnings("removal")
public class AdminCheck {
    interface Call {
        Object call() throws Exception;
    }

    static final Set<String> called = new TreeSet<>();

    /** Wraps an Admin to record which methods are called. */
    static Admin recording(Admin admin) {
        return (Admin) Proxy.newProxyInstance(
                AdminCheck.class.getClassLoader(), new Class<?>[] {Admin.class}, (proxy, method, args) -> {
                    called.add(method.getName());
                    try {
                        return method.invoke(admin, args);
                    } catch (InvocationTargetException error) {
                        throw error.getCause();
                    }
                });
    }

    static void show(String name, Call call) {
        String outcome = "ok";
        try {
            Object result = call.call();
            if (result instanceof KafkaFuture<?> future) {
                future.get(40, TimeUnit.SECONDS);
            }
        } catch (ExecutionException error) {
            outcome = error.getCause().getClass().getSimpleName();
        } catch (Exception error) {
            outcome = error.getClass().getSimpleName();
        }
        System.out.println(name + "\t" + outcome);
    }

    static Map<ConfigResource, Collection<AlterConfigOp>> change(
            ConfigResource.Type type, String name, String key, String value) {
        var kind = value == null ? AlterConfigOp.OpType.DELETE : AlterConfigOp.OpType.SET;
        return Map.of(
                new ConfigResource(type, name),
                List.of(new AlterConfigOp(new ConfigEntry(key, value), kind)));
    }

    public static void main(String[] args) throws Exception {
        var conf = new Properties();
        conf.put("bootstrap.servers", args[0]);
        conf.put("default.api.timeout.ms", "30000");
        conf.put("enable.metrics.push", "true");
        try (Admin admin = recording(Admin.create(conf))) {
            run(admin, conf, args[1]);
        }
        for (Method method : Admin.class.getMethods()) {
            if (!Modifier.isStatic(method.getModifiers()) && called.add(method.getName())) {
                System.out.println(method.getName() + "\tnever called");
            }
        }
    }

    static void run(Admin a, Properties conf, String p) throws Exception {
        String t = p + "-topic", none = p + "-none", g = p + "-group", id = p + "-txn";
        var t0 = new TopicPartition(t, 0);
        var none0 = new TopicPartition(none, 0);
        List<Integer> nodes = a.describeCluster().nodes().get().stream().map(Node::id).sorted().toList();
        int node = nodes.get(0);
        String self = String.valueOf(node);
        var newTopic = new NewTopic(t, Map.of(0, nodes, 1, nodes));
        var topic = ConfigResource.Type.TOPIC;
        var broker = ConfigResource.Type.BROKER;

        show("createTopics", () -> a.createTopics(List.of(newTopic)).all());
        show("createTopics again", () -> a.createTopics(List.of(newTopic)).all());
        show("createTopics dry", () -> a.createTopics(
                List.of(new NewTopic(none, 2, (short) 1)), new CreateTopicsOptions().validateOnly(true)).all());
        show("createTopics too many replicas",
                () -> a.createTopics(List.of(new NewTopic(none, 1, (short) 99))).all());
        Uuid uuid = a.describeTopics(List.of(t)).allTopicNames().get().get(t).topicId();
        var producerConfig = new Properties();
        producerConfig.putAll(conf);
        producerConfig.put("transactional.id", id);
        long producerId;
        try (var producer = new KafkaProducer<>(producerConfig, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(t, 0, "k", "v")).get();
            producer.sendOffsetsToTransaction(
                    Map.of(t0, new OffsetAndMetadata(0)),
                    new ConsumerGroupMetadata(g));
            show("describeProducers", () -> a.describeProducers(List.of(t0)).all());
            show("describeProducers of a follower", () -> a.describeProducers(
                    List.of(t0), new DescribeProducersOptions().brokerId(nodes.get(1))).all());
            producerId = a.describeProducers(List.of(t0)).partitionResult(t0).get()
                    .activeProducers().get(0).producerId();
            show("describeTransactions", () -> a.describeTransactions(List.of(id)).all());
            producer.commitTransaction();
        }
        show("describeProducers unknown", () -> a.describeProducers(
                List.of(none0), new DescribeProducersOptions().timeoutMs(1000)).all());
        show("describeTransactions unknown", () -> a.describeTransactions(List.of(none)).all());
        show("listTransactions", () -> a.listTransactions().all());
        show("fenceProducers", () -> a.fenceProducers(List.of(id)).all());
        show("forceTerminateTransaction", () -> a.forceTerminateTransaction(id).result());
        show("abortTransaction, of an old epoch",
                () -> a.abortTransaction(new AbortTransactionSpec(t0, producerId, (short) 0, 0)).all());
        show("abortTransaction of a stranger",
                () -> a.abortTransaction(new AbortTransactionSpec(t0, 1L << 40, (short) 0, 0)).all());
        show("listTopics", () -> a.listTopics().names());
        show("describeTopics", () -> a.describeTopics(List.of(t)).allTopicNames());
        show("describeTopics by id",
                () -> a.describeTopics(TopicCollection.ofTopicIds(List.of(uuid))).allTopicIds());
        show("describeTopics unknown", () -> a.describeTopics(List.of(none)).allTopicNames());
        show("describeTopics unknown id", () -> a.describeTopics(
                TopicCollection.ofTopicIds(List.of(Uuid.randomUuid()))).allTopicIds());
        show("describeCluster", () -> a.describeCluster().clusterId());
        show("createPartitions", () -> a.createPartitions(Map.of(t, NewPartitions.increaseTo(3))).all());
        show("createPartitions fewer", () -> a.createPartitions(Map.of(t, NewPartitions.increaseTo(1))).all());
        show("createPartitions unknown", () -> a.createPartitions(Map.of(none, NewPartitions.increaseTo(1))).all());
        show("deleteRecords", () -> a.deleteRecords(Map.of(t0, RecordsToDelete.beforeOffset(1))).all());
        show("deleteRecords beyond", () -> a.deleteRecords(Map.of(t0, RecordsToDelete.beforeOffset(99))).all());
        show("listOffsets", () -> a.listOffsets(Map.of(t0, OffsetSpec.latest())).all());
        show("listOffsets largest time", () -> a.listOffsets(Map.of(t0, OffsetSpec.maxTimestamp())).all());
        show("listOffsets tiered", () -> a.listOffsets(Map.of(t0, OffsetSpec.latestTiered())).all());
        show("listOffsets unknown", () -> a.listOffsets(
                Map.of(none0, OffsetSpec.latest()), new ListOffsetsOptions().timeoutMs(3000)).all());

        for (var type : List.of(topic, broker)) {
            String name = type == topic ? t : self;
            show("describeConfigs " + type,
                    () -> a.describeConfigs(List.of(new ConfigResource(type, name))).all());
        }
        show("describeConfigs unknown", () -> a.describeConfigs(List.of(new ConfigResource(topic, none))).all());
        show("alter a topic", () -> a.incrementalAlterConfigs(change(topic, t, "retention.ms", "1000000")).all());
        show("alter a topic, no number", () -> a.incrementalAlterConfigs(change(topic, t, "retention.ms", "x")).all());
        show("alter a topic, unknown key", () -> a.incrementalAlterConfigs(change(topic, t, "no.such", "x")).all());
        show("unset of a topic", () -> a.incrementalAlterConfigs(change(topic, t, "segment.ms", null)).all());
        show("unset the throttle of a topic", () -> a.incrementalAlterConfigs(
                change(topic, t, "leader.replication.throttled.replicas", null)).all());
        show("unset the throttle of a broker", () -> a.incrementalAlterConfigs(
                change(broker, self, "leader.replication.throttled.rate", null)).all());
        show("alter all brokers", () -> a.incrementalAlterConfigs(
                change(broker, "", "log.cleaner.backoff.ms", "15000")).all());
        show("unset of all brokers", () -> a.incrementalAlterConfigs(
                change(broker, "", "log.cleaner.backoff.ms", null)).all());
        show("alter a group", () -> a.incrementalAlterConfigs(
                change(ConfigResource.Type.GROUP, g, "consumer.session.timeout.ms", "46000")).all());
        show("alter client metrics", () -> a.incrementalAlterConfigs(
                change(ConfigResource.Type.CLIENT_METRICS, p, "interval.ms", "5000")).all());
        show("alter client metrics, no number", () -> a.incrementalAlterConfigs(
                change(ConfigResource.Type.CLIENT_METRICS, p, "interval.ms", "x")).all());
        show("listConfigResources", () -> a.listConfigResources().all());
        show("listClientMetricsResources", () -> a.listClientMetricsResources().all());
        show("remove client metrics", () -> a.incrementalAlterConfigs(
                change(ConfigResource.Type.CLIENT_METRICS, p, "interval.ms", null)).all());

        show("describeLogDirs", () -> a.describeLogDirs(List.of(node)).allDescriptions());
        show("describeReplicaLogDirs",
                () -> a.describeReplicaLogDirs(List.of(new TopicPartitionReplica(t, 0, node))).all());
        show("alterReplicaLogDirs elsewhere", () -> a.alterReplicaLogDirs(
                Map.of(new TopicPartitionReplica(t, 0, node), "/no/such/folder")).all());
        show("electLeaders", () -> a.electLeaders(ElectionType.PREFERRED, Set.of(t0)).all());
        show("electLeaders unknown", () -> a.electLeaders(ElectionType.PREFERRED, Set.of(none0)).all());
        show("listPartitionReassignments", () -> a.listPartitionReassignments().reassignments());
        show("alterPartitionReassignments, none under way",
                () -> a.alterPartitionReassignments(Map.of(t0, Optional.empty())).all());
        show("alterPartitionReassignments to nobody", () -> a.alterPartitionReassignments(
                Map.of(t0, Optional.of(new NewPartitionReassignment(List.of(999))))).all());

        show("listConsumerGroups", () -> a.listConsumerGroups().all());
        show("listGroups", () -> a.listGroups().all());
        show("describeConsumerGroups", () -> a.describeConsumerGroups(List.of(g)).all());
        show("describeConsumerGroups unknown", () -> a.describeConsumerGroups(List.of(none)).all());
        show("describeClassicGroups unknown", () -> a.describeClassicGroups(List.of(none)).all());
        show("describeShareGroups unknown", () -> a.describeShareGroups(List.of(none)).all());
        show("describeStreamsGroups unknown", () -> a.describeStreamsGroups(List.of(none)).all());
        show("listConsumerGroupOffsets", () -> a.listConsumerGroupOffsets(g).all());
        show("listConsumerGroupOffsets unknown", () -> a.listConsumerGroupOffsets(none).all());
        show("alterConsumerGroupOffsets",
                () -> a.alterConsumerGroupOffsets(g, Map.of(t0, new OffsetAndMetadata(1))).all());
        show("deleteConsumerGroupOffsets", () -> a.deleteConsumerGroupOffsets(g, Set.of(t0)).all());
        show("deleteConsumerGroupOffsets unknown", () -> a.deleteConsumerGroupOffsets(none, Set.of(t0)).all());
        show("removeMembersFromConsumerGroup", () -> a.removeMembersFromConsumerGroup(
                g, new RemoveMembersFromConsumerGroupOptions(Set.of(new MemberToRemove("nobody")))).all());
        show("listShareGroupOffsets",
                () -> a.listShareGroupOffsets(Map.of(none, new ListShareGroupOffsetsSpec())).all());
        show("alterShareGroupOffsets", () -> a.alterShareGroupOffsets(p + "-share", Map.of(t0, 1L)).all());
        show("describeShareGroups", () -> a.describeShareGroups(List.of(p + "-share")).all());
        show("deleteShareGroupOffsets", () -> a.deleteShareGroupOffsets(p + "-share", Set.of(t)).all());
        show("deleteShareGroups unknown", () -> a.deleteShareGroups(List.of(none)).all());
        show("listStreamsGroupOffsets",
                () -> a.listStreamsGroupOffsets(Map.of(none, new ListStreamsGroupOffsetsSpec())).all());
        show("alterStreamsGroupOffsets",
                () -> a.alterStreamsGroupOffsets(p + "-streams", Map.of(t0, new OffsetAndMetadata(1))).all());
        show("deleteStreamsGroupOffsets", () -> a.deleteStreamsGroupOffsets(p + "-streams", Set.of(t0)).all());
        show("deleteStreamsGroups unknown", () -> a.deleteStreamsGroups(List.of(none)).all());
        show("deleteConsumerGroups", () -> a.deleteConsumerGroups(List.of(g)).all());
        show("deleteConsumerGroups unknown", () -> a.deleteConsumerGroups(List.of(none)).all());

        var user = new ClientQuotaEntity(Map.of(ClientQuotaEntity.USER, p));
        show("alterClientQuotas", () -> a.alterClientQuotas(List.of(new ClientQuotaAlteration(
                user, List.of(new ClientQuotaAlteration.Op("producer_byte_rate", 1000.0))))).all());
        show("alterClientQuotas unknown key", () -> a.alterClientQuotas(List.of(new ClientQuotaAlteration(
                user, List.of(new ClientQuotaAlteration.Op("no_such_rate", 1000.0))))).all());
        show("describeClientQuotas", () -> a.describeClientQuotas(ClientQuotaFilter.all()).entities());
        show("remove a quota", () -> a.alterClientQuotas(List.of(new ClientQuotaAlteration(
                user, List.of(new ClientQuotaAlteration.Op("producer_byte_rate", null))))).all());
        show("alterUserScramCredentials", () -> a.alterUserScramCredentials(List.of(
                new UserScramCredentialUpsertion(
                        p, new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), "secret"))).all());
        show("describeUserScramCredentials", () -> a.describeUserScramCredentials(List.of(p)).all());
        show("describeUserScramCredentials unknown", () -> a.describeUserScramCredentials(List.of(none)).all());
        show("remove a credential", () -> a.alterUserScramCredentials(
                List.of(new UserScramCredentialDeletion(p, ScramMechanism.SCRAM_SHA_256))).all());
        show("remove an unknown credential", () -> a.alterUserScramCredentials(
                List.of(new UserScramCredentialDeletion(p, ScramMechanism.SCRAM_SHA_256))).all());
        show("createDelegationToken", () -> a.createDelegationToken().delegationToken());
        show("renewDelegationToken", () -> a.renewDelegationToken(new byte[] {1}).expiryTimestamp());
        show("expireDelegationToken", () -> a.expireDelegationToken(new byte[] {1}).expiryTimestamp());
        show("describeDelegationToken", () -> a.describeDelegationToken().delegationTokens());

        show("describeFeatures", () -> a.describeFeatures().featureMetadata());
        show("updateFeatures unknown", () -> a.updateFeatures(Map.of(
                "no.such", new FeatureUpdate((short) 1, FeatureUpdate.UpgradeType.UPGRADE)),
                new UpdateFeaturesOptions()).all());
        show("describeMetadataQuorum", () -> a.describeMetadataQuorum().quorumInfo());
        // The controller connects to a new voter, so provide a socket that never responds.
        try (var silent = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            var endpoint = new RaftVoterEndpoint("CONTROLLER", "127.0.0.1", silent.getLocalPort());
            show("addRaftVoter, a stranger",
                    () -> a.addRaftVoter(999, Uuid.randomUuid(), Set.of(endpoint)).all());
        }
        show("removeRaftVoter, a stranger", () -> a.removeRaftVoter(999, Uuid.randomUuid()).all());
        show("unregisterBroker unknown", () -> a.unregisterBroker(999).all());
        show("unregisterController unknown", () -> a.unregisterController(999).all());
        show("clientInstanceId", () -> a.clientInstanceId(Duration.ofSeconds(30)));
        var metric = (KafkaMetric) a.metrics().values().iterator().next();
        show("registerMetricForSubscription", () -> {
            a.registerMetricForSubscription(metric);
            a.unregisterMetricFromSubscription(metric);
            return null;
        });

        var acl = new AclBinding(
                new ResourcePattern(ResourceType.TOPIC, t, PatternType.LITERAL),
                new AccessControlEntry("User:" + p, "*", AclOperation.READ, AclPermissionType.ALLOW));
        show("createAcls", () -> a.createAcls(List.of(acl)).all());
        show("describeAcls", () -> a.describeAcls(AclBindingFilter.ANY).values());
        show("deleteAcls", () -> a.deleteAcls(List.of(acl.toFilter())).all());

        show("deleteTopics", () -> a.deleteTopics(List.of(t)).all());
        show("deleteTopics unknown", () -> a.deleteTopics(List.of(none)).all());
        show("deleteTopics unknown id",
                () -> a.deleteTopics(TopicCollection.ofTopicIds(List.of(Uuid.randomUuid()))).all());
    }
}
