import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Which records a fetch returns, and how many. */
class Fetches extends Scenario {
  public void recordsAreIntact() throws Exception {
    setUp();
    long now = System.currentTimeMillis();
    var full = new ProducerRecord<>(name, 0, now, "schlüssel", "value");
    full.headers().add("a", "1".getBytes()).add("a", null);
    send(List.of(full, job(null, ""), job("", null)));
    var got = join().drain("0-2:1");
    equal("[schlüssel=value, null=, =null]", got.stream().map(r -> r.key() + "=" + r.value()).toList().toString());
    equal(full.headers(), got.get(0).headers());
    equal(now, got.get(0).timestamp());
  }

  public void compressedBatchesAreSplit() throws Exception {
    setUp();
    for (String codec : List.of("gzip", "snappy", "lz4", "zstd")) {
      send(producer("compression.type=" + codec), jobs(name, 0, 10));
    }
    join(RECORD_LIMIT, "max.poll.records=7").drain("0-39:1").forEach(r -> equal("v" + r.offset() % 10, r.value()));
  }

  public void batchOptimizedRoundsUp() throws Exception {
    setUp();
    produce(10, 10);
    join("max.poll.records=4").expect("0-9:1").expect("10-19:1");
  }

  public void recordLimitIsExact() throws Exception {
    setUp();
    produce(10);
    join(RECORD_LIMIT, "max.poll.records=4").expect("0-3:1").expect("4-7:1").expect("8-9:1");
  }

  public void membersSplitOneBatch() throws Exception {
    setUp();
    produce(10);
    var first = join(EXPLICIT, RECORD_LIMIT, "max.poll.records=3").expect("0-2:1");
    var second = join(EXPLICIT).expect("3-9:1");
    first.ack(ACCEPT, RELEASE).commit();
    second.ack(ACCEPT).drain("1:2");
    awaitLag(0);
  }

  public void recordExceedsFetchSize() throws Exception {
    setUp();
    for (int size : new int[] {10, 500_000, 10}) {
      send(List.of(job("k", "x".repeat(size))));
    }
    equal(500_000, join("fetch.max.bytes=1000").drain("0-2:1").get(1).value().length());
  }

  public void waitEndsBelowMinimumSize() throws Exception {
    setUp();
    expectNothingElse(join("fetch.min.bytes=1000000"));
  }

  public void backlogExceedsLockLimit() throws Exception {
    setUp();
    produce(IntStream.range(0, 30).map(i -> 200).toArray());
    drainBacklog("0-5999:1");
    awaitLag(0);
  }

  public void lockLimitPausesDelivery() throws Exception {
    setUp("share.partition.max.record.locks=100");
    produce(100);
    var first = join(EXPLICIT).expect("0-99:1");
    produce(10);
    var second = join();
    eventually(() -> { // Silence proves nothing before the member has its partition.
      second.expectSilence(200);
      equal(2L, describe().members().stream().filter(m -> !m.assignment().topicPartitions().isEmpty()).count());
    });
    second.expectSilence(3000);
    first.ack(ACCEPT).commit();
    second.drain("100-109:1");
  }

  public void concurrentMembersGetEachRecordOnce() throws Exception {
    createTopic(name, 3);
    setUpGroup(name);
    for (int i = 0; i < 30; i++) {
      send(jobs(name, i % 3, 100));
    }
    Set<String> seen = ConcurrentHashMap.newKeySet();
    work(Stream.generate(() -> join(EXPLICIT, "max.poll.records=100")).limit(4).toList(), () -> seen.size() == 3000, r -> {
      check(seen.add(r.partition() + "/" + r.offset()), "got " + r + " twice");
      return ACCEPT;
    });
  }

  public void uncommittedSkipsOnlyMarkers() throws Exception {
    setUp();
    transact();
    join().drain("0-1:1 3-4:1 6-7:1 9-10:1");
  }

  public void committedWaitsForTheDecision() throws Exception {
    setUp("share.isolation.level=read_committed");
    var open = transact();
    produce(1);
    var member = join();
    member.drain("0-1:1 6-7:1");
    member.expectSilence(1000);
    open.commitTransaction();
    member.drain("9-11:1");
  }

  public void releaseDoesNotRevealAbortedRecords() throws Exception {
    setUp("share.isolation.level=read_committed");
    transact().abortTransaction();
    var member = join(EXPLICIT);
    List<ConsumerRecord<String, String>> got = new ArrayList<>();
    work(List.of(member), () -> got.size() >= 8, r -> {
      got.add(r);
      return Member.count(r) == 1 ? RELEASE : ACCEPT;
    });
    equal("0:1 0:2 1:1 1:2 6:1 6:2 7:1 7:2", Member.format(got));
    expectNothingElse(member);
  }

  public void isolationLevelChanges() throws Exception {
    setUp("share.isolation.level=read_committed");
    transact();
    var member = join();
    member.drain("0-1:1 6-7:1");
    configure("share.isolation.level=read_uncommitted");
    member.drain("9-10:1");
  }

  /** Commits the offsets 0-1, aborts 3-4, commits 6-7, and leaves 9-10 open. */
  private KafkaProducer<String, String> transact() throws Exception {
    var producer = producer("transactional.id=" + name, "transaction.timeout.ms=600000");
    producer.initTransactions();
    for (Action end : List.<Action>of(producer::commitTransaction, producer::abortTransaction, producer::commitTransaction, () -> {})) {
      producer.beginTransaction();
      send(producer, jobs(name, 0, 2));
      end.run();
    }
    return producer;
  }
}
