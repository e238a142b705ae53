import java.io.FileOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Runs one member with the Java client, as doc.go specifies. */
public record Member(FileOutputStream journal, String name) implements ConsumerRebalanceListener {
    public static void main(String[] args) throws IOException {
        var member = new Member(new FileOutputStream(args[0], true), args[1]);
        var settings = new Properties();
        for (String setting : List.of(args).subList(3, args.length)) {
            String[] pair = setting.split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(args[2]), member);
            while (!Files.exists(Path.of(args[0] + "." + args[1]))) {
                member.poll(consumer);
            }
        } catch (RuntimeException e) {
            member.report("die " + e);
            throw e;
        }
    }

    void poll(KafkaConsumer<byte[], byte[]> consumer) {
        ConsumerRecords<byte[], byte[]> records = consumer.poll(Duration.ofMillis(100));
        if (records.isEmpty()) {
            return;
        }
        records.forEach(r -> report("read " + r.partition() + " " + r.offset()));
        try {
            consumer.commitSync(records.nextOffsets());
            records.nextOffsets().forEach((p, next) -> report("commit " + p.partition() + " " + next.offset()));
        } catch (CommitFailedException | RebalanceInProgressException e) {
            System.out.println("failed to commit: " + e);
        }
    }

    void report(String event) {
        String line = System.currentTimeMillis() * 1000 + " " + name + " " + event.replace('\n', ' ') + "\n";
        try {
            journal.write(line.getBytes(StandardCharsets.UTF_8));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        partitions.forEach(p -> report("assign " + p.partition()));
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        partitions.forEach(p -> report("revoke " + p.partition()));
    }

    @Override
    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        partitions.forEach(p -> report("lose " + p.partition()));
    }
}
