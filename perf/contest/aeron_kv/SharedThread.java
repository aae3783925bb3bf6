// Runs a node's media driver, consensus module and service on one thread, for a machine with fewer
// cores than the three nodes have threads. The archive keeps its own thread, because it syncs.

import io.aeron.archive.Archive;
import io.aeron.cluster.ConsensusModule;
import io.aeron.cluster.ElectionState;
import io.aeron.cluster.service.ClusteredServiceContainer;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.IntConsumer;
import org.agrona.concurrent.AgentInvoker;
import org.agrona.concurrent.IdleStrategy;

/**
 * The service's thread runs the other two from its idle strategy. In an election the consensus
 * module waits for the service, so they share the thread only after the first one, and such a node
 * does not survive a second.
 */
final class SharedThread {
    private final ReentrantLock driverLock = new ReentrantLock();
    private final AgentInvoker driver;
    private long driverTurns;  // It is guarded by driverLock.
    private volatile AgentInvoker consensus;  // It is null until the election has ended.
    private volatile Thread archiveThread;

    private SharedThread(AgentInvoker driver) {
        this.driver = driver;
    }

    /** Returns once a client has a session, and the agents share the thread. */
    static void launch(MediaDriver.Context driver, Archive.Context archive,
                       ClusteredServiceContainer.Context container, ConsensusModule.Context module,
                       KvService service) {
        final SharedThread shared = new SharedThread(
            MediaDriver.launch(driver.threadingMode(ThreadingMode.INVOKER)).sharedAgentInvoker());
        new Thread(shared::runNeglectedDriver).start();
        Archive.launch(archive.idleStrategySupplier(() -> idling(shared::idleArchive)));
        ClusteredServiceContainer.launch(
            container.idleStrategySupplier(() -> idling(shared::idleService)));
        module.useAgentInvoker(true).idleStrategySupplier(() -> idling(shared::idleModule));
        final AgentInvoker invoker = ConsensusModule.launch(module).conductorAgentInvoker();
        while (!service.hasHadSession() ||
               module.electionStateCounter().get() != ElectionState.CLOSED.code()) {
            shared.idleModule(invoker.invoke());
        }
        shared.consensus = invoker;
    }

    private static IdleStrategy idling(IntConsumer idle) {
        return new IdleStrategy() {
            public void idle(int work) { idle.accept(work); }
            public void idle() { idle.accept(0); }
            public void reset() {}
        };
    }

    private int runDriver() {
        if (!driverLock.tryLock()) return 0;
        try {
            driverTurns++;
            return driver.invoke();
        } finally {
            driverLock.unlock();
        }
    }

    /** Agents wait for the driver without idling, above all while they start. */
    private void runNeglectedDriver() {
        for (long seen = -1; ; LockSupport.parkNanos(consensus == null ? 2_000_000 : 20_000_000)) {
            if (!driverLock.tryLock()) continue;
            if (consensus == null || seen == driverTurns) runDriver();
            seen = driverTurns;
            driverLock.unlock();
        }
    }

    private void idleService(int serviceWork) {
        int work = runDriver();
        final AgentInvoker module = consensus;
        if (module != null) {
            final int moduleWork = module.invoke();
            if (moduleWork > 0) work += moduleWork + runDriver();
        }
        if (work > 0) LockSupport.unpark(archiveThread);
        if (work + serviceWork == 0) Thread.yield();
    }

    private void idleModule(int work) {
        if (runDriver() + work == 0) LockSupport.parkNanos(100_000);
    }

    private void idleArchive(int work) {
        if (work != 0) return;
        archiveThread = Thread.currentThread();
        LockSupport.parkNanos(1_000_000);
    }
}
