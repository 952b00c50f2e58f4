package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;

/** The JSON form of a store's status. */
class StatusJsonTest {
    @Test
    void everyFieldIsWrittenAndTextIsEscaped() {
        StoreStatus status = new StoreStatus("store\t10\t-1\t7\t725\tlater\n"
                + "topic\tjobs\tqueue\t2\t3\t4\t5\t-1\t\n"
                + "group\tjobs\tg\t1\t2\t3\t4\t5\t6\t7\ta \"b\"\\n\\\\\t8\t9\t10\t11\tlater\n"
                + "topic\told\t\t1\t0\t0\t-1\t9\tcorrupt\n");
        assertEquals("""
                {"bytes":10,"max_bytes":null,"owner_pid":7,"topics":{\
                "jobs":{"kind":"queue","partitions":2,"bytes":3,"records":4,"max_bytes":5,"max_age_ms":null,"error":null,"groups":{\
                "g":{"members":1,"lag":2,"waiting":3,"running":4,"delayed":5,"dead":6,"oldest_age_ms":7,\
                "blocker":"a \\"b\\"\\u000a\\\\","oldest_due_ms":8,"finished_jobs":9,"failed_attempts":10,"dead_letters":11}}},\
                "old":{"kind":null,"partitions":1,"bytes":0,"records":0,"max_bytes":null,"max_age_ms":9,"error":"corrupt","groups":{}}},\
                "full_ratio":0.725}\
                """, status.toJson());
    }

    @Test
    void anUnknownRatioIsNull() {
        StoreStatus status = new StoreStatus("store\t10\t-1\t7\t-1\n");
        assertEquals(-1, status.fullRatio());
        assertEquals("{\"bytes\":10,\"max_bytes\":null,\"owner_pid\":7,\"topics\":{},\"full_ratio\":null}", status.toJson());
    }
}
