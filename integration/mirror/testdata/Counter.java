import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Repartitioned;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;

/**
 * A Kafka Streams application with exactly-once processing, a repartition topic and a changelog. For each record of
 * "counter-input", it writes to "counter-output" how many records of that key it has seen, and the value. The arguments are the
 * bootstrap servers, the state directory, and "memory" or "persistent" for the kind of store.
 */
public class Counter {
  public static void main(String[] args) {
    var builder = new StreamsBuilder();
    builder.<String, String>stream("counter-input")
        .repartition(Repartitioned.as("keys"))
        .groupByKey()
        .aggregate(() -> "0", (key, value, previous) -> (Integer.parseInt(previous.split(" ")[0]) + 1) + " " + value)
        .toStream()
        .to("counter-output");
    var config = new Properties();
    config.putAll(Map.of(
        "bootstrap.servers", args[0],
        "state.dir", args[1],
        "application.id", "counter",
        "processing.guarantee", StreamsConfig.EXACTLY_ONCE_V2,
        "dsl.store.suppliers.class", args[2].equals("persistent")
            ? BuiltInDslStoreSuppliers.RocksDBDslStoreSuppliers.class
            : BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class,
        "statestore.cache.max.bytes", 0, // A cache would combine the outputs of a key.
        "repartition.purge.interval.ms", 1000, // The test waits for a purge.
        "default.key.serde", Serdes.StringSerde.class,
        "default.value.serde", Serdes.StringSerde.class));
    var streams = new KafkaStreams(builder.build(), config);
    streams.setStateListener((state, previous) -> {
      if (state == KafkaStreams.State.ERROR) {
        Runtime.getRuntime().halt(1);
      }
    });
    Runtime.getRuntime().addShutdownHook(new Thread(() -> {
      streams.close();
      Runtime.getRuntime().halt(0);
    }));
    streams.start();
  }
}
