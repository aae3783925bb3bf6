// The commands that KvClient sends, the checks of their replies, and their latencies.

import io.aeron.cluster.client.AeronCluster;
import io.aeron.cluster.client.EgressListener;
import io.aeron.logbuffer.Header;
import java.util.Arrays;
import java.util.SplittableRandom;
import org.agrona.DirectBuffer;
import org.agrona.concurrent.UnsafeBuffer;

/**
 * Commands are numbered, and answered in that order. Those below `answered` are complete, those
 * below `sent` are in flight, and those below `created` wait for a batch. A value begins with its
 * record and its version, and a read must return the last version.
 */
final class KvLoad implements EgressListener {
    private static final int RING = 1 << 16, RING_MASK = RING - 1;
    /** While others are in flight, a batch waits this long for more commands. */
    private static final long BATCH_WAIT_NS = 1_000 * Long.getLong("kv.batch.wait.us");
    /** The histogram has 32 buckets for each power of two, like that of Annulus's client. */
    private static final int SUB_BITS = 5;

    private final int[] versions;  // by record
    private final int[] records = new int[RING];
    private final long[] dueAt = new long[RING];
    private final long[] histogram = new long[64 << SUB_BITS];
    private final UnsafeBuffer writeMessage = KvService.allocate(KvService.MESSAGE_BYTES_MAX);
    private final UnsafeBuffer readMessage = KvService.allocate(KvService.MESSAGE_BYTES_MAX);
    private final SplittableRandom random = new SplittableRandom(1);
    private long answered, sent, created;
    private int attempt;  // It rises with each new leader.
    private String fault;

    // These describe the current step.
    private boolean sweeps, reads;
    private double gapNs;  // between arrivals, or 0 in a closed loop
    private int outstandingMax;
    private long first, beginAt, endAt, nextDueAt, answeredAt;

    KvLoad(int keys) {
        versions = new int[keys];
        for (int at = 0; at < writeMessage.capacity(); at++) {
            writeMessage.putByte(at, (byte)random.nextInt());
        }
        writeMessage.putInt(KvService.READS_OFFSET, 0);
        readMessage.putInt(KvService.READS_OFFSET, 1);
    }

    /** Begins to update random keys, at Poisson arrivals or, at a rate of 0, in a closed loop. */
    void beginRun(double perSecond, int outstanding, double seconds) {
        sweeps = reads = false;
        gapNs = perSecond == 0 ? 0 : 1e9 / perSecond;
        outstandingMax = outstanding;
        first = created;
        Arrays.fill(histogram, 0);
        beginAt = nextDueAt = System.nanoTime();
        endAt = beginAt + (long)(seconds * 1e9);
    }

    /** Begins to write or read every key once. */
    void beginSweep(boolean isRead, int outstanding) {
        beginRun(0, outstanding, 0);
        sweeps = true;
        reads = isRead;
    }

    long answeredInStep() {
        return answered - first;
    }

    private boolean hasMore(long now) {
        return sweeps ? created - first < versions.length : now < endAt || created == first;
    }

    /** Aeron catches what a listener throws, so a wrong reply is thrown from here. */
    boolean isDone(long now) {
        if (fault != null) throw new IllegalStateException(fault);
        return answered == created && !hasMore(now);
    }

    private void createDue(long now) {
        while (created - answered < outstandingMax && created - sent < KvService.BATCH_MAX &&
               nextDueAt <= now && hasMore(now)) {
            final int record = sweeps ? (int)(created - first) : random.nextInt(versions.length);
            if (!reads) versions[record]++;
            records[(int)created & RING_MASK] = record;
            dueAt[(int)created++ & RING_MASK] = gapNs == 0 ? now : nextDueAt;
            if (gapNs != 0) nextDueAt += (long)(-Math.log(1 - random.nextDouble()) * gapNs);
        }
    }

    /** Returns the length of the message. */
    private int encode(UnsafeBuffer message, int count) {
        message.putLong(KvService.FIRST_OFFSET, sent);
        message.putInt(KvService.ATTEMPT_OFFSET, attempt);
        int at = KvService.HEADER_BYTES;
        for (int i = 0; i < count; i++) {
            final int record = records[(int)(sent + i) & RING_MASK];
            message.putLong(at, record * 0x9e3779b97f4a7c15L);
            at += KvService.KEY_BYTES;
            if (reads) continue;
            message.putInt(at, record);
            message.putInt(at + Integer.BYTES, versions[record]);
            at += KvService.VALUE_BYTES;
        }
        return at;
    }

    /** Sends what is due, and returns the number of messages. */
    int send(AeronCluster cluster, long now) {
        final UnsafeBuffer message = reads ? readMessage : writeMessage;
        for (int messages = 0; ; messages++) {
            createDue(now);
            final int count = (int)Math.min(created - sent, KvService.BATCH_MAX);
            final boolean waits = sent != answered && count < KvService.BATCH_MAX &&
                                  now - dueAt[(int)sent & RING_MASK] < BATCH_WAIT_NS;
            if (count == 0 || waits || cluster.ingressPublication().availableWindow() <= 0 ||
                cluster.offer(message, 0, encode(message, count)) < 0) {
                return messages;
            }
            sent += count;
        }
    }

    /** What the old leader has not answered may be lost, so it is sent again. */
    public void onNewLeader(long session, long term, int leader, String endpoints) {
        attempt++;
        sent = answered;
    }

    public void onMessage(long session, long time, DirectBuffer reply, int offset, int length,
                          Header header) {
        if (reply.getInt(offset + KvService.ATTEMPT_OFFSET) != attempt) return;
        if (reply.getLong(offset + KvService.FIRST_OFFSET) != answered) fault = "a reply is lost";
        answeredAt = System.nanoTime();
        final int stride = reads ? KvService.VALUE_BYTES : 1;
        for (int at = offset + KvService.HEADER_BYTES; at < offset + length; at += stride) {
            final int index = (int)answered++ & RING_MASK;
            final int record = records[index];
            final boolean isRight = !reads ? reply.getByte(at) == KvService.STORED :
                reply.getInt(at) == record && reply.getInt(at + Integer.BYTES) == versions[record];
            if (!isRight) fault = "the reply for key " + record + " is wrong";
            histogram[bucketOf(answeredAt - dueAt[index])]++;
        }
    }

    private static int bucketOf(long nanos) {
        final int shift = Math.max(63 - Long.numberOfLeadingZeros(nanos) - SUB_BITS, 0);
        return (shift << SUB_BITS) + (int)(nanos >> shift);
    }

    /** Returns the upper end of the quantile's bucket. */
    private double microsAt(double quantile) {
        int bucket = 0;
        for (double left = quantile * answeredInStep(); (left -= histogram[bucket]) > 0;) bucket++;
        final int shift = Math.max((bucket >> SUB_BITS) - 1, 0);
        return ((bucket - (shift << SUB_BITS) + 1L) << shift) / 1e3;
    }

    String figures() {
        return answeredInStep() + " 0 " + (Math.max(answeredAt, endAt) - beginAt) / 1e9 + " " +
            microsAt(0.5) + " " + microsAt(0.99) + " " + microsAt(0.999) + " " + microsAt(1);
    }
}
