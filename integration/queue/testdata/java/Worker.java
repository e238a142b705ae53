import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The Java worker, as doc.go specifies. */
public class Worker {
  public static void main(String[] args) throws InterruptedException {
    Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", args[1], "share.acknowledgement.mode", "explicit");
    var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of(args[1]));
    while (true) {
      List<ConsumerRecord<String, String>> accepted = new ArrayList<>();
      for (var record : consumer.poll(Duration.ofSeconds(1))) {
        int count = record.deliveryCount().orElseThrow();
        System.out.println("delivered " + record.key() + " " + count);
        switch (count == 1 ? record.value() : "accept") {
          case "hang" -> Thread.sleep(Long.MAX_VALUE);
          case "release" -> consumer.acknowledge(record, RELEASE);
          case "reject" -> consumer.acknowledge(record, REJECT);
          default -> {
            consumer.acknowledge(record, ACCEPT);
            accepted.add(record);
          }
        }
      }
      consumer.commitSync().forEach((partition, error) -> error.ifPresentOrElse(
          e -> System.out.println("error " + e),
          () -> accepted.stream().filter(r -> r.partition() == partition.partition()).forEach(r -> System.out.println("confirmed " + r.key()))));
    }
  }
}
