import java.io.FileReader;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.AuthorizationException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Copies the first half of each value to another topic. The arguments are a file of settings and the two topics. */
public class Halver {
  public static void main(String[] args) throws Exception {
    var settings = new Properties();
    settings.load(new FileReader(args[0]));
    var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    consumer.subscribe(List.of(args[1]));
    while (true) {
      try {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          producer.send(new ProducerRecord<>(args[2], Arrays.copyOf(record.value(), record.value().length / 2))).get();
        }
      } catch (AuthorizationException e) {
        System.out.println(e);
        Thread.sleep(500);
      }
    }
  }
}
