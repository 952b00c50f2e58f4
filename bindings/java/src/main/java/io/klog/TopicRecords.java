package io.klog;

import java.util.Iterator;
import java.util.NoSuchElementException;

/** The records of one {@link TopicCursor#poll}. They are valid until the next one. An iteration reuses one {@link RecordView}. */
public final class TopicRecords implements Iterable<RecordView> {
    private final RecordView view;
    private final int[] partitions;
    private final int size;

    TopicRecords(RecordView view, int[] partitions, int size) {
        this.view = view;
        this.partitions = partitions;
        this.size = size;
    }

    /**
     * The number of records.
     *
     * @return 0 at the end, or after a timeout
     */
    public int size() {
        return size;
    }

    /**
     * Whether there are no records.
     *
     * @return true at the end, or after a timeout
     */
    public boolean isEmpty() {
        return size == 0;
    }

    @Override
    public Iterator<RecordView> iterator() {
        return new Iterator<RecordView>() {
            private int index;
            private int at = Packed.HEAD;

            @Override
            public boolean hasNext() {
                return index < size;
            }

            @Override
            public RecordView next() {
                if (index >= size) {
                    throw new NoSuchElementException();
                }
                at = view.moveTo(at);
                view.setPartition(partitions[index++]);
                return view;
            }
        };
    }
}
