// One of the three nodes of Aeron Cluster that perf/race.py measures.
// Usage: KvNode ID FIRST_PORT DIRECTORY SHARED_MEMORY_DIRECTORY. contest/aeron.py has the options.

import io.aeron.AeronVersion;
import io.aeron.archive.Archive;
import io.aeron.archive.ArchiveThreadingMode;
import io.aeron.archive.client.AeronArchive;
import io.aeron.cluster.ClusterControl;
import io.aeron.cluster.ConsensusModule;
import io.aeron.cluster.service.ClusteredServiceContainer;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.concurrent.locks.LockSupport;
import org.agrona.concurrent.NoOpLock;

/** Takes a snapshot for each line of its input, and ends with that input. */
public final class KvNode {
    private static final int NODES = 3;
    /** A node's ports are for ingress, consensus, the log, catching up and the archive. */
    private static final int PORTS = 5;
    private static final String IPC = "aeron:ipc?term-length=64k";
    private static final String ANY_PORT = "aeron:udp?endpoint=127.0.0.1:0";
    /** Each write to the log is followed by fdatasync, as in Annulus. */
    private static final int SYNC_LEVEL = 1;

    static String endpoint(int firstPort, int node, int index) {
        return "127.0.0.1:" + (firstPort + node * PORTS + index);
    }

    private static String members(int firstPort) {
        final StringBuilder members = new StringBuilder();
        for (int node = 0; node < NODES; node++) {
            members.append(node);
            for (int i = 0; i < PORTS; i++) members.append("," + endpoint(firstPort, node, i));
            members.append('|');
        }
        return members.toString();
    }

    private static AeronArchive.Context localArchive(String shared) {
        return new AeronArchive.Context().aeronDirectoryName(shared).lock(NoOpLock.INSTANCE)
            .controlRequestChannel(IPC).controlResponseChannel(IPC)
            .controlRequestStreamId(AeronArchive.Configuration.localControlStreamId());
    }

    private static void takeSnapshots(ConsensusModule.Context module) throws IOException {
        final BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) {
            while (!ClusterControl.ToggleState.SNAPSHOT.toggle(module.controlToggleCounter())) {
                LockSupport.parkNanos(10_000_000);
            }
        }
    }

    /** The count rises once the archive has the whole snapshot and a restart would load it. */
    private static void reportSnapshot(ConsensusModule.Context module) {
        while (module.snapshotCounter().get() == 0) LockSupport.parkNanos(100_000_000);
        System.out.println("snapshot stored");
    }

    public static void main(String[] args) throws IOException {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        System.out.println("version Aeron " + AeronVersion.VERSION + ", Java " + Runtime.version());
        final int id = Integer.parseInt(args[0]);
        final int firstPort = Integer.parseInt(args[1]);
        final File clusterDirectory = new File(args[2], "cluster");
        final String shared = args[3] + "/driver";
        final File marks = new File(args[3], "marks");
        final KvService service = new KvService(Integer.getInteger("kv.keys"));

        final MediaDriver.Context driver = new MediaDriver.Context().aeronDirectoryName(shared);
        final Archive.Context archive = new Archive.Context().aeronDirectoryName(shared)
            .archiveDir(new File(args[2], "archive")).markFileDir(marks)
            .controlChannel("aeron:udp?endpoint=" + endpoint(firstPort, id, PORTS - 1))
            .localControlChannel(IPC).replicationChannel(ANY_PORT).recordingEventsEnabled(false)
            .archiveClientContext(new AeronArchive.Context().controlResponseChannel(ANY_PORT))
            .fileSyncLevel(SYNC_LEVEL).catalogFileSyncLevel(SYNC_LEVEL)
            .threadingMode(ArchiveThreadingMode.SHARED);
        final ClusteredServiceContainer.Context container = new ClusteredServiceContainer.Context()
            .aeronDirectoryName(shared).archiveContext(localArchive(shared))
            .clusterDir(clusterDirectory).markFileDir(marks).clusteredService(service)
            .errorHandler(Throwable::printStackTrace);
        final ConsensusModule.Context module = new ConsensusModule.Context()
            .aeronDirectoryName(shared).archiveContext(localArchive(shared))
            .clusterDir(clusterDirectory).markFileDir(marks).clusterMemberId(id)
            .clusterMembers(members(firstPort)).replicationChannel(ANY_PORT)
            .ingressChannel("aeron:udp?term-length=4m").fileSyncLevel(SYNC_LEVEL)
            .errorHandler(Throwable::printStackTrace);

        if (Boolean.getBoolean("kv.shared.thread")) {
            SharedThread.launch(driver, archive, container, module, service);
        } else {
            MediaDriver.launch(driver.threadingMode(ThreadingMode.SHARED));
            Archive.launch(archive);
            ClusteredServiceContainer.launch(container);
            ConsensusModule.launch(module);
        }
        new Thread(() -> reportSnapshot(module)).start();
        takeSnapshots(module);
        Runtime.getRuntime().halt(0);
    }
}
