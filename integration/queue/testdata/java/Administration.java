import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.errors.GroupNotEmptyException;
import org.apache.kafka.common.errors.InconsistentGroupProtocolException;
import org.apache.kafka.common.errors.InvalidConfigurationException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The admin client. */
class Administration extends Scenario {
  public void membersCoverAllPartitions() throws Exception {
    createTopic(name, 4);
    var members = List.of(join(), join());
    awaitAssignments(members, List.of(2, 2));
    members.get(1).close();
    awaitAssignments(members.subList(0, 1), List.of(4));
  }

  private void awaitAssignments(List<Member> members, List<Integer> sizes) throws Exception {
    eventually(() -> {
      members.forEach(member -> member.expectSilence(100));
      var assigned = describe().members().stream().map(member -> member.assignment().topicPartitions()).toList();
      equal(sizes, assigned.stream().map(Set::size).toList());
      equal(4L, assigned.stream().flatMap(Set::stream).distinct().count());
    });
  }

  public void membersPreventChanges() throws Exception {
    setUp();
    var member = join();
    expectNothingElse(member);
    fails(GroupNotEmptyException.class, () -> admin.alterShareGroupOffsets(name, Map.of(partition(), 0L)).all().get());
    fails(GroupNotEmptyException.class, () -> admin.deleteShareGroupOffsets(name, Set.of(name)).all().get());
    fails(GroupNotEmptyException.class, () -> admin.deleteShareGroups(List.of(name)).all().get());
    expectNothingElse(member);
  }

  public void resetForgetsDeliveryCounts() throws Exception {
    consumeAndLeave();
    admin.alterShareGroupOffsets(name, Map.of(partition(), 2L)).all().get();
    equal(2L, offsets().startOffset());
    awaitLag(4);
    join().drain("2-5:1");
  }

  public void resetCreatesTheGroup() throws Exception {
    createTopic(name, 1);
    produce(3, 3);
    admin.alterShareGroupOffsets(name, Map.of(partition(), 3L)).all().get();
    awaitEmpty();
    join().drain("3-5:1");
  }

  public void deletedOffsetsStartAgain() throws Exception {
    consumeAndLeave();
    admin.deleteShareGroupOffsets(name, Set.of(name)).all().get();
    equal(null, offsets());
    join().drain("0-5:1");
  }

  public void deletedGroupStartsAgain() throws Exception {
    consumeAndLeave();
    admin.deleteShareGroups(List.of(name)).all().get();
    fails(GroupIdNotFoundException.class, this::describe);
    join().drain("0-5:1");
  }

  public void consumerCannotJoinShareGroup() throws Exception {
    consumeAndLeave();
    fails(InconsistentGroupProtocolException.class, () -> consumer().poll(Duration.ofMillis(TIMEOUT_MS)));
  }

  public void shareConsumerCannotJoinConsumerGroup() throws Exception {
    setUp();
    produce(1);
    equal(1, consumer().poll(Duration.ofMillis(TIMEOUT_MS)).count());
    fails(GroupIdNotFoundException.class, () -> join().take(1));
    fails(GroupIdNotFoundException.class, this::describe);
  }

  public void invalidConfigs() {
    for (String config : List.of("share.isolation.level=all", "share.record.lock.duration.ms=10", "share.delivery.count.limit=0",
        "share.partition.max.record.locks=1")) {
      fails(InvalidConfigurationException.class, () -> configure(config));
    }
  }

  private void consumeAndLeave() throws Exception {
    setUp();
    produce(6);
    join(EXPLICIT).expect("0-5:1").ack(ACCEPT, RELEASE).commit().close();
    awaitEmpty();
    awaitLag(3);
  }

  private KafkaConsumer<String, String> consumer() {
    var config = clientConfig(Map.of("group.id", name, "auto.offset.reset", "earliest"));
    var consumer = own(new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer()));
    consumer.subscribe(List.of(name));
    return consumer;
  }
}
