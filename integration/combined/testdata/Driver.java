import java.io.FileOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Runs the Java clients of the combined fault test, as doc.go specifies. */
public class Driver {
  private static final int PARTITIONS = 3;
  private static final long INTERVAL_MS = 250;
  private static final AtomicLong NUMBERS = new AtomicLong();
  private static Path directory;
  private static PrintStream journal;

  private final String name;

  private interface Role {
    void run(Driver client) throws Exception;
  }

  private Driver(String role) {
    name = "java/" + role;
  }

  public static void main(String[] args) throws IOException {
    directory = Path.of(args[0]);
    journal = new PrintStream(new FileOutputStream(directory.resolve("java.journal").toFile(), true));
    Map<String, Role> roles = Map.of(
        "writer", Driver::writer, "newcomer", Driver::newcomer, "transactor", Driver::transactor, "relay", Driver::relay, "reader", Driver::reader,
        "worker", Driver::worker);
    roles.forEach((name, role) -> new Thread(() -> new Driver(name).run(role), name).start());
  }

  private void run(Role role) {
    while (true) {
      try {
        Thread.sleep(INTERVAL_MS);
        role.run(this);
        report("done");
        return;
      } catch (Exception e) {
        report("error", "restarting:", e, e.getCause());
      }
    }
  }

  private void report(String event, Object... fields) {
    var line = new StringBuilder(event + " " + name);
    for (Object field : fields) {
      line.append(' ').append(field);
    }
    journal.print(line.toString().replace('\n', ' ') + "\n");
  }

  /** Waits, and returns whether the writers should continue. */
  private static boolean tick(long ms) throws InterruptedException {
    Thread.sleep(ms);
    return !Files.exists(directory.resolve("stop"));
  }

  private static Map<String, Object> config(Map<String, Object> settings) throws IOException {
    var config = new HashMap<>(settings);
    config.put("bootstrap.servers", Files.readString(directory.resolve("servers")));
    return config;
  }

  private static KafkaProducer<String, String> producer(Map<String, Object> settings) throws IOException {
    return new KafkaProducer<>(config(settings), new StringSerializer(), new StringSerializer());
  }

  private KafkaConsumer<String, String> consumer(String rack, boolean autoCommit) throws IOException {
    Map<String, Object> settings = Map.of("group.id", name.replace('/', '-'), "client.rack", rack, "auto.offset.reset", "earliest",
        "isolation.level", "read_committed", "enable.auto.commit", autoCommit);
    return new KafkaConsumer<>(config(settings), new StringDeserializer(), new StringDeserializer());
  }

  private static String recordId(ConsumerRecord<String, String> record) {
    return new String(record.headers().lastHeader("id").value());
  }

  private void send(KafkaProducer<String, String> producer, String instance, String topic, int partition, String key, String value) {
    String id = name + instance + "#" + NUMBERS.getAndIncrement();
    var record = new ProducerRecord<>(topic, partition, key, value.equals("-") ? null : value);
    record.headers().add("id", id.getBytes());
    report("send", id, topic, partition, key, value);
    try {
      producer.send(record, (metadata, e) -> {
        if (e == null) {
          report("ack", id, metadata.offset());
        } else {
          report("fail", id, e);
        }
      });
    } catch (RuntimeException e) {
      report("fail", id, e);
      throw e;
    }
  }

  private void sendStep(KafkaProducer<String, String> producer, int n) {
    int key = n / 16 + n % 5;
    send(producer, "", "events", n % PARTITIONS, "k", "v" + n);
    send(producer, "", "table", key % PARTITIONS, "k" + key, n % 7 == 0 ? "-" : "v" + n);
  }

  private void begin(KafkaProducer<String, String> producer) {
    producer.beginTransaction();
    report("begin");
  }

  /** Ends the transaction, and returns whether it is committed. */
  private boolean end(KafkaProducer<String, String> producer, boolean commit) {
    if (commit) {
      report("committing");
      try {
        producer.commitTransaction();
        report("committed");
        return true;
      } catch (TimeoutException e) {
        throw e; // The outcome is unknown, so the client does not allow an abort.
      } catch (KafkaException e) {
        report("error", "aborting:", e);
      }
    } else {
      producer.flush();
    }
    producer.abortTransaction();
    report("aborted");
    return false;
  }

  private void writer() throws Exception {
    try (var producer = producer(Map.of())) {
      for (int n = 0; tick(INTERVAL_MS); n++) {
        sendStep(producer, n);
      }
    }
  }

  private void newcomer() throws Exception {
    var threads = Executors.newCachedThreadPool();
    for (int i = 0; tick(1000); i++) {
      String instance = Integer.toString(i);
      threads.execute(() -> {
        try (var producer = producer(Map.of())) {
          for (int n = 0; n < 3; n++) {
            for (int partition = 0; partition < PARTITIONS; partition++) {
              send(producer, instance, "events", partition, "k", "v" + n);
            }
            Thread.sleep(INTERVAL_MS);
          }
        } catch (Exception e) {
          report("error", e);
        }
      });
    }
    threads.shutdown();
    threads.awaitTermination(1, TimeUnit.DAYS);
  }

  private void transactor() throws Exception {
    try (var producer = producer(Map.of("transactional.id", name))) {
      producer.initTransactions();
      for (int n = 0; tick(INTERVAL_MS); n++) {
        begin(producer);
        sendStep(producer, 2 * n);
        Thread.sleep(INTERVAL_MS);
        sendStep(producer, 2 * n + 1);
        end(producer, n % 4 != 1);
      }
    }
  }

  private void relay() throws Exception {
    try (var producer = producer(Map.of("transactional.id", name)); var consumer = consumer("c", false)) {
      producer.initTransactions();
      consumer.subscribe(List.of("events"));
      for (int n = 0; ; ) {
        var batch = consumer.poll(Duration.ofSeconds(1));
        if (batch.isEmpty()) {
          continue;
        }
        begin(producer);
        batch.forEach(record -> send(producer, "", "relayed", record.partition(), "k", recordId(record)));
        producer.sendOffsetsToTransaction(batch.nextOffsets(), consumer.groupMetadata());
        if (!end(producer, n++ % 10 != 1)) {
          batch.partitions().forEach(partition -> consumer.seek(partition, batch.records(partition).get(0).offset()));
        }
        Thread.sleep(INTERVAL_MS);
      }
    }
  }

  private void reader() throws Exception {
    try (var consumer = consumer("b", true)) {
      consumer.subscribe(List.of("events", "table"));
      while (true) {
        consumer.poll(Duration.ofSeconds(1)).forEach(this::reportRead);
      }
    }
  }

  private void worker() throws Exception {
    var config = config(Map.of("group.id", name.replace('/', '-')));
    try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of("events", "table"));
      while (true) {
        consumer.poll(Duration.ofSeconds(1)).forEach(this::reportRead);
        Thread.sleep(INTERVAL_MS / PARTITIONS);
      }
    }
  }

  private void reportRead(ConsumerRecord<String, String> r) {
    report("read", recordId(r), r.topic(), r.partition(), r.key(), r.value() == null ? "-" : r.value(), r.offset());
  }
}
