import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.producer.ProducerRecord;

/** What StreamHouse adds to share groups. The consumers know nothing about it. */
class Additions extends Scenario {
  public String backoffDeadLetterAndRedrive() throws Exception {
    setUp(deadLetterTopic(), "share.retry.backoff.ms=500", "share.delivery.count.limit=4");
    setUpGroup(name + "2");
    produce(1);
    var bystander = join("group.id=" + name + "2");
    bystander.drain("0:1");
    var member = join(EXPLICIT).expect("0:1");
    List<Long> waits = new ArrayList<>();
    for (int count = 2; count <= 4; count++) {
      long released = System.currentTimeMillis();
      member.ack(RELEASE).expect("0:" + count);
      waits.add(System.currentTimeMillis() - released);
      check(waits.get(count - 2) >= 500 << (count - 2), "the record returned after " + waits + " ms");
    }
    member.ack(RELEASE).commit();
    equal("4", header(deadLetters(1).get(0), "__dlq.errors.delivery.count"));
    awaitLag(0);

    redrive();
    equal("v0", member.drain("0:1").get(0).value());
    redrive();
    expectNothingElse(member);
    bystander.drain("1:1");
    return "retries after " + waits + " ms, 1 dead letter, redriven once and only to its own group";
  }

  public void backoffHasAMaximum() throws Exception {
    // Without the maximum, the last wait would take hours.
    setUp("share.retry.backoff.ms=20", "share.retry.backoff.max.ms=40", "share.delivery.count.limit=22");
    produce(1);
    var member = join(EXPLICIT);
    for (int count = 1; count <= 22; count++) {
      member.expect("0:" + count).ack(RELEASE);
    }
  }

  public void backoffDelaysNoOtherRecord() throws Exception {
    setUp("share.retry.backoff.ms=600000");
    produce(1);
    expectNothingElse(join(EXPLICIT).expect("0:1").ack(RELEASE).commit());
    awaitLag(1);
  }

  public String delayedDelivery() throws Exception {
    setUp(deadLetterTopic(), "share.delay.enable=true");
    var member = join();
    send(List.of(due(System.currentTimeMillis() + 3_600_000), due(1), due("soon"), job("k", "v")));
    member.drain("1:1 3:1");
    deadLetters(1); // The due time of the third job is malformed.
    long at = System.currentTimeMillis() + 3000;
    send(producer("compression.type=gzip"), List.of(due(at)));
    member.expect("4:1");
    long late = System.currentTimeMillis() - at;
    check(late >= 0, "the record arrived " + -late + " ms early");
    member.commit();
    awaitLag(1);
    return "a record that was due in 3000 ms arrived " + late + " ms after that";
  }

  public void delaysAreOffByDefault() throws Exception {
    setUp();
    send(List.of(due(System.currentTimeMillis() + 3_600_000)));
    join().drain("0:1");
  }

  public void failingRecordBlocksOnlyItsKey() throws Exception {
    setUp(deadLetterTopic(), "share.ordering=key", "share.delivery.count.limit=2");
    send(Stream.of("a", "a", "b", "b", null, null).map(key -> job(key, "v")).toList());
    var member = join(EXPLICIT).expect("0:1 2:1 4-5:1").ack(null, ACCEPT, ACCEPT, ACCEPT).commit();
    var other = join(EXPLICIT);
    other.drain("3:1");
    member.ack(RELEASE, null, null, null).commit();
    other.expect("0:2").ack(RELEASE).drain("1:1");
    equal("0", header(deadLetters(1).get(0), "__dlq.errors.offset"));
  }

  public String keysStayInOrderThroughRetries() throws Exception {
    final int keys = 50;
    final int rounds = 12;
    setUp("share.ordering=key", "share.retry.backoff.ms=20");
    send(IntStream.range(0, keys * rounds).mapToObj(i -> job("k" + i % keys, "" + i / keys)).toList());
    Map<String, Integer> next = new ConcurrentHashMap<>();
    var accepted = new AtomicInteger();
    var retries = new AtomicInteger();
    var members = Stream.generate(() -> join(EXPLICIT, RECORD_LIMIT, "max.poll.records=10")).limit(3).toList();
    work(members, () -> accepted.get() == keys * rounds, r -> {
      equal(next.getOrDefault(r.key(), 0), Integer.valueOf(r.value()));
      if (r.offset() % 7 == 0 && Member.count(r) < 3) {
        retries.incrementAndGet();
        return RELEASE;
      }
      next.merge(r.key(), 1, Integer::sum);
      accepted.incrementAndGet();
      return ACCEPT;
    });
    awaitLag(0);
    return accepted + " records of " + keys + " keys in order, with " + members.size() + " consumers and " + retries + " retries";
  }

  public void letterWaitsForItsTopic() throws Exception {
    setUp("errors.deadletterqueue.topic.name=dlq." + name);
    produce(1);
    expectNothingElse(join(EXPLICIT).expect("0:1").ack(REJECT).commit());
    awaitLag(1);
    deadLetterTopic();
    deadLetters(1);
    awaitLag(0);
  }

  public void heldRecordDoesNotStopItsPartition() throws Exception {
    setUp();
    produce(1);
    join().expect("0:1");
    produce(1000, 1000, 1000, 1000, 1000);
    drainBacklog("1-5000:1");
    equal(0L, offsets().startOffset());
    awaitLag(1);
  }

  public void latestIsChosenAtTheAssignment() throws Exception {
    createTopic(name, 1);
    produce(2);
    try (var member = join()) {
      eventually(() -> {
        member.expectSilence(10);
        check(offsets() != null, "the group has no offset");
      });
    }
    produce(2);
    join().drain("2-3:1");
  }

  private ProducerRecord<String, String> due(Object at) {
    var record = job("k", "v");
    record.headers().add("streamhouse-deliver-at", at.toString().getBytes());
    return record;
  }

  private void redrive() throws Exception {
    var command = new ProcessBuilder(System.getProperty("cli"), "queue", "redrive", name, "--addr", System.getProperty("addr"));
    var process = command.redirectErrorStream(true).start();
    String out = new String(process.getInputStream().readAllBytes());
    check(process.waitFor() == 0, out);
  }
}
