import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;
import java.util.function.Function;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.ShareGroupDescription;
import org.apache.kafka.clients.admin.SharePartitionOffsetInfo;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The fixture of one scenario. Its topic and its share group have the name of the scenario's method. */
abstract class Scenario implements AutoCloseable {
  /** Limits every wait. It only detects a hang. */
  static final long TIMEOUT_MS = Long.getLong("timeout.ms");
  static final String EXPLICIT = "share.acknowledgement.mode=explicit";
  static final String RECORD_LIMIT = "share.acquire.mode=record_limit";

  String servers;
  String name;
  Admin admin;
  private final Deque<AutoCloseable> resources = new ConcurrentLinkedDeque<>();
  private KafkaProducer<String, String> producer;

  interface Action {
    void run() throws Exception;
  }

  /** Creates the topic with one partition, and configures the group. */
  void setUp(String... groupConfig) throws Exception {
    createTopic(name, 1);
    setUpGroup(name, groupConfig);
  }

  /** Unless the config says otherwise, the group starts at the first record, and its locks outlast every wait. */
  void setUpGroup(String group, String... config) throws Exception {
    configure(group, parse(config, "share.auto.offset.reset=earliest", "share.record.lock.duration.ms=600000"));
  }

  void configure(String... config) throws Exception {
    configure(name, parse(config));
  }

  private void configure(String group, Map<String, String> config) throws Exception {
    var resource = new ConfigResource(ConfigResource.Type.GROUP, group);
    List<AlterConfigOp> changes = new ArrayList<>();
    config.forEach((key, value) -> changes.add(new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET)));
    admin.incrementalAlterConfigs(Map.of(resource, changes)).all().get();
    eventually(() -> {
      var described = admin.describeConfigs(List.of(resource)).all().get().get(resource);
      config.forEach((key, value) -> equal(value, described.get(key) == null ? null : described.get(key).value()));
    });
  }

  void createTopic(String topic, int partitions, String... config) throws Exception {
    admin.createTopics(List.of(new NewTopic(topic, Optional.of(partitions), Optional.empty()).configs(parse(config)))).all().get();
    eventually(() -> admin.describeTopics(List.of(topic)).allTopicNames().get());
  }

  /** Creates a topic for dead letters, and returns the group config that selects it. */
  String deadLetterTopic() throws Exception {
    createTopic("dlq." + name, 1, "errors.deadletterqueue.group.enable=true");
    return "errors.deadletterqueue.topic.name=dlq." + name;
  }

  /** Waits for a number of dead letters, and returns them in the order of their originals. */
  List<ConsumerRecord<String, String>> deadLetters(int count) throws Exception {
    var config = clientConfig(parse(new String[] {"auto.offset.reset=earliest"}));
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.assign(List.of(new TopicPartition("dlq." + name, 0)));
      List<ConsumerRecord<String, String>> letters = new ArrayList<>();
      eventually(() -> {
        consumer.poll(Duration.ofMillis(500)).forEach(letters::add);
        equal(count, letters.size());
      });
      letters.sort(Comparator.comparing(letter -> Long.valueOf(header(letter, "__dlq.errors.offset"))));
      return letters;
    }
  }

  static String header(ConsumerRecord<String, String> record, String key) {
    return new String(record.headers().lastHeader(key).value());
  }

  TopicPartition partition() {
    return new TopicPartition(name, 0);
  }

  /** Returns a producer that sends only when it is flushed, so that a scenario knows its batches. */
  KafkaProducer<String, String> producer(String... config) {
    var all = clientConfig(parse(config, "linger.ms=60000", "batch.size=131072"));
    return own(new KafkaProducer<>(all, new StringSerializer(), new StringSerializer()));
  }

  ProducerRecord<String, String> job(String key, String value) {
    return new ProducerRecord<>(name, 0, key, value);
  }

  static List<ProducerRecord<String, String>> jobs(String topic, int partition, int count) {
    return IntStream.range(0, count).mapToObj(i -> new ProducerRecord<>(topic, partition, "k" + i, "v" + i)).toList();
  }

  /** Writes one batch of each size, and returns the last offset. */
  long produce(int... sizes) throws Exception {
    long last = -1;
    for (int size : sizes) {
      last = send(jobs(name, 0, size));
    }
    return last;
  }

  long send(List<ProducerRecord<String, String>> batch) throws Exception {
    if (producer == null) {
      producer = producer();
    }
    return send(producer, batch);
  }

  static long send(KafkaProducer<String, String> producer, List<ProducerRecord<String, String>> batch) throws Exception {
    var results = batch.stream().map(producer::send).toList();
    producer.flush();
    long last = -1;
    for (var result : results) {
      last = result.get().offset();
    }
    return last;
  }

  /** Returns a consumer of the topic, which has the client's defaults except for the config. */
  Member join(String... config) {
    var member = own(new Member(clientConfig(parse(config, "group.id=" + name))));
    member.subscribe(List.of(name));
    return member;
  }

  /**
   * Accepts a backlog of several polls with a new member, and closes it so that all its acknowledgements are sent.
   * The client keeps those of a poll for its next fetch, and there is none if a fetch in the background brings the
   * last records. commitSync does not send them.
   */
  void drainBacklog(String deliveries) {
    try (var member = join()) {
      member.drain(deliveries);
    }
  }

  /** Checks that the member gets no record before a new one. */
  void expectNothingElse(Member member) throws Exception {
    member.drain(produce(1) + ":1");
  }

  /** Returns null if the group has no start offset. */
  SharePartitionOffsetInfo offsets() throws Exception {
    return admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec())).all().get().get(name).get(partition());
  }

  void awaitLag(long lag) throws Exception {
    eventually(() -> equal(Optional.of(lag), Optional.ofNullable(offsets()).flatMap(SharePartitionOffsetInfo::lag)));
  }

  ShareGroupDescription describe() throws Exception {
    return admin.describeShareGroups(List.of(name)).all().get().get(name);
  }

  void awaitEmpty() throws Exception {
    eventually(() -> equal(GroupState.EMPTY, describe().groupState()));
  }

  /** Runs each member in a thread until all are done. The handler chooses the acknowledgement of each record. */
  void work(List<Member> members, BooleanSupplier done, Function<ConsumerRecord<String, String>, AcknowledgeType> handler) throws Exception {
    long deadline = System.currentTimeMillis() + TIMEOUT_MS;
    var failure = new AtomicReference<Throwable>();
    var threads = members.stream().map(member -> new Thread(() -> {
      while (!done.getAsBoolean() && failure.get() == null) {
        check(System.currentTimeMillis() < deadline, "the work did not finish");
        member.poll(Duration.ofMillis(200)).forEach(record -> member.acknowledge(record, handler.apply(record)));
        member.commit();
      }
    })).toList();
    for (var thread : threads) {
      thread.setUncaughtExceptionHandler((failed, e) -> failure.compareAndSet(null, e));
      thread.start();
    }
    for (var thread : threads) {
      thread.join();
    }
    if (failure.get() != null) {
      throw new ExecutionException(failure.get());
    }
  }

  /** Repeats an action until its checks and its admin requests succeed. */
  static void eventually(Action action) throws Exception {
    for (long deadline = System.currentTimeMillis() + TIMEOUT_MS; ; Thread.sleep(200)) {
      try {
        action.run();
        return;
      } catch (AssertionError | ExecutionException e) {
        if (System.currentTimeMillis() > deadline) {
          throw e;
        }
      }
    }
  }

  static void check(boolean condition, String failure) {
    if (!condition) {
      throw new AssertionError(failure);
    }
  }

  static void equal(Object want, Object got) {
    check(Objects.equals(want, got), "got <" + got + ">; expected <" + want + ">");
  }

  static void fails(Class<? extends Exception> want, Action action) {
    Throwable got = null;
    try {
      action.run();
    } catch (Exception e) {
      got = e instanceof ExecutionException ? e.getCause() : e;
    }
    check(want.isInstance(got), "got <" + got + ">; expected " + want.getSimpleName());
  }

  /** Parses NAME=VALUE pairs. */
  private static Map<String, String> parse(String[] pairs, String... defaults) {
    Map<String, String> config = new HashMap<>();
    Stream.concat(Stream.of(defaults), Stream.of(pairs)).map(pair -> pair.split("=", 2)).forEach(pair -> config.put(pair[0], pair[1]));
    return config;
  }

  Map<String, Object> clientConfig(Map<String, String> config) {
    var all = new HashMap<String, Object>(config);
    all.put("bootstrap.servers", servers);
    all.put("metric.reporters", ""); // Registering the metrics with JMX is most of the cost of a new client.
    return all;
  }

  <T extends AutoCloseable> T own(T resource) {
    resources.push(resource);
    return resource;
  }

  @Override
  public void close() throws Exception {
    for (var resource : resources) {
      resource.close();
    }
  }
}
