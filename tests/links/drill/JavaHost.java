import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Runs the drill's Java clients; README.md describes the protocol. */
public class JavaHost {
    static final int INTERVAL_MS = 200, COMMIT_MS = 800, KEYS = 8;

    public static void main(String[] args) throws Exception {
        var stops = new HashMap<String, CountDownLatch>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            if (words[0].equals("open")) {
                var stop = new CountDownLatch(1);
                stops.put(words[1], stop);
                new Thread(new Session(words[1], words[2], words[3], words[4], words[5], stop)).start();
            } else {
                stops.remove(words[1]).countDown();
            }
        }
        System.exit(0);
    }

    static void emit(Object... fields) {
        String line = Arrays.stream(fields).map(String::valueOf).collect(Collectors.joining(" "));
        System.out.println(line.replace('\n', ' '));
    }

    record Session(String id, String kind, String topic, String group, String bootstrap, CountDownLatch stop)
            implements Runnable {
        @Override
        public void run() {
            var config = new HashMap<String, Object>(Map.of("bootstrap.servers", bootstrap, "client.id", client()));
            config.putAll(Map.of("enable.metrics.push", false, "metric.reporters", ""));
            int sent = 0;
            try {
                if (kind.equals("plain") || kind.equals("idempotent")) {
                    sent = produce(config);
                } else {
                    consume(config);
                }
            } catch (Exception error) {
                error.printStackTrace();
                emit("error", id, error);
            }
            emit("closed", id, sent);
        }

        String client() {
            return id.split("#")[0];
        }

        int produce(Map<String, Object> config) throws InterruptedException {
            if (kind.equals("plain")) {
                config.putAll(Map.of("enable.idempotence", false, "max.in.flight.requests.per.connection", 1));
            } else {
                config.putAll(Map.of("enable.idempotence", true, "compression.type", "gzip"));
            }
            int sent = 0;
            try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
                while (!stop.await(INTERVAL_MS, TimeUnit.MILLISECONDS)) {
                    int sequence = sent++;
                    var record = new ProducerRecord<>(topic, client() + ":" + sequence % KEYS, id + ":" + sequence);
                    record.headers().add("library", "java".getBytes());
                    long start = System.nanoTime();
                    producer.send(record, (metadata, error) -> {
                        if (error != null) {
                            emit("error", id, error);
                        } else {
                            long latencyMs = (System.nanoTime() - start) / 1_000_000;
                            emit("acked", id, sequence, metadata.partition(), metadata.offset(), latencyMs);
                        }
                    });
                }
            }
            return sent;
        }

        void consume(Map<String, Object> config) throws InterruptedException {
            config.putAll(Map.of("group.id", group, "group.protocol", kind));
            config.putAll(Map.of("auto.offset.reset", "none", "enable.auto.commit", false, "max.poll.records", 100000));
            if (kind.equals("classic")) {
                config.putAll(Map.of("session.timeout.ms", 20000, "heartbeat.interval.ms", 1000));
            }
            try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(topic), new RebalanceOnlyInPoll());
                while (!stop.await(COMMIT_MS, TimeUnit.MILLISECONDS)) {
                    var records = consumer.poll(Duration.ofMillis(INTERVAL_MS));
                    boolean committed = false;
                    try {
                        if (!records.isEmpty()) {
                            consumer.commitSync(records.nextOffsets());
                            committed = true;
                        }
                    } catch (RebalanceInProgressException | CommitFailedException error) {
                        emit("retry", id, "commit:", error.getClass().getSimpleName());
                    }
                    for (var record : records) {
                        emit("read", id, record.partition(), record.offset(), record.value(), committed);
                    }
                }
            }
        }
    }

    /** With a listener, partitions are not revoked between a poll and its commit. */
    static class RebalanceOnlyInPoll implements ConsumerRebalanceListener {
        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}
    }
}
