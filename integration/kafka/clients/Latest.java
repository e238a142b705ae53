import java.nio.file.*;
import java.util.*;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.InvalidStateStoreException;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.processor.StateRestoreListener;
import org.apache.kafka.streams.state.*;

/**
 * Keeps the latest value of each key of the topic "updates" in a Kafka Streams store. The arguments are the bootstrap
 * address, the state directory, and a file that must exist before a restoration proceeds. Once the store is restored, the
 * program prints its contents and the number of changelog records that it has read. It then runs until it is stopped.
 */
public class Latest {
    public static void main(String[] args) throws Exception {
        var builder = new StreamsBuilder();
        builder.stream("updates").toTable(Materialized.as("values"));
        var config = new Properties();
        config.putAll(Map.of("bootstrap.servers", args[0], "state.dir", args[1], "application.id", "latest",
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class, "commit.interval.ms", 1000,
            "statestore.cache.max.bytes", 0, // every update reaches the changelog
            "main.consumer.group.instance.id", "only")); // a restart does not wait for the session of the previous process
        var streams = new KafkaStreams(builder.build(), config);
        var restoration = new Restoration(Path.of(args[2]), new AtomicLong());
        streams.setGlobalStateRestoreListener(restoration);
        streams.start();
        for (var entry : waitForValues(streams).entrySet()) System.out.println("value " + entry.getKey() + " " + entry.getValue());
        System.out.println("restored " + restoration.records() + " records");
    }

    static Map<String, String> waitForValues(KafkaStreams streams) throws InterruptedException {
        for (;; Thread.sleep(100)) {
            if (streams.state() != KafkaStreams.State.RUNNING) continue;
            try (var all = streams.store(StoreQueryParameters.fromNameAndType("values", QueryableStoreTypes.<String, String>keyValueStore())).all()) {
                Map<String, String> values = new TreeMap<>();
                all.forEachRemaining(entry -> values.put(entry.key, entry.value));
                return values;
            } catch (InvalidStateStoreException e) {
                System.out.println("the store is not ready: " + e.getMessage());
            }
        }
    }

    record Restoration(Path proceed, AtomicLong records) implements StateRestoreListener {
        @Override public void onRestoreStart(TopicPartition partition, String store, long start, long end) {
            System.out.println("restoring " + partition);
            while (!Files.exists(proceed)) LockSupport.parkNanos(10_000_000);
        }

        @Override public void onBatchRestored(TopicPartition partition, String store, long end, long count) { records.addAndGet(count); }
        @Override public void onRestoreEnd(TopicPartition partition, String store, long total) {}
    }
}
