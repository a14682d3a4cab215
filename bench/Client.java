import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Runs one load per line of input, so that the JVM stays warm between them.
 *
 * <p>A line has tab-separated name=value pairs. Names with a dot are client properties. The reply
 * is a line with the bytes and the nanoseconds of the load, or "error" and a message.
 */
public class Client {
    private static final long STALL_NANOS = Duration.ofSeconds(60).toNanos();

    private final Map<String, String> options = new HashMap<>();
    private final Map<String, Object> properties = new HashMap<>();

    private Client(String line) {
        for (String pair : line.split("\t")) {
            String[] parts = pair.split("=", 2);
            if (parts[0].contains(".")) {
                properties.put(parts[0], parts[1]);
            } else {
                options.put(parts[0], parts[1]);
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        PrintStream replies = System.out;
        // Log4j writes to standard output.
        System.setOut(System.err);
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            try {
                var client = new Client(line);
                boolean produces = client.options.get("mode").equals("produce");
                replies.println(produces ? client.produce() : client.consume());
            } catch (Exception error) {
                replies.println("error " + error.toString().replace('\n', ' '));
            }
        }
    }

    private long number(String name) {
        return Long.parseLong(options.get(name));
    }

    /** Commits after each chunk of records, or flushes if there is no transactional ID. */
    private String produce() throws Exception {
        String topic = options.get("topic");
        long records = number("records"), chunk = number("chunk");
        long limit = Duration.ofMillis(number("milliseconds")).toNanos();
        boolean transactional = properties.containsKey("transactional.id");
        byte[] value = new byte[(int) number("bytes")];
        new Random().nextBytes(value);
        var failure = new AtomicReference<Exception>();
        Callback callback = (metadata, error) -> failure.compareAndSet(null, error);
        var serializer = new ByteArraySerializer();
        try (var producer = new KafkaProducer<>(properties, serializer, serializer)) {
            producer.partitionsFor(topic);
            if (transactional) {
                producer.initTransactions();
            }
            long start = System.nanoTime(), sent = 0;
            while (sent < records && System.nanoTime() - start < limit) {
                if (transactional) {
                    producer.beginTransaction();
                }
                long end = Math.min(records, sent + chunk);
                for (; sent < end && failure.get() == null; sent++) {
                    producer.send(new ProducerRecord<>(topic, value), callback);
                }
                if (transactional) {
                    producer.commitTransaction();
                } else {
                    producer.flush();
                }
                if (failure.get() != null) {
                    throw failure.get();
                }
            }
            return sent * value.length + " " + (System.nanoTime() - start);
        }
    }

    /** Reads all partitions from their start, without a group. */
    private String consume() {
        String topic = options.get("topic");
        long records = number("records");
        var deserializer = new ByteArrayDeserializer();
        try (var consumer = new KafkaConsumer<>(properties, deserializer, deserializer)) {
            var partitions = consumer.partitionsFor(topic).stream()
                    .map(info -> new TopicPartition(topic, info.partition()))
                    .toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            partitions.forEach(consumer::position);
            long start = System.nanoTime(), progressed = start, received = 0, bytes = 0;
            while (received < records) {
                var polled = consumer.poll(Duration.ofMillis(200));
                for (var record : polled) {
                    bytes += record.serializedValueSize();
                }
                received += polled.count();
                if (!polled.isEmpty()) {
                    progressed = System.nanoTime();
                } else if (System.nanoTime() - progressed > STALL_NANOS) {
                    throw new IllegalStateException("stalled after " + received + " records");
                }
            }
            return bytes + " " + (System.nanoTime() - start);
        }
    }
}
