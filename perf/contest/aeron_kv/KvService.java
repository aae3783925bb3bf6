// The key-value store that runs on Aeron Cluster, and the format of its messages.

import io.aeron.ExclusivePublication;
import io.aeron.Image;
import io.aeron.ImageFragmentAssembler;
import io.aeron.cluster.codecs.CloseReason;
import io.aeron.cluster.service.ClientSession;
import io.aeron.cluster.service.Cluster;
import io.aeron.cluster.service.ClusteredService;
import io.aeron.logbuffer.Header;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import org.agrona.DirectBuffer;
import org.agrona.collections.Long2LongHashMap;
import org.agrona.concurrent.UnsafeBuffer;

/**
 * A message is a header and a batch of commands, which are all writes or all reads. A write is a
 * key and a value, and a read is a key. The reply is the same header, and then a status for each
 * write or a value for each read.
 */
final class KvService implements ClusteredService {
    static final int KEY_BYTES = 8;
    static final int VALUE_BYTES = Integer.getInteger("kv.value.bytes");
    static final int WRITE_BYTES = KEY_BYTES + VALUE_BYTES;
    /** Annulus closes a batch at the same size. */
    static final int BATCH_MAX = 56_000 / WRITE_BYTES;
    /** The header has the number of the first command, the client's attempt, and 1 for reads. */
    static final int FIRST_OFFSET = 0, ATTEMPT_OFFSET = 8, READS_OFFSET = 12, HEADER_BYTES = 16;
    static final int MESSAGE_BYTES_MAX = HEADER_BYTES + BATCH_MAX * WRITE_BYTES;
    static final byte STORED = 1;

    private static final int CHUNK_SHIFT = 16, CHUNK_MASK = (1 << CHUNK_SHIFT) - 1;
    private static final int ABSENT = -1;

    private final Long2LongHashMap slots;  // by key
    /** The values are outside the heap, so the garbage collector never visits them. */
    private final ArrayList<UnsafeBuffer> chunks = new ArrayList<>();
    private final UnsafeBuffer output = allocate(MESSAGE_BYTES_MAX);
    private Cluster cluster;
    private volatile boolean hasHadSession;

    /** The table has room for the keys from the start, so it never pauses to grow. */
    KvService(int keys) {
        slots = new Long2LongHashMap(2 * keys, 0.6f, ABSENT);
    }

    static UnsafeBuffer allocate(int bytes) {
        return new UnsafeBuffer(ByteBuffer.allocateDirect(bytes));
    }

    boolean hasHadSession() {
        return hasHadSession;
    }

    private UnsafeBuffer chunkOf(long slot) {
        return chunks.get((int)(slot >> CHUNK_SHIFT));
    }

    private static int offsetOf(long slot) {
        return (int)(slot & CHUNK_MASK) * VALUE_BYTES;
    }

    private void write(DirectBuffer command, int offset) {
        final long key = command.getLong(offset);
        long slot = slots.get(key);
        if (slot == ABSENT) {
            slot = slots.size();
            slots.put(key, slot);
            if (offsetOf(slot) == 0) chunks.add(allocate(VALUE_BYTES << CHUNK_SHIFT));
        }
        chunkOf(slot).putBytes(offsetOf(slot), command, offset + KEY_BYTES, VALUE_BYTES);
    }

    /** A missing key reads as zeros, which the client never writes. */
    private void readToOutput(long slot, int offset) {
        if (slot == ABSENT) {
            output.setMemory(offset, VALUE_BYTES, (byte)0);
        } else {
            output.putBytes(offset, chunkOf(slot), offsetOf(slot), VALUE_BYTES);
        }
    }

    public void onSessionMessage(ClientSession session, long time, DirectBuffer message, int offset,
                                 int length, Header header) {
        output.putBytes(0, message, offset, HEADER_BYTES);
        int used = HEADER_BYTES;
        final int end = offset + length;
        if (message.getInt(offset + READS_OFFSET) != 0) {
            for (int at = offset + HEADER_BYTES; at < end; at += KEY_BYTES, used += VALUE_BYTES) {
                readToOutput(slots.get(message.getLong(at)), used);
            }
        } else {
            for (int at = offset + HEADER_BYTES; at < end; at += WRITE_BYTES) {
                write(message, at);
                output.putByte(used++, STORED);
            }
        }
        while (session.offer(output, 0, used) < 0 && !session.isClosing()) {
            cluster.idleStrategy().idle();
        }
    }

    /** A snapshot is a series of messages that consist of writes. */
    public void onTakeSnapshot(ExclusivePublication snapshot) {
        int used = 0;
        for (final Long2LongHashMap.EntryIterator it = slots.entrySet().iterator(); it.hasNext();) {
            it.next();
            output.putLong(used, it.getLongKey());
            readToOutput(it.getLongValue(), used + KEY_BYTES);
            used += WRITE_BYTES;
            if (used < BATCH_MAX * WRITE_BYTES && it.hasNext()) continue;
            cluster.idleStrategy().reset();
            while (snapshot.offer(output, 0, used) < 0) cluster.idleStrategy().idle();
            used = 0;
        }
    }

    public void onStart(Cluster cluster, Image snapshot) {
        this.cluster = cluster;
        if (snapshot == null) return;
        final ImageFragmentAssembler loader = new ImageFragmentAssembler(
            (message, offset, length, header) -> {
                for (int at = offset; at < offset + length; at += WRITE_BYTES) write(message, at);
            });
        while (!snapshot.isEndOfStream()) cluster.idleStrategy().idle(snapshot.poll(loader, 256));
        System.out.println("snapshot loaded");
    }

    public void onSessionOpen(ClientSession session, long time) {
        hasHadSession = true;
    }

    public void onRoleChange(Cluster.Role role) {
        System.out.println("role " + role);
    }

    public void onSessionClose(ClientSession session, long time, CloseReason reason) {}
    public void onTimerEvent(long id, long time) {}
    public void onTerminate(Cluster cluster) {}
}
