import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RENEW;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import java.util.TreeMap;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A share consumer with checks. They write deliveries as ranges of offsets with their delivery count, as in "0-4:1 7:2". */
class Member extends KafkaShareConsumer<String, String> {
  private static final long SHORT_POLL_MS = 500;

  private final boolean explicit;
  private boolean renews;
  /** The result of the last call of next. */
  private List<ConsumerRecord<String, String>> held = List.of();

  Member(Map<String, Object> config) {
    super(config, new StringDeserializer(), new StringDeserializer());
    explicit = "explicit".equals(config.get("share.acknowledgement.mode"));
  }

  /**
   * Returns the next poll that has records. It polls only once if it can, because a poll that starts while a response is
   * arriving makes the client fetch again in the background. Renewed records appear only when a poll ends.
   */
  List<ConsumerRecord<String, String>> next() {
    return next(renews ? SHORT_POLL_MS : Scenario.TIMEOUT_MS);
  }

  private List<ConsumerRecord<String, String>> next(long pollMs) {
    held = new ArrayList<>();
    for (long deadline = System.currentTimeMillis() + Scenario.TIMEOUT_MS; held.isEmpty(); ) {
      Scenario.check(System.currentTimeMillis() < deadline, "no record arrived");
      poll(Duration.ofMillis(pollMs)).forEach(held::add);
    }
    return held;
  }

  /** Checks the next poll that has records. */
  Member expect(String deliveries) {
    Scenario.equal(deliveries, format(next()));
    return this;
  }

  /** Checks that no record arrives for a time. Scenario.eventually does not retry its failure. */
  void expectSilence(long ms) {
    for (var record : poll(Duration.ofMillis(ms))) {
      throw new IllegalStateException("got the unexpected " + record);
    }
  }

  /** Accepts at least a number of records, over any number of polls. */
  List<ConsumerRecord<String, String>> take(long count) {
    List<ConsumerRecord<String, String>> all = new ArrayList<>();
    while (all.size() < count) {
      all.addAll(next(SHORT_POLL_MS)); // A poll does not fetch again after a response that has only markers.
      if (explicit) {
        ack(ACCEPT);
      }
    }
    commit();
    return all;
  }

  /** Accepts exactly the given deliveries, over any number of polls. */
  List<ConsumerRecord<String, String>> drain(String deliveries) {
    var all = take(Stream.of(deliveries.split(" ")).map(range -> range.split("[-:]"))
        .mapToLong(range -> Long.parseLong(range[range.length - 2]) - Long.parseLong(range[0]) + 1).sum());
    Scenario.equal(deliveries, format(all));
    return all;
  }

  /** Acknowledges the held records with the types in turn. A null skips a record. */
  Member ack(AcknowledgeType... types) {
    renews |= Stream.of(types).anyMatch(RENEW::equals);
    for (int i = 0; i < held.size(); i++) {
      if (types[i % types.length] != null) {
        acknowledge(held.get(i), types[i % types.length]);
      }
    }
    return this;
  }

  /** Commits the acknowledgements, and throws the error of any partition. */
  Member commit() {
    for (var error : commitSync().values()) {
      if (error.isPresent()) {
        throw error.get();
      }
    }
    return this;
  }

  /** Returns a map to which the commit callback adds "ok" or the name of the error for each offset. */
  Map<Long, String> watchCommits() {
    Map<Long, String> results = new TreeMap<>();
    setAcknowledgementCommitCallback((partitions, e) -> partitions.values().forEach(
        offsets -> offsets.forEach(offset -> results.put(offset, e == null ? "ok" : e.getClass().getSimpleName()))));
    return results;
  }

  static int count(ConsumerRecord<String, String> record) {
    return record.deliveryCount().orElseThrow();
  }

  static String format(List<ConsumerRecord<String, String>> records) {
    var sorted = records.stream().sorted(Comparator.comparingLong(ConsumerRecord::offset)).toList();
    var text = new StringJoiner(" ");
    for (int i = 0, n; i < sorted.size(); i += n) {
      var first = sorted.get(i);
      n = 1;
      while (i + n < sorted.size() && sorted.get(i + n).offset() == first.offset() + n && count(sorted.get(i + n)) == count(first)) {
        n++;
      }
      text.add(first.offset() + (n > 1 ? "-" + (first.offset() + n - 1) : "") + ":" + count(first));
    }
    return text.toString();
  }
}
