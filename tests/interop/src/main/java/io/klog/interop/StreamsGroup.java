package io.klog.interop;

import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.StreamsGroupHeartbeatRequest;
import org.apache.kafka.common.requests.StreamsGroupHeartbeatResponse;
import org.apache.kafka.common.utils.Utils;

/** Creates a group of the Streams protocol in a cluster of one broker, without the Streams library. */
final class StreamsGroup {
    private static final int REBALANCE_TIMEOUT_MS = 30_000;

    private final Clients clients;

    StreamsGroup(Clients clients) {
        this.clients = clients;
    }

    /** Joins and leaves the group, then commits an offset in partition 0. */
    String create(Arguments arguments) throws Exception {
        String group = arguments.text("GROUP");
        String topic = arguments.text("TOPIC");
        var offset = new OffsetAndMetadata(Long.parseLong(arguments.text("OFFSET")));
        arguments.end();
        var source = new StreamsGroupHeartbeatRequestData.Subtopology().setSubtopologyId("0").setSourceTopics(List.of(topic));
        var member = new StreamsGroupHeartbeatRequestData().setGroupId(group).setMemberId("member");
        try (Admin admin = clients.admin()) {
            // This waits until the coordinator has loaded.
            admin.listConsumerGroupOffsets(group).all().get();
            Node broker = admin.describeCluster().nodes().get().iterator().next();
            send(broker, member.duplicate().setProcessId("process").setRebalanceTimeoutMs(REBALANCE_TIMEOUT_MS)
                .setActiveTasks(List.of()).setStandbyTasks(List.of()).setWarmupTasks(List.of())
                .setTopology(new StreamsGroupHeartbeatRequestData.Topology().setSubtopologies(List.of(source))));
            send(broker, member.setMemberEpoch(StreamsGroupHeartbeatRequest.LEAVE_GROUP_MEMBER_EPOCH));
            admin.alterStreamsGroupOffsets(group, Map.of(new TopicPartition(topic, 0), offset)).all().get();
        }
        return "";
    }

    private static void send(Node broker, StreamsGroupHeartbeatRequestData heartbeat) throws IOException {
        var request = new StreamsGroupHeartbeatRequest(heartbeat, (short) 0);
        var header = new RequestHeader(request.apiKey(), request.version(), "streams", 0);
        byte[] bytes = Utils.toArray(request.serializeWithHeader(header));
        try (var socket = new Socket(broker.host(), broker.port())) {
            var out = new DataOutputStream(socket.getOutputStream());
            out.writeInt(bytes.length);
            out.write(bytes);
            var in = new DataInputStream(socket.getInputStream());
            var response = (StreamsGroupHeartbeatResponse) AbstractResponse.parseResponse(
                    ByteBuffer.wrap(in.readNBytes(in.readInt())), header);
            if (response.data().errorCode() != 0) {
                throw new IOException(response.toString());
            }
        }
    }
}
