package org.apache.kafka.streams.integration.utils;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.apache.kafka.server.util.MockTime;

/**
 * Replaces the class of the same name in the Kafka Streams integration tests. Instead of embedding
 * Apache Kafka, it starts an external cluster with `embedded.py` and manages it with the Admin client.
 *
 * System properties: compat.start is the start command, one argument per line; the node count, a
 * directory and the broker properties are appended. compat.folder is the working directory.
 */
public class EmbeddedKafkaCluster {
    private static final int REQUEST_SECONDS = 60;
    private static final int STOP_SECONDS = 90;
    private static int started = 0;

    public final MockTime time = new MockTime();
    private final int nodes;
    private final Map<String, String> properties = new TreeMap<>();
    private Process helper;
    private String bootstrap;
    private Admin admin;

    public EmbeddedKafkaCluster(final int nodes) {
        this(nodes, new Properties());
    }

    public EmbeddedKafkaCluster(final int nodes, final Properties overrides) {
        this.nodes = nodes;
        properties.put("auto.create.topics.enable", "true");
        properties.put("group.initial.rebalance.delay.ms", "0");
        properties.put("group.min.session.timeout.ms", "1");
        properties.put("group.streams.min.heartbeat.interval.ms", "100");
        properties.put("group.streams.min.session.timeout.ms", "100");
        properties.put("offsets.topic.num.partitions", "5");
        overrides.forEach((key, value) -> properties.put(key.toString(), value.toString()));
        // Drop a topic-level key that Kafka brokers ignore, and the log housekeeping intervals.
        properties.remove("file.delete.delay.ms");
        properties.remove("log.initial.task.delay.ms");
        properties.remove("log.retention.check.interval.ms");
    }

    public EmbeddedKafkaCluster(
            final int nodes, final Properties overrides, final long mockTimeMillisStart) {
        this(nodes, overrides);
    }

    public EmbeddedKafkaCluster(
            final int nodes,
            final Properties overrides,
            final Map<Integer, Map<String, String>> perNodeOverrides) {
        this(nodes, overrides);
        if (perNodeOverrides != null && !perNodeOverrides.isEmpty()) {
            throw new UnsupportedOperationException("per-node properties: " + perNodeOverrides);
        }
    }

    public EmbeddedKafkaCluster(
            final int nodes,
            final Properties overrides,
            final Map<Integer, Map<String, String>> perNodeOverrides,
            final long mockTimeMillisStart,
            final long mockTimeNanoStart) {
        this(nodes, overrides, perNodeOverrides);
    }

    public void start() {
        final List<String> command = new ArrayList<>();
        command.addAll(Arrays.asList(System.getProperty("compat.start").split("\n")));
        command.add(Integer.toString(nodes));
        synchronized (EmbeddedKafkaCluster.class) {
            started += 1;
            command.add(System.getProperty("compat.folder") + "/cluster-" + started);
        }
        properties.forEach((key, value) -> command.add(key + "=" + value));
        try {
            helper = new ProcessBuilder(command)
                    .redirectError(ProcessBuilder.Redirect.INHERIT)
                    .start();
            bootstrap =
                    new BufferedReader(new InputStreamReader(helper.getInputStream())).readLine();
        } catch (final IOException error) {
            throw new UncheckedIOException(error);
        }
        if (bootstrap == null) {
            throw new IllegalStateException("the cluster failed to start; see standard error");
        }
        final Map<String, Object> config = new HashMap<>();
        config.put("bootstrap.servers", bootstrap);
        admin = Admin.create(config);
    }

    public void verifyClusterReadiness() {
        await(admin.describeCluster().nodes());
    }

    public void stop() {
        if (helper == null) {
            return;
        }
        try {
            if (admin != null) {
                admin.close();
            }
            helper.getOutputStream().close();
            if (!helper.waitFor(STOP_SECONDS, TimeUnit.SECONDS)) {
                helper.destroyForcibly();
                throw new IllegalStateException("the cluster did not stop");
            }
        } catch (final IOException error) {
            throw new UncheckedIOException(error);
        } catch (final InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException(error);
        }
    }

    public String bootstrapServers() {
        return bootstrap;
    }

    public boolean sslEnabled() {
        return false;
    }

    public void createTopics(final String... topics) throws InterruptedException {
        for (final String topic : topics) {
            createTopic(topic, 1, 1);
        }
    }

    public void createTopic(final String topic) throws InterruptedException {
        createTopic(topic, 1, 1);
    }

    public void createTopic(final String topic, final int partitions, final int replicas)
            throws InterruptedException {
        createTopic(topic, partitions, replicas, Map.of());
    }

    public void createTopic(
            final String topic,
            final int partitions,
            final int replicas,
            final Map<String, String> config)
            throws InterruptedException {
        final NewTopic newTopic = new NewTopic(topic, partitions, (short) replicas).configs(config);
        try {
            await(admin.createTopics(List.of(newTopic)).all());
        } catch (final TopicExistsException ignored) {
            // Like the original: parameterized tests create the same topics repeatedly.
        }
        for (int left = REQUEST_SECONDS * 10; !hasLeaders(topic, partitions); left--) {
            if (left == 0) {
                throw new IllegalStateException(topic + " has no leaders");
            }
            Thread.sleep(100);
        }
    }

    private boolean hasLeaders(final String topic, final int partitions) {
        try {
            final var info = await(admin.describeTopics(List.of(topic)).allTopicNames()).get(topic);
            return info.partitions().size() == partitions
                    && info.partitions().stream().allMatch(p -> p.leader() != null);
        } catch (final UnknownTopicOrPartitionException error) {
            return false;
        }
    }

    public void deleteTopic(final String topic) throws InterruptedException {
        deleteTopics(topic);
    }

    public void deleteTopics(final String... topics) throws InterruptedException {
        for (final String topic : topics) {
            try {
                await(admin.deleteTopics(List.of(topic)).all());
            } catch (final UnknownTopicOrPartitionException ignored) {
                continue;
            }
        }
        for (int left = REQUEST_SECONDS * 10; anyExists(topics); left--) {
            if (left == 0) {
                throw new IllegalStateException("topics not deleted: " + Arrays.toString(topics));
            }
            Thread.sleep(100);
        }
    }

    private boolean anyExists(final String... topics) {
        final Collection<String> existing = getAllTopicsInCluster();
        return Arrays.stream(topics).anyMatch(existing::contains);
    }

    public void deleteAllTopics() throws InterruptedException {
        deleteTopics(getAllTopicsInCluster().stream()
                .filter(topic -> !topic.startsWith("__"))
                .toArray(String[]::new));
    }

    public void waitForRemainingTopics(final long timeoutMs, final String... expected)
            throws InterruptedException {
        final long end = System.currentTimeMillis() + timeoutMs;
        while (true) {
            final Set<String> existing = getAllTopicsInCluster();
            existing.removeIf(topic -> topic.startsWith("__"));
            if (existing.equals(Set.of(expected))) {
                return;
            }
            if (System.currentTimeMillis() > end) {
                throw new AssertionError("topics " + existing + ", not " + Arrays.toString(expected));
            }
            Thread.sleep(100);
        }
    }

    public Set<String> getAllTopicsInCluster() {
        final var options = new org.apache.kafka.clients.admin.ListTopicsOptions();
        return new java.util.HashSet<>(await(admin.listTopics(options.listInternal(true)).names()));
    }

    public Properties getLogConfig(final String topic) {
        final ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        final var config = await(admin.describeConfigs(List.of(resource)).all()).get(resource);
        final Properties logConfig = new Properties();
        config.entries().forEach(entry -> {
            if (entry.value() != null) {
                logConfig.put(entry.name(), entry.value());
            }
        });
        return logConfig;
    }

    public void setGroupSessionTimeout(final String group, final int milliseconds) {
        setGroupConfig(group, "streams.session.timeout.ms", milliseconds);
    }

    public void setGroupHeartbeatTimeout(final String group, final int milliseconds) {
        setGroupConfig(group, "streams.heartbeat.interval.ms", milliseconds);
    }

    public void setGroupStandbyReplicas(final String group, final int replicas) {
        setGroupConfig(group, "streams.num.standby.replicas", replicas);
    }

    public void setGroupStreamsInitialRebalanceDelay(final String group, final int milliseconds) {
        setGroupConfig(group, "streams.initial.rebalance.delay.ms", milliseconds);
    }

    private void setGroupConfig(final String group, final String key, final int value) {
        final ConfigResource resource = new ConfigResource(ConfigResource.Type.GROUP, group);
        final AlterConfigOp change = new AlterConfigOp(
                new ConfigEntry(key, Integer.toString(value)), AlterConfigOp.OpType.SET);
        await(admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all());
    }

    private static <T> T await(final KafkaFuture<T> future) {
        try {
            return future.get(REQUEST_SECONDS, TimeUnit.SECONDS);
        } catch (final ExecutionException error) {
            if (error.getCause() instanceof RuntimeException) {
                throw (RuntimeException) error.getCause();
            }
            throw new IllegalStateException(error.getCause());
        } catch (final InterruptedException | TimeoutException error) {
            throw new IllegalStateException(error);
        }
    }
}
