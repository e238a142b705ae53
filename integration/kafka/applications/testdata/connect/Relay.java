import java.io.IOException;
import java.io.RandomAccessFile;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.source.ExactlyOnceSupport;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/** A source connector that copies the lines of a growing file to the topic "output". Its offset is a position in the file. */
public class Relay extends SourceConnector {
  private Map<String, String> settings;

  @Override public void start(Map<String, String> settings) { this.settings = settings; }
  @Override public Class<? extends Task> taskClass() { return Lines.class; }
  @Override public List<Map<String, String>> taskConfigs(int maxTasks) { return List.of(settings); }
  @Override public ExactlyOnceSupport exactlyOnceSupport(Map<String, String> settings) { return ExactlyOnceSupport.SUPPORTED; }
  @Override public ConfigDef config() { return new ConfigDef().define("file", ConfigDef.Type.STRING, ConfigDef.Importance.HIGH, "The file to read."); }
  @Override public void stop() {}
  @Override public String version() { return "1"; }

  public static class Lines extends SourceTask {
    private Map<String, String> partition;
    private long position;

    @Override
    public void start(Map<String, String> settings) {
      partition = Map.of("file", settings.get("file"));
      Map<String, Object> offset = context.offsetStorageReader().offset(partition);
      position = offset == null ? 0 : ((Number) offset.get("position")).longValue();
    }

    @Override
    public List<SourceRecord> poll() throws InterruptedException {
      byte[] buffer = new byte[4096];
      int length;
      try (var file = new RandomAccessFile(partition.get("file"), "r")) {
        file.seek(position);
        length = Math.max(file.read(buffer), 0);
      } catch (IOException e) {
        throw new UncheckedIOException(e);
      }
      String text = new String(buffer, 0, length, StandardCharsets.US_ASCII);
      List<SourceRecord> records = new ArrayList<>();
      for (String line : text.substring(0, text.lastIndexOf('\n') + 1).lines().toList()) {
        position += line.length() + 1;
        records.add(new SourceRecord(partition, Map.of("position", position), "output", Schema.STRING_SCHEMA, line, Schema.STRING_SCHEMA, line));
      }
      if (records.isEmpty()) {
        Thread.sleep(50);
      }
      return records;
    }

    @Override public void stop() {}
    @Override public String version() { return "1"; }
  }
}
