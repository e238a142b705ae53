import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RENEW;

import java.util.Map;
import java.util.Optional;
import org.apache.kafka.common.errors.InvalidRecordStateException;

/** The expiry and the renewal of locks. */
class Locks extends Scenario {
  public void expiredRecordGoesToAnotherMember() throws Exception {
    setUp("share.record.lock.duration.ms=3000");
    produce(2);
    long start = System.currentTimeMillis();
    var slow = join(EXPLICIT).expect("0-1:1");
    equal(Optional.of(3000), slow.acquisitionLockTimeoutMs());
    configure("share.record.lock.duration.ms=600000");
    var other = join(EXPLICIT).expect("0-1:2");
    check(System.currentTimeMillis() - start >= 3000, "the lock ended early");
    fails(InvalidRecordStateException.class, () -> slow.ack(ACCEPT).commit());
    other.ack(ACCEPT).commit();
    awaitLag(0);
  }

  public void callbackReportsExpiredLock() throws Exception {
    setUp("share.record.lock.duration.ms=1000");
    produce(1);
    var slow = join().expect("0:1");
    var results = slow.watchCommits();
    configure("share.record.lock.duration.ms=600000");
    join().expect("0:2");
    eventually(() -> {
      slow.expectSilence(200);
      equal(Map.of(0L, "InvalidRecordStateException"), results);
    });
  }

  public void renewalOutlastsTheLockOfItsBatch() throws Exception {
    setUp("share.record.lock.duration.ms=20000");
    produce(2);
    var member = join(EXPLICIT).expect("0-1:1");
    configure("share.record.lock.duration.ms=600000");
    member.ack(RENEW, null).commit();
    var other = join();
    other.drain("1:2");
    expectNothingElse(other);
    member.close();
    other.drain("0:2");
  }

  public void renewInPoll() throws Exception {
    setUp();
    produce(4);
    var member = join(EXPLICIT).expect("0-3:1");
    member.ack(RENEW, ACCEPT).expect("0:1 2:1").ack(RENEW).drain("0:1 2:1");
    awaitLag(0);
  }

  public void renewInCommit() throws Exception {
    setUp();
    produce(3);
    join(EXPLICIT).expect("0-2:1").ack(ACCEPT, RENEW, REJECT).commit().expect("1:1").ack(RELEASE).drain("1:2");
  }

  public void renewIsDisabled() throws Exception {
    setUp("share.renew.acknowledge.enable=false");
    produce(1);
    var member = join(EXPLICIT).expect("0:1");
    fails(InvalidRecordStateException.class, () -> member.ack(RENEW).commit());
  }
}
