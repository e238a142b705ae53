import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The matrix driver for the Java client; doc.go documents its commands. It must compile against every release in the matrix. */
public record Driver(String bootstrap, String topic, int count) {
  public static void main(String[] args) throws InterruptedException {
    var driver = new Driver(args[1], args[2], Integer.parseInt(args[3]));
    switch (args[0]) {
      case "produce" -> List.of(args).subList(4, args.length).forEach(driver::produce);
      case "idempotent" -> driver.idempotent();
      case "consume" -> driver.consume(args[4], "read_uncommitted");
      case "transact" -> driver.transact(List.of(args).subList(4, args.length));
      default -> throw new IllegalArgumentException("unknown command " + args[0] + "; expected produce, idempotent, consume or transact");
    }
  }

  private void produce(String codec) {
    try (var producer = newProducer("compression.type", codec)) {
      for (int i = 0; i < count; i++) {
        send(producer, codec + "-" + i);
      }
    }
  }

  private void idempotent() throws InterruptedException {
    try (var producer = newProducer("enable.idempotence", "true")) {
      for (int i = 0; i < count; i++) {
        send(producer, "idempotent-" + i);
        if (i == 0) {
          producer.flush();
        }
        Thread.sleep(2);
      }
    }
  }

  private KafkaProducer<String, String> newProducer(String setting, String value) {
    return new KafkaProducer<>(Map.of("bootstrap.servers", bootstrap, setting, value), new StringSerializer(), new StringSerializer());
  }

  private void send(KafkaProducer<String, String> producer, String key) {
    producer.send(
        new ProducerRecord<>(topic, key, key.repeat(20)),
        (metadata, error) -> System.out.println(error == null ? "acked " + key : "failed " + key + " " + error));
  }

  private void transact(List<String> steps) {
    var producer = newTransactionalProducer();
    try (var group = newConsumer(topic, "read_committed")) {
      for (int partition = 0; partition < steps.size(); partition++) {
        String action = steps.get(partition).split(":")[0], name = steps.get(partition).split(":")[1];
        producer.beginTransaction();
        for (int i = 0; i < 10; i++) {
          String key = name + "-" + i;
          producer.send(new ProducerRecord<>(topic, key, key.repeat(20)));
        }
        producer.flush();
        producer.sendOffsetsToTransaction(Map.of(new TopicPartition(topic, partition), new OffsetAndMetadata(1)), group.groupMetadata());
        if (action.equals("fence")) {
          var successor = newTransactionalProducer();
          end(name, producer::commitTransaction);
          producer.close(Duration.ZERO);
          producer = successor;
        } else if (!end(name, action.equals("commit") ? producer::commitTransaction : producer::abortTransaction)) {
          break;
        }
      }
    } finally {
      producer.close(Duration.ZERO);
    }
    consume(topic + "-reader", "read_committed");
  }

  private KafkaProducer<String, String> newTransactionalProducer() {
    var producer = newProducer("transactional.id", topic);
    producer.initTransactions();
    return producer;
  }

  /** Ends a transaction, prints the result, and returns whether it succeeded. */
  private static boolean end(String name, Runnable commitOrAbort) {
    try {
      commitOrAbort.run();
      System.out.println("acked " + name);
      return true;
    } catch (KafkaException error) {
      System.out.println("failed " + name + " " + error);
      return false;
    }
  }

  private KafkaConsumer<String, String> newConsumer(String group, String isolation) {
    Map<String, Object> settings =
        Map.of("bootstrap.servers", bootstrap, "group.id", group, "auto.offset.reset", "earliest", "isolation.level", isolation);
    return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
  }

  private void consume(String group, String isolation) {
    try (var consumer = newConsumer(group, isolation)) {
      consumer.subscribe(List.of(topic));
      for (int read = 0; read < count; ) {
        for (var r : consumer.poll(Duration.ofSeconds(1))) {
          System.out.println("record " + r.partition() + " " + r.offset() + " " + r.key() + " " + r.value());
          read++;
        }
      }
      consumer.commitSync();
    }
  }
}
