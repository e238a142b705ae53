import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;

import java.util.List;
import java.util.Map;
import java.util.Optional;

/** The types of acknowledgement, and each request that can carry them. */
class Acknowledgements extends Scenario {
  public void pollAcceptsImplicitly() throws Exception {
    setUp();
    produce(2);
    var member = join().expect("0-1:1");
    var results = member.watchCommits();
    eventually(() -> {
      member.expectSilence(200);
      equal(Map.of(0L, "ok", 1L, "ok"), results);
    });
    awaitLag(0);
  }

  public void commitSyncReportsEachPartition() throws Exception {
    setUp();
    produce(2);
    var member = join().expect("0-1:1");
    equal(List.of(Optional.empty()), List.copyOf(member.commitSync().values()));
    equal(Map.of(), member.commitSync());
    member.close();
    expectNothingElse(join());
  }

  public void commitAsyncOfPartOfABatch() throws Exception {
    setUp();
    produce(3);
    var member = join(EXPLICIT).expect("0-2:1");
    var results = member.watchCommits();
    member.ack(ACCEPT, null, ACCEPT).commitAsync();
    awaitLag(1);
    member.ack(null, ACCEPT, null).commit().close();
    equal(Map.of(0L, "ok", 1L, "ok", 2L, "ok"), results);
    awaitLag(0);
  }

  public void typesInOneFetch() throws Exception {
    setUp();
    produce(6);
    var member = join(EXPLICIT).expect("0-5:1");
    member.ack(ACCEPT, RELEASE, REJECT).drain("1:2 4:2");
    expectNothingElse(member);
    awaitLag(0);
  }

  public void commitsInReverseOrder() throws Exception {
    setUp();
    produce(4);
    var member = join(EXPLICIT);
    var records = member.next();
    for (int offset = 3; offset >= 0; offset--) {
      member.acknowledge(records.get(offset), offset == 2 ? REJECT : ACCEPT);
      member.commit();
      awaitLag(offset);
    }
  }

  public void closeSendsAcknowledgementsAndReleasesTheRest() throws Exception {
    setUp();
    produce(4);
    var member = join(EXPLICIT).expect("0-3:1");
    var results = member.watchCommits();
    member.ack(ACCEPT, RELEASE, REJECT, null).close();
    equal(Map.of(0L, "ok", 1L, "ok", 2L, "ok"), results);
    join().drain("1:2 3:2");
  }

  public void closeDoesNotAcceptImplicitly() throws Exception {
    setUp();
    produce(3);
    join().expect("0-2:1").close();
    join().drain("0-2:2");
  }

  public void fifthReleaseIsTheLast() throws Exception {
    setUp();
    produce(1);
    var member = join(EXPLICIT);
    for (int count = 1; count <= 5; count++) {
      member.expect("0:" + count).ack(RELEASE).commit();
    }
    expectNothingElse(member);
    awaitLag(0);
  }

  public void closeAtTheLimitSettles() throws Exception {
    setUp("share.delivery.count.limit=2");
    produce(1);
    join().expect("0:1").close();
    join().expect("0:2").close();
    expectNothingElse(join());
    awaitLag(0);
  }

  public void lateDeliveriesAreSmaller() throws Exception {
    setUp();
    produce(40);
    var member = join(EXPLICIT);
    for (String deliveries : List.of("0-39:1", "0-39:2", "0-39:3", "0-19:4", "0:5")) {
      member.expect(deliveries).ack(RELEASE).commit();
    }
  }

  public void poisonRecordCondemnsNoOthers() throws Exception {
    setUp();
    produce(16);
    var member = join(EXPLICIT);
    for (int accepted = 0, failures = 0; accepted < 15 || failures < 5; ) {
      var records = member.next();
      boolean poisoned = records.stream().anyMatch(r -> r.offset() == 5);
      member.ack(poisoned ? RELEASE : ACCEPT).commit();
      accepted += poisoned ? 0 : records.size();
      failures += poisoned ? 1 : 0;
    }
    expectNothingElse(member);
  }
}
