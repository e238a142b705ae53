import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;

import java.util.Map;

/** Leaves the state that the scenarios of the same names in AfterKill expect. */
class BeforeKill extends Scenario {
  public void acknowledgementsSurvive() throws Exception {
    setUp();
    produce(6);
    join(EXPLICIT).expect("0-5:1").ack(RELEASE, ACCEPT, REJECT).commit().expect("0:2 3:2").ack(RELEASE).commit().close();
    produce(2);
  }

  public void resetSurvives() throws Exception {
    setUp();
    produce(6);
    join().expect("0-5:1").commit().close();
    awaitEmpty();
    admin.alterShareGroupOffsets(name, Map.of(partition(), 4L)).all().get();
  }
}
