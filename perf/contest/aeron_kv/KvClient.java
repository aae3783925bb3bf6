// The client with which perf/race.py loads Aeron Cluster. It takes one step from each line of its
// input, and prints one line for it. contest/client.py describes these lines.
// Usage: KvClient FIRST_PORT SHARED_MEMORY_DIRECTORY

import io.aeron.Aeron;
import io.aeron.cluster.client.AeronCluster;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import io.aeron.exceptions.AeronException;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.concurrent.locks.LockSupport;
import org.agrona.concurrent.AgentInvoker;
import org.agrona.concurrent.NoOpLock;

/** One thread runs the load and its media driver, as one thread runs Annulus's client. */
public final class KvClient {
    private static final long KEEP_ALIVE_NS = 1_000_000_000L;
    private static final long PATIENCE_NS = 120_000_000_000L;

    private final KvLoad load = new KvLoad(Integer.getInteger("kv.keys"));
    private final int firstPort;
    private final AgentInvoker driver;
    private final Aeron aeron;
    private AeronCluster cluster;  // It is null until a step needs it.
    private long keptAliveAt;

    private KvClient(int firstPort, String shared) {
        this.firstPort = firstPort;
        driver = MediaDriver.launch(new MediaDriver.Context().aeronDirectoryName(shared)
            .threadingMode(ThreadingMode.INVOKER)).sharedAgentInvoker();
        driver.invoke();
        aeron = Aeron.connect(new Aeron.Context().aeronDirectoryName(shared)
            .useConductorAgentInvoker(true).driverAgentInvoker(driver)
            .clientLock(NoOpLock.INSTANCE));
    }

    private void connect() {
        String endpoints = "";
        for (int node = 0; node < 3; node++) {
            endpoints += (node == 0 ? "" : ",") + node + "=" + KvNode.endpoint(firstPort, node, 0);
        }
        for (final long began = System.nanoTime(); cluster == null;) {
            try {
                cluster = AeronCluster.connect(new AeronCluster.Context().aeron(aeron)
                    .agentInvoker(driver).egressListener(load).isIngressExclusive(true)
                    .egressChannel("aeron:udp?endpoint=127.0.0.1:0|term-length=4m")
                    .ingressChannel("aeron:udp?term-length=4m").ingressEndpoints(endpoints));
            } catch (final AeronException failure) {
                if (System.nanoTime() - began > PATIENCE_NS) throw failure;
            }
        }
    }

    private int poll(long now) {
        if (cluster != null && now - keptAliveAt > KEEP_ALIVE_NS) {
            keptAliveAt = now;
            cluster.sendKeepAlive();
        }
        final int work = driver.invoke() + (cluster == null ? 0 : cluster.pollEgress());
        return work + aeron.conductorAgentInvoker().invoke();
    }

    private void finishStep() {
        long progressAt = System.nanoTime();
        for (long now = progressAt, answered = 0; !load.isDone(now); now = System.nanoTime()) {
            if (load.send(cluster, now) + poll(now) == 0) Thread.yield();
            if (load.answeredInStep() != answered) progressAt = now;
            answered = load.answeredInStep();
            if (cluster.isClosed() || now - progressAt > PATIENCE_NS) {
                throw new IllegalStateException("the cluster has closed the session or is silent");
            }
        }
    }

    private String takeStep(String[] words) {
        if (words[0].equals("disconnect")) {
            cluster.close();
            cluster = null;
            return "done";
        }
        if (cluster == null) connect();
        if (words[0].equals("run")) {
            load.beginRun(Double.parseDouble(words[1]), Integer.parseInt(words[2]),
                          Double.parseDouble(words[3]));
            finishStep();
            return "done " + load.figures();
        }
        load.beginSweep(words[0].equals("verify"), Integer.getInteger("kv.outstanding"));
        finishStep();
        return "done";
    }

    private void takeSteps() throws IOException {
        final BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        System.out.println("done");
        // The race keeps the input open, so the client ends when its parent does.
        final ProcessHandle parent = ProcessHandle.current().parent().orElseThrow();
        while (parent.isAlive()) {
            if (input.ready()) System.out.println(takeStep(input.readLine().split(" ")));
            if (poll(System.nanoTime()) == 0) LockSupport.parkNanos(5_000_000);
        }
    }

    public static void main(String[] args) {
        try {
            new KvClient(Integer.parseInt(args[0]), args[1]).takeSteps();
        } catch (final Throwable failure) {
            failure.printStackTrace();
        }
        Runtime.getRuntime().halt(1);
    }
}
