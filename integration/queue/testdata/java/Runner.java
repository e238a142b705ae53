import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;

/**
 * Runs the public methods of the given classes as concurrent scenarios: Runner SERVERS CLASS[.METHOD]...
 *
 * <p>For each, it prints a line with PASS or FAIL, the scenario's name, and its figures or its error.
 */
public class Runner {
  private static final int THREADS = 16;
  /** The tool's scenario replaces System.out. */
  private static final PrintStream OUT = System.out;

  public static void main(String[] args) throws Exception {
    var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", args[0]));
    var threads = Executors.newFixedThreadPool(THREADS);
    for (String selector : List.of(args).subList(1, args.length)) {
      String[] parts = selector.split("\\.");
      for (Method method : Class.forName(parts[0]).getDeclaredMethods()) {
        if (Modifier.isPublic(method.getModifiers()) && (parts.length == 1 || method.getName().equals(parts[1]))) {
          threads.execute(() -> run(args[0], admin, method));
        }
      }
    }
    threads.shutdown();
    threads.awaitTermination(1, TimeUnit.DAYS);
    System.exit(0);
  }

  private static void run(String servers, Admin admin, Method method) {
    String name = method.getDeclaringClass().getName() + "." + method.getName();
    try (var scenario = (Scenario) method.getDeclaringClass().getDeclaredConstructor().newInstance()) {
      scenario.servers = servers;
      scenario.admin = admin;
      scenario.name = method.getName();
      OUT.println("PASS " + name + " " + Objects.toString(method.invoke(scenario), ""));
    } catch (Throwable e) {
      Throwable cause = e instanceof InvocationTargetException ? e.getCause() : e;
      var frames = Stream.of(cause.getStackTrace()).filter(frame -> !frame.getClassName().contains(".")).toList();
      OUT.println(("FAIL " + name + " " + cause + " at " + frames).replace("\n", "\\n"));
    }
  }
}
