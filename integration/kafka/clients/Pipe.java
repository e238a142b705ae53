import java.io.*;
import java.nio.file.*;
import java.util.*;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.sink.*;
import org.apache.kafka.connect.source.*;

/** A source and a sink for Kafka Connect: the one writes numbers to a topic, the other appends the values of a topic to a file. */
public class Pipe {
    static final ConfigDef CONFIG = new ConfigDef()
        .define("topic", ConfigDef.Type.STRING, "", ConfigDef.Importance.HIGH, "topic to write to")
        .define("end", ConfigDef.Type.INT, 0, ConfigDef.Importance.HIGH, "number at which to stop writing")
        .define("file", ConfigDef.Type.STRING, "", ConfigDef.Importance.HIGH, "file to append to");

    public static class Source extends SourceConnector {
        private Map<String, String> props;

        @Override public void start(Map<String, String> props) { this.props = props; }
        @Override public Class<? extends Task> taskClass() { return Numbers.class; }
        @Override public List<Map<String, String>> taskConfigs(int max) { return List.of(props); }
        @Override public void stop() {}
        @Override public ConfigDef config() { return CONFIG; }
        @Override public String version() { return "1"; }
    }

    public static class Numbers extends SourceTask {
        private static final Map<String, String> PARTITION = Map.of("of", "numbers");
        private String topic;
        private int next, end;

        @Override public void start(Map<String, String> props) {
            topic = props.get("topic");
            end = Integer.parseInt(props.get("end"));
            Map<String, Object> offset = context.offsetStorageReader().offset(PARTITION);
            next = offset == null ? 0 : ((Number) offset.get("next")).intValue();
        }

        @Override public List<SourceRecord> poll() throws InterruptedException {
            if (next >= end) {
                Thread.sleep(100);
                return null;
            }
            String value = Integer.toString(next++);
            return List.of(new SourceRecord(PARTITION, Map.of("next", next), topic, Schema.STRING_SCHEMA, value));
        }

        @Override public void stop() {}
        @Override public String version() { return "1"; }
    }

    public static class Sink extends SinkConnector {
        private Map<String, String> props;

        @Override public void start(Map<String, String> props) { this.props = props; }
        @Override public Class<? extends Task> taskClass() { return Appender.class; }
        @Override public List<Map<String, String>> taskConfigs(int max) { return List.of(props); }
        @Override public void stop() {}
        @Override public ConfigDef config() { return CONFIG; }
        @Override public String version() { return "1"; }
    }

    public static class Appender extends SinkTask {
        private Path file;

        @Override public void start(Map<String, String> props) { file = Path.of(props.get("file")); }

        @Override public void put(Collection<SinkRecord> records) {
            StringBuilder lines = new StringBuilder();
            records.forEach(r -> lines.append(r.value()).append('\n'));
            try {
                Files.writeString(file, lines, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }

        @Override public void stop() {}
        @Override public String version() { return "1"; }
    }
}
