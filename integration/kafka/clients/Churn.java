import java.io.FileReader;
import java.util.Properties;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Creates a producer for each record, 20 times a second. The arguments are a file of settings and the topic. */
public class Churn {
  public static void main(String[] args) throws Exception {
    var settings = new Properties();
    settings.load(new FileReader(args[0]));
    var handlers = Executors.newFixedThreadPool(20);
    Runnable handleRequest = () -> {
      try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
        producer.send(new ProducerRecord<>(args[1], "event"), (metadata, error) -> System.out.println(error == null ? "acked" : error));
      }
    };
    Executors.newSingleThreadScheduledExecutor().scheduleAtFixedRate(() -> handlers.execute(handleRequest), 0, 50, TimeUnit.MILLISECONDS);
  }
}
