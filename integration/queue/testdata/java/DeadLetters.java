import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;

import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;
import java.util.stream.Stream;

/** Each way in which a record becomes a dead letter. */
class DeadLetters extends Scenario {
  public void letterHasOnlyHeaders() throws Exception {
    setUp(deadLetterTopic());
    produce(3);
    join(EXPLICIT).expect("0-2:1").ack(REJECT, ACCEPT).commit();
    expectLetters("0:1 null=null", "2:1 null=null");
  }

  public void letterCopiesKeyAndValue() throws Exception {
    setUp(deadLetterTopic(), "errors.deadletterqueue.copy.record.enable=true", "share.delivery.count.limit=2");
    send(producer("compression.type=gzip"), jobs(name, 0, 3));
    join(EXPLICIT).expect("0-2:1").ack(ACCEPT, RELEASE, REJECT).expect("1:2").ack(RELEASE).commit();
    expectLetters("1:2 k1=v1", "2:1 k2=v2");
  }

  public void letterAfterExpiry() throws Exception {
    setUp(deadLetterTopic(), "share.delivery.count.limit=2", "share.record.lock.duration.ms=1000");
    produce(1);
    join().expect("0:1");
    join().expect("0:2");
    expectLetters("0:2 null=null");
  }

  public void letterAfterClose() throws Exception {
    setUp(deadLetterTopic(), "share.delivery.count.limit=2");
    produce(1);
    join(EXPLICIT).expect("0:1").ack(RELEASE).expect("0:2").close();
    expectLetters("0:2 null=null");
  }

  private void expectLetters(String... want) throws Exception {
    awaitLag(0);
    List<String> got = new ArrayList<>();
    for (var letter : deadLetters(want.length)) {
      Function<String, String> field = key -> header(letter, "__dlq.errors." + key);
      equal(List.of(name, "0", name), Stream.of("topic", "partition", "group").map(field).toList());
      check(!field.apply("message").isEmpty(), "the letter gives no reason");
      got.add(field.apply("offset") + ":" + field.apply("delivery.count") + " " + letter.key() + "=" + letter.value());
    }
    equal(List.of(want), got);
  }
}
