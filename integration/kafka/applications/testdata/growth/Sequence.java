import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes and reads numbered records with the Java client, as sequence_test.go specifies. It runs once for each group protocol,
 * in the topics "java-classic" and "java-consumer".
 */
public class Sequence {
  private final String servers;
  private final Path stopFile;
  private final int partitions;
  private final int recordBytes;
  private final long intervalMs;
  private final String protocol;
  private final String topic;
  private final AtomicLong slowestNanos = new AtomicLong();
  /** The number of records in each partition. It is unknown until the producer has finished. */
  private volatile long total = Long.MAX_VALUE;

  private Sequence(String[] args, String protocol) {
    servers = args[0];
    stopFile = Path.of(args[1]);
    partitions = Integer.parseInt(args[2]);
    recordBytes = Integer.parseInt(args[3]);
    intervalMs = Long.parseLong(args[4]);
    this.protocol = protocol;
    topic = "java-" + protocol;
  }

  public static void main(String[] args) {
    Thread.setDefaultUncaughtExceptionHandler((thread, e) -> fail(e));
    for (String protocol : List.of("classic", "consumer")) {
      var sequence = new Sequence(args, protocol);
      new Thread(sequence::produce).start();
      new Thread(sequence::consume).start();
    }
  }

  private static void fail(Throwable e) {
    e.printStackTrace();
    Runtime.getRuntime().halt(1);
  }

  private String value(long number) {
    String digits = Long.toString(number);
    return digits + " ".repeat(recordBytes - digits.length());
  }

  private void produce() {
    long number = 0;
    try (var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer())) {
      for (; !Files.exists(stopFile); number++) {
        long start = System.nanoTime();
        for (int partition = 0; partition < partitions; partition++) {
          producer.send(new ProducerRecord<>(topic, partition, null, value(number)), (metadata, e) -> {
            if (e != null) {
              fail(e);
            }
            slowestNanos.accumulateAndGet(System.nanoTime() - start, Math::max);
          });
        }
        Thread.sleep(intervalMs);
      }
    } catch (InterruptedException e) {
      fail(e);
    }
    total = number;
  }

  private void consume() {
    Map<String, Object> config = Map.of("bootstrap.servers", servers, "group.id", topic, "group.protocol", protocol, "auto.offset.reset", "earliest");
    long[] next = new long[partitions];
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(topic));
      for (long reported = 0, read = 0; read < total; ) {
        for (var record : consumer.poll(Duration.ofMillis(200))) {
          long want = next[record.partition()]++;
          if (record.offset() != want || !record.value().equals(value(want))) {
            throw new AssertionError("%s/%d delivered %s at offset %d; expected %d".formatted(topic, record.partition(), record.value().trim(), record.offset(), want));
          }
        }
        read = Arrays.stream(next).min().orElseThrow();
        if (read >= reported + 3) {
          consumer.commitSync(); // Unlike an automatic commit, this one throws if it fails.
          reported = read;
          System.out.println("progress " + topic + " " + read);
        }
      }
    }
    System.out.println("done " + topic + " " + total + " " + slowestNanos.get() / 1_000_000);
  }
}
