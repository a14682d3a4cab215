import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/**
 * Copies the lines of `file` to `topic`, starting at the source offset that Connect has stored.
 * Each record's key is the system property `worker`, which shows where the task ran.
 */
public class LineSource extends SourceConnector {
    private Map<String, String> settings;

    @Override public String version() { return "1"; }
    @Override public ConfigDef config() { return new ConfigDef(); }
    @Override public Class<? extends Task> taskClass() { return LineTask.class; }
    @Override public List<Map<String, String>> taskConfigs(int max) { return List.of(settings); }
    @Override public void start(Map<String, String> settings) { this.settings = settings; }
    @Override public void stop() { }

    public static class LineTask extends SourceTask {
        private Map<String, String> partition;
        private String topic;
        private int position;

        @Override public String version() { return "1"; }
        @Override public void stop() { }

        @Override
        public void start(Map<String, String> settings) {
            topic = settings.get("topic");
            partition = Map.of("file", settings.get("file"));
            Map<String, Object> offset = context.offsetStorageReader().offset(partition);
            position = offset == null ? 0 : ((Number) offset.get("line")).intValue();
        }

        @Override
        public List<SourceRecord> poll() throws InterruptedException {
            Thread.sleep(100);
            List<SourceRecord> records = new ArrayList<>();
            try {
                List<String> lines = Files.readAllLines(Path.of(partition.get("file")));
                for (String line : lines.subList(position, lines.size())) {
                    records.add(new SourceRecord(partition, Map.of("line", ++position), topic,
                        Schema.STRING_SCHEMA, System.getProperty("worker"),
                        Schema.STRING_SCHEMA, line));
                }
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
            return records;
        }
    }
}
