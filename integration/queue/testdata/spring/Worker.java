import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ShareKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultShareConsumerFactory;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.support.ShareAcknowledgment;

/** The worker for Spring Kafka's share container, as doc.go specifies. */
@Configuration(proxyBeanMethods = false)
@EnableKafka
public class Worker {
  @Bean
  static ShareKafkaListenerContainerFactory<String, String> containers(@Value("${servers}") String servers) {
    var containers = new ShareKafkaListenerContainerFactory<>(new DefaultShareConsumerFactory<String, String>(
        Map.of("bootstrap.servers", servers), StringDeserializer::new, StringDeserializer::new));
    containers.getContainerProperties().setShareAckMode(ContainerProperties.ShareAckMode.MANUAL);
    return containers;
  }

  @KafkaListener(topics = "${queue}", groupId = "${queue}", containerFactory = "containers", concurrency = "2")
  public void work(ConsumerRecord<String, String> record, ShareAcknowledgment acknowledgment) {
    int count = record.deliveryCount().orElseThrow();
    System.out.println("delivered " + record.key() + " " + count);
    switch (count == 1 ? record.value() : "accept") {
      case "release" -> acknowledgment.release();
      case "reject" -> acknowledgment.reject();
      default -> acknowledgment.acknowledge();
    }
  }

  public static void main(String[] args) {
    SpringApplication.run(Worker.class, "--servers=" + args[0], "--queue=" + args[1], "--logging.level.root=warn");
  }
}
