import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.processor.api.FixedKeyProcessor;
import org.apache.kafka.streams.processor.api.FixedKeyProcessorContext;
import org.apache.kafka.streams.processor.api.FixedKeyRecord;
import org.apache.kafka.streams.state.KeyValueStore;
import org.apache.kafka.streams.state.Stores;

/**
 * A Kafka Streams application that copies the topic "input" to the topic "output" exactly once. It appends to each value how
 * many earlier records had the same key, so the output also shows whether the state was restored correctly. The arguments are
 * the bootstrap servers, the state directory and the name of the instance.
 */
public class Relay implements FixedKeyProcessor<String, String, String> {
  private FixedKeyProcessorContext<String, String> context;
  private KeyValueStore<String, Integer> counts;

  @Override
  public void init(FixedKeyProcessorContext<String, String> context) {
    this.context = context;
    counts = context.getStateStore("counts");
  }

  @Override
  public void process(FixedKeyRecord<String, String> record) {
    Integer stored = counts.get(record.key());
    int earlier = stored == null ? 0 : stored;
    counts.put(record.key(), earlier + 1);
    context.forward(record.withValue(record.value() + " " + earlier));
  }

  public static void main(String[] args) {
    var builder = new StreamsBuilder();
    builder.addStateStore(Stores.keyValueStoreBuilder(Stores.inMemoryKeyValueStore("counts"), Serdes.String(), Serdes.Integer()));
    builder.<String, String>stream("input").processValues(Relay::new, "counts").to("output");
    var config = new Properties();
    config.putAll(Map.of(
        "bootstrap.servers", args[0],
        "state.dir", args[1],
        "main.consumer.group.instance.id", args[2], // a restart does not wait for the session of the killed process
        "application.id", "relay",
        "processing.guarantee", StreamsConfig.EXACTLY_ONCE_V2,
        "default.key.serde", Serdes.StringSerde.class,
        "default.value.serde", Serdes.StringSerde.class));
    var streams = new KafkaStreams(builder.build(), config);
    streams.setStateListener((state, previous) -> {
      if (state == KafkaStreams.State.ERROR) {
        Runtime.getRuntime().halt(1);
      }
    });
    streams.start();
  }
}
