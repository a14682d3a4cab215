import java.io.FileReader;
import java.util.Arrays;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.state.Stores;

/**
 * Counts words as a member of a streams group. Usage: BOOTSTRAP APPLICATION SOURCE TARGET STATE_DIR
 * [INSTANCE_ID]. Splits the lines of SOURCE, repartitions by word and writes the counts to
 * TARGET. Prints each state transition and runs until stdin closes. The system property
 * `client.config` can name a file with more settings.
 */
public class WordCount {
    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        settings.putAll(Map.of(
            "bootstrap.servers", args[0],
            "application.id", args[1],
            "state.dir", args[4],
            "group.protocol", "streams",
            "processing.guarantee", "exactly_once_v2",
            "commit.interval.ms", "200",
            "num.stream.threads", "1",
            "consumer.auto.offset.reset", "earliest"));
        if (System.getProperty("client.config") != null) {
            try (FileReader file = new FileReader(System.getProperty("client.config"))) {
                settings.load(file);
            }
        }
        if (args.length > 5) {
            settings.put("group.instance.id", args[5]);
        }
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(args[2], Consumed.with(Serdes.String(), Serdes.String()))
            .flatMapValues(line -> Arrays.asList(line.split(" ")))
            .groupBy((key, word) -> word, Grouped.with("words", Serdes.String(), Serdes.String()))
            .count(Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("counts"))
                .withKeySerde(Serdes.String()).withValueSerde(Serdes.Long()))
            .toStream()
            .mapValues(count -> Long.toString(count))
            .to(args[3], Produced.with(Serdes.String(), Serdes.String()));
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setStateListener((now, before) -> {
            System.out.println(now);
            System.out.flush();
        });
        CountDownLatch ended = new CountDownLatch(1);
        Thread reader = new Thread(() -> {
            try {
                while (System.in.read() >= 0) { }
            } catch (java.io.IOException closed) {
                // Treat this as EOF.
            }
            ended.countDown();
        });
        reader.setDaemon(true);
        reader.start();
        streams.start();
        ended.await();
        streams.close();
    }
}
