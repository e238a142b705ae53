import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.InvalidTopicException;

/** Where a group starts, and how it follows changes of its topics. */
class Subscriptions extends Scenario {
  public void defaultsStartAtTheEnd() throws Exception {
    createTopic(name, 1);
    produce(3);
    var member = join();
    eventually(() -> {
      member.expectSilence(500);
      // Kafka does not show when it has chosen the offset, but that is before its first response to a fetch.
      check(member.metrics().entrySet().stream().anyMatch(
          m -> m.getKey().name().equals("fetch-total") && (double) m.getValue().metricValue() > 3), "too few fetches");
    });
    produce(2);
    member.drain("3-4:1");
    equal(Optional.of(30000), member.acquisitionLockTimeoutMs());
  }

  public void earliestIsTheLogStart() throws Exception {
    setUp();
    produce(4, 4, 4);
    deleteBefore(6);
    join().drain("6-11:1");
  }

  public void startByDuration() throws Exception {
    setUp("share.auto.offset.reset=by_duration:PT2H");
    for (int hours : new int[] {5, 3, 1, 0}) {
      send(List.of(new ProducerRecord<>(name, 0, System.currentTimeMillis() - hours * 3_600_000L, "k", "v")));
    }
    join().drain("2-3:1");
  }

  public void groupsAreIndependent() throws Exception {
    setUp();
    setUpGroup(name + "2");
    produce(3);
    var first = join(EXPLICIT).expect("0-2:1").ack(ACCEPT, RELEASE, REJECT).commit();
    join("group.id=" + name + "2").drain("0-2:1");
    first.drain("1:2");
  }

  public void resubscribe() throws Exception {
    setUp();
    var member = join();
    expectNothingElse(member);
    member.unsubscribe();
    awaitEmpty();
    member.subscribe(List.of(name));
    expectNothingElse(member);
  }

  public void switchTopics() throws Exception {
    setUp();
    createTopic(name + "2", 1);
    send(jobs(name + "2", 0, 2));
    produce(3);
    var member = join(EXPLICIT).expect("0-2:1").ack(ACCEPT);
    member.subscribe(List.of(name + "2"));
    equal(name + "2", member.drain("0-1:1").get(0).topic());
    awaitLag(0);
  }

  public void topicIsCreatedLater() throws Exception {
    setUpGroup(name);
    var member = join();
    eventually(() -> {
      member.expectSilence(200);
      equal(1, describe().members().size());
    });
    createTopic(name, 1);
    expectNothingElse(member);
  }

  public void oneTopicIsDeleted() throws Exception {
    setUp();
    createTopic(name + "2", 1);
    send(jobs(name + "2", 0, 2));
    var member = join();
    member.subscribe(List.of(name, name + "2"));
    member.drain("0-1:1");
    admin.deleteTopics(List.of(name + "2")).all().get();
    expectNothingElse(member);
    eventually(() -> equal(Set.of(partition()), describe().members().iterator().next().assignment().topicPartitions()));
    expectNothingElse(member);
  }

  public void topicIsRecreated() throws Exception {
    setUp();
    produce(5);
    var member = join();
    member.drain("0-4:1");
    admin.deleteTopics(List.of(name)).all().get();
    eventually(() -> createTopic(name, 1));
    send(producer(), jobs(name, 0, 2));
    member.drain("0-1:1");
  }

  public void partitionsAreAdded() throws Exception {
    setUp();
    var member = join();
    expectNothingElse(member);
    admin.createPartitions(Map.of(name, NewPartitions.increaseTo(2))).all().get();
    send(jobs(name, 1, 3));
    equal(1, member.drain("0-2:1").get(0).partition());
  }

  public void invalidTopicName() {
    var member = join();
    member.subscribe(List.of("not a name"));
    fails(InvalidTopicException.class, () -> member.take(1));
  }

  public void logStartPassesUnsettledRecords() throws Exception {
    setUp();
    produce(4);
    join(EXPLICIT).expect("0-3:1").ack(RELEASE).commit().close();
    produce(4, 4);
    deleteBefore(8);
    join().drain("8-11:1");
    awaitLag(0);
  }

  public void deletedRecordsCanBeAccepted() throws Exception {
    setUp();
    produce(4);
    var member = join(EXPLICIT).expect("0-3:1");
    deleteBefore(4);
    expectNothingElse(member.ack(ACCEPT).commit());
  }

  private void deleteBefore(long offset) throws Exception {
    admin.deleteRecords(Map.of(partition(), RecordsToDelete.beforeOffset(offset))).all().get();
  }
}
