package io.klog.interop;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;

/** Changes and describes configurations with the requests that kafka-configs sends. */
final class ConfigAdmin {
    private static final int SCRAM_ITERATIONS = 4096;

    private final Clients clients;

    ConfigAdmin(Clients clients) {
        this.clients = clients;
    }

    List<Command> commands() {
        return List.of(
            new Command("alter", "TOPIC|BROKER NAME|default KEY [VALUE]", this::alter),
            new Command("delete", "TOPIC", this::delete),
            new Command("trim", "TOPIC PARTITION OFFSET", this::trim),
            new Command("scram", "USER PASSWORD", this::scram),
            new Command("allow", "USER TYPE NAME|PREFIX* OPERATION...", this::allow),
            new Command("streams", "GROUP TOPIC OFFSET", new StreamsGroup(clients)::create),
            new Command("configs", "[TOPIC]", this::describe));
    }

    /** Sets a key, or deletes it if no value is given. */
    private String alter(Arguments arguments) throws Exception {
        ConfigResource.Type type = ConfigResource.Type.valueOf(arguments.text("TOPIC|BROKER"));
        String name = arguments.text("NAME|default");
        ConfigEntry entry = new ConfigEntry(arguments.text("KEY"), arguments.more() ? arguments.text("VALUE") : null);
        arguments.end();
        var change = new AlterConfigOp(entry, entry.value() == null ? AlterConfigOp.OpType.DELETE : AlterConfigOp.OpType.SET);
        var resource = new ConfigResource(type, "default".equals(name) ? "" : name);
        try (Admin admin = clients.admin()) {
            admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
        }
        return "";
    }

    private String delete(Arguments arguments) throws Exception {
        String topic = arguments.text("TOPIC");
        arguments.end();
        try (Admin admin = clients.admin()) {
            admin.deleteTopics(List.of(topic)).all().get();
            BrokerHost.awaitTopic(admin, topic, false);
        }
        return "";
    }

    /** Deletes the records before an offset. */
    private String trim(Arguments arguments) throws Exception {
        var partition = new TopicPartition(arguments.text("TOPIC"), arguments.int32("PARTITION"));
        var before = RecordsToDelete.beforeOffset(arguments.int64("OFFSET"));
        arguments.end();
        try (Admin admin = clients.admin()) {
            admin.deleteRecords(Map.of(partition, before)).all().get();
        }
        return "";
    }

    /** Creates a SCRAM-SHA-512 user. */
    private String scram(Arguments arguments) throws Exception {
        var mechanism = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, SCRAM_ITERATIONS);
        var user = new UserScramCredentialUpsertion(arguments.text("USER"), mechanism, arguments.text("PASSWORD"));
        arguments.end();
        try (Admin admin = clients.admin()) {
            admin.alterUserScramCredentials(List.of(user)).all().get();
        }
        return "";
    }

    /** Adds ACLs, and waits until the broker has them. */
    private String allow(Arguments arguments) throws Exception {
        String user = "User:" + arguments.text("USER");
        ResourceType type = ResourceType.fromString(arguments.text("TYPE"));
        String name = arguments.text("NAME|PREFIX*");
        var pattern = new ResourcePattern(type, name.replace("*", ""), name.endsWith("*") ? PatternType.PREFIXED : PatternType.LITERAL);
        try (Admin admin = clients.admin()) {
            while (arguments.more()) {
                AclOperation operation = AclOperation.fromString(arguments.text("OPERATION"));
                var acl = new AclBinding(pattern, new AccessControlEntry(user, "*", operation, AclPermissionType.ALLOW));
                admin.createAcls(List.of(acl)).all().get();
                while (admin.describeAcls(acl.toFilter()).values().get().isEmpty()) {
                    Thread.onSpinWait();
                }
            }
        }
        return "";
    }

    /** A sorted line {@code TOPIC KEY=VALUE SOURCE} for each key of one topic or of all. */
    private String describe(Arguments arguments) throws Exception {
        String only = arguments.more() ? arguments.text("TOPIC") : null;
        arguments.end();
        try (Admin admin = clients.admin()) {
            List<ConfigResource> topics = new ArrayList<>();
            (only == null ? admin.listTopics().names().get() : List.of(only))
                .forEach(name -> topics.add(new ConfigResource(ConfigResource.Type.TOPIC, name)));
            TreeSet<String> lines = new TreeSet<>();
            admin.describeConfigs(topics).all().get().forEach((topic, config) -> config.entries().forEach(entry ->
                lines.add(topic.name() + " " + entry.name() + "=" + entry.value() + " " + entry.source() + "\n")));
            return String.join("", lines);
        }
    }
}
