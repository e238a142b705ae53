import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes each input line as a record, with the default settings. The arguments are the addresses and the topic. A line
 * starts with its partition. The program prints the line when it is acknowledged, or else the error.
 */
public final class LineProducer {
    private LineProducer() {}

    public static void main(String[] args) throws IOException {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0]);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8))) {
            in.lines().forEach(line -> producer.send(
                    new ProducerRecord<>(args[1], Integer.valueOf(line.split(" ")[0]), null, line),
                    (metadata, error) -> System.out.println(error == null ? line : error)));
        }
    }
}
