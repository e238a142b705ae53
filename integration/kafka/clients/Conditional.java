import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes conditionally to the empty topic "java" with the producer's defaults, and prints the outcome of each write. The
 * argument is the bootstrap address.
 */
public class Conditional {
    static KafkaProducer<String, String> producer;

    public static void main(String[] args) throws Exception {
        producer = new KafkaProducer<>(Map.of("bootstrap.servers", args[0]), new StringSerializer(), new StringSerializer());
        for (String expected : List.of("1", "0", "0", "one", "1")) print(send(expected, 1));
        // Each of these records fills a batch, so the later batches are in flight when the first one is rejected.
        var pipelined = List.of(send("0", 20_000), send("2", 20_000), send("3", 20_000));
        for (var result : pipelined) print(result);
        producer.close();
    }

    static Future<RecordMetadata> send(String expected, int bytes) {
        var record = new ProducerRecord<String, String>("java", 0, null, "x".repeat(bytes));
        record.headers().add("streamhouse-expected-offset", expected.getBytes());
        return producer.send(record);
    }

    static void print(Future<RecordMetadata> result) throws InterruptedException {
        try {
            System.out.println("outcome: stored at " + result.get().offset());
        } catch (ExecutionException e) {
            System.out.println("outcome: " + e.getCause().getClass().getSimpleName() + ": " + e.getCause().getMessage());
        }
    }
}
