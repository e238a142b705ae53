import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.apache.kafka.common.utils.internals.Exit;
import org.apache.kafka.tools.consumer.group.ShareGroupCommand;

/** The main class of kafka-share-groups.sh. It prints to System.out, so only one scenario can run it. */
class Tool extends Scenario {
  private final Set<String> commands = new HashSet<>();

  public String tool() throws Exception {
    Exit.setExitProcedure((status, message) -> {
      throw new IllegalStateException(message);
    });
    setUp();
    produce(4);
    var member = join("client.id=worker");
    member.drain("0-3:1");
    produce(6);
    expect("--list", "tool");
    expect("--list --state stable", "tool Stable");
    // Kafka reports the start offset from before the last acknowledgement.
    eventually(() -> expect("--describe --group tool", "tool tool 0 [04] 6"));
    expect("--describe --group tool --verbose", "tool tool 0 (\\d+|-) [04] 6");
    expect("--describe --group tool --state --verbose", "tool 127.0.0.1:\\d+ \\(\\d+\\) Stable [1-9]\\d* [1-9]\\d* 1");
    expect("--describe --group tool --members --verbose", "tool \\S+ /127.0.0.1 worker 1 [1-9]\\d* tool:0");
    expect("--describe --group unknown", "Error: .*GroupIdNotFoundException.*");
    expect("--delete --group tool", ".*GroupNotEmptyException.*");
    expect("--delete-offsets --group tool --topic tool", "Error: .+");

    member.close();
    awaitEmpty();
    expect("--list --state empty", "tool Empty");
    String reset = "--reset-offsets --group tool ";
    expect(reset + "--topic tool --to-latest --execute", "tool tool 0 10");
    expect(reset + "--all-topics --to-earliest --dry-run", "tool tool 0 0");
    expect(reset + "--all-topics --to-current --dry-run --export", "tool,0,10");
    expect(reset + "--topic tool --to-datetime 2001-01-01T00:00:00.000 --execute", "tool tool 0 0");
    expect(reset + "--topic tool:0 --to-offset 7 --execute", "tool tool 0 7");
    expect("--describe --group tool --offsets", "tool tool 0 7 3");
    join().expect("7-9:1").commit().close();
    awaitEmpty();
    expect("--delete-offsets --topic tool --group tool", "tool Successful");
    equal(null, offsets());
    expect("--group tool --delete", "Deletion .* was successful.");
    check(!run("--list").contains("tool"), "the deleted group is listed");
    return commands.size() + " commands of kafka-share-groups";
  }

  private void expect(String command, String pattern) {
    var lines = run(command);
    check(lines.stream().anyMatch(line -> line.matches(pattern)), command + " printed " + lines + "; expected " + pattern);
  }

  private List<String> run(String command) {
    commands.add(command);
    var out = new ByteArrayOutputStream();
    System.setOut(new PrintStream(out, true));
    ShareGroupCommand.main(("--bootstrap-server " + servers + " --timeout " + TIMEOUT_MS + " " + command).split(" "));
    return out.toString().lines().map(line -> line.trim().replaceAll("\\s+", " ")).toList();
  }
}
