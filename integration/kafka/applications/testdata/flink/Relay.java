import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.KafkaSinkBuilder;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * A Flink job that copies the topic "input" to the topic "output" in the group "relay". Its first argument is the bootstrap
 * servers. For exactly-once delivery, the others are the naming strategy of transactions, the URL of the directory for
 * checkpoints, and optionally the URL of a checkpoint to restore.
 */
public class Relay {
  public static void main(String[] args) throws Exception {
    // The REST endpoint, the blob server and RPC would otherwise listen on all interfaces.
    Configuration config = Configuration.fromMap(Map.of(
        "rest.address", "127.0.0.1",
        "rest.bind-address", "127.0.0.1",
        "rest.bind-port", "0",
        "jobmanager.rpc.address", "127.0.0.1",
        "jobmanager.bind-host", "127.0.0.1",
        "taskmanager.host", "127.0.0.1",
        "taskmanager.bind-host", "127.0.0.1"));
    boolean exactlyOnce = args.length > 1;
    if (exactlyOnce) {
      config.setString("execution.checkpointing.dir", args[2]);
      config.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
    }
    if (args.length > 3) {
      config.setString("execution.state-recovery.path", args[3]);
    }
    StreamExecutionEnvironment env = StreamExecutionEnvironment.createLocalEnvironment(2, config);
    env.enableCheckpointing(1000);
    KafkaSource<String> source = KafkaSource.<String>builder()
        .setBootstrapServers(args[0])
        .setTopics("input")
        .setGroupId("relay")
        .setStartingOffsets(OffsetsInitializer.earliest())
        .setValueOnlyDeserializer(new SimpleStringSchema())
        .build();
    KafkaSinkBuilder<String> sink = KafkaSink.<String>builder()
        .setBootstrapServers(args[0])
        .setDeliveryGuarantee(DeliveryGuarantee.AT_LEAST_ONCE)
        .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
            .setTopic("output")
            .setKeySerializationSchema(new SimpleStringSchema())
            .setValueSerializationSchema(new SimpleStringSchema())
            .build());
    if (exactlyOnce) {
      sink.setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
          .setTransactionalIdPrefix("relay")
          .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(args[1]));
    }
    env.fromSource(source, WatermarkStrategy.noWatermarks(), "input").sinkTo(sink.build());
    env.execute("relay");
  }
}
