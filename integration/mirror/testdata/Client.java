import java.time.Duration;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Reads or writes with the Java client. kafkaPrograms in clients_test.go describes the arguments and the output. */
public class Client {
  public static void main(String[] args) {
    if (args[0].equals("read")) {
      read(args[1], args[2], List.of(args).subList(3, args.length));
    } else {
      write(args[1], args[2], Integer.parseInt(args[3]));
    }
  }

  private static void read(String servers, String group, List<String> topics) {
    Map<String, Object> config =
        Map.of("bootstrap.servers", servers, "group.id", group, "isolation.level", "read_committed", "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      consumer.subscribe(topics);
      while (consumer.assignment().isEmpty() || consumer.assignment().stream().anyMatch(p -> consumer.currentLag(p).orElse(1) > 0)) {
        for (var r : consumer.poll(Duration.ofMillis(200))) {
          System.out.printf("%s %d %d %d %s %s", r.topic(), r.partition(), r.offset(), r.timestamp(), hex(r.key()), hex(r.value()));
          r.headers().forEach(h -> System.out.printf(" %s=%s", h.key(), hex(h.value())));
          System.out.println();
        }
      }
      consumer.commitSync();
    }
  }

  private static String hex(byte[] data) {
    return data == null ? "null" : HexFormat.of().formatHex(data);
  }

  private static void write(String servers, String topic, int count) {
    try (var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer())) {
      for (int i = 0; i < count; i++) {
        producer.send(new ProducerRecord<>(topic, Integer.toString(i)), (metadata, error) -> {
          if (error != null) {
            System.out.println(error);
          }
        });
      }
      System.out.println("sent");
    }
  }
}
