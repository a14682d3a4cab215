import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/**
 * Runs Kafka's tools sequentially in one JVM. Each input line is a JSON request with the class, its
 * arguments, its stdin, and optional text at which to interrupt it. Each output line is a JSON response
 * with the exit status and the combined stdout and stderr.
 */
public class Toolbox {
    /** Thrown instead of exiting the JVM. */
    static class Exited extends Error {
        Exited() {
            super(null, null, false, false);
        }
    }

    static final List<Runnable> atExit = new ArrayList<>();
    // Scala caches the first System.out it sees, so all tools share one buffer.
    static final ByteArrayOutputStream output = new ByteArrayOutputStream();
    static volatile Integer status;
    static volatile String text;

    public static void main(String[] args) throws Exception {
        PrintStream responses = System.out;
        PrintStream capture = new PrintStream(output, true);
        System.setOut(capture);
        System.setErr(capture);
        InvocationHandler end = (proxy, method, values) -> {
            recordExit((Integer) values[0]);
            throw new Exited();
        };
        intercept("setExitProcedure", end);
        intercept("setHaltProcedure", end);
        intercept("setShutdownHookAdder", (proxy, method, values) -> atExit.add((Runnable) values[1]));
        ObjectMapper json = new ObjectMapper();
        BufferedReader requests = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = requests.readLine()) != null; ) {
            JsonNode request = json.readTree(line);
            status = null;
            output.reset();
            atExit.clear();
            System.setIn(new ByteArrayInputStream(request.get("stdin").asText().getBytes(UTF_8)));
            String[] toolArgs = json.convertValue(request.get("args"), String[].class);
            run(request.get("tool").asText(), toolArgs, request.get("until").asText());
            responses.println(json.writeValueAsString(Map.of("status", status, "text", text)));
        }
        Runtime.getRuntime().halt(0);
    }

    /** Calls a setter of Kafka's Exit class, whose package depends on the release. */
    static void intercept(String setter, InvocationHandler handler) throws Exception {
        Class<?> exit;
        try {
            exit = Class.forName("org.apache.kafka.common.utils.internals.Exit");
        } catch (ClassNotFoundException olderRelease) {
            exit = Class.forName("org.apache.kafka.common.utils.Exit");
        }
        for (Method method : exit.getMethods()) {
            if (method.getName().equals(setter)) {
                Class<?>[] types = method.getParameterTypes();
                method.invoke(null, Proxy.newProxyInstance(exit.getClassLoader(), types, handler));
            }
        }
    }

    /** Records only the first exit: a tool that catches Throwable continues and may exit again. */
    static synchronized void recordExit(int code) {
        if (status == null) {
            text = output.toString(UTF_8);
            status = code;
        }
    }

    static void run(String tool, String[] args, String until) throws Exception {
        Thread running = new Thread(() -> call(tool, args), tool);
        running.start();
        while (!output.toString(UTF_8).contains(until) && status == null) {
            running.join(50);
        }
        if (until.isEmpty()) {
            running.join();
        }
        for (Runnable hook : List.copyOf(atExit)) {
            hook.run();
        }
        running.join();
        recordExit(0);
    }

    static void call(String tool, String[] args) {
        try {
            Class.forName(tool).getMethod("main", String[].class).invoke(null, (Object) args);
        } catch (InvocationTargetException error) {
            if (!(error.getCause() instanceof Exited)) {
                error.getCause().printStackTrace();
                recordExit(1);
            }
        } catch (ReflectiveOperationException error) {
            // A missing tool must not be recorded as its output.
            Runtime.getRuntime().halt(1);
        }
    }
}
