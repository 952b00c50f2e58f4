//! ACLs, and the properties files of Java clients.

use std::fs;

use klog::{Offset, WriteDurability};

use crate::site::{PASSWORD, Site};
use crate::support::engine::log;

/// It grants exactly what docs/operating/cluster.md lists; each after the error that asks for it.
#[test]
fn missing_acls_are_named_and_the_documented_ones_suffice() {
    const LOGIN: &str = "-F secure -X sasl.mechanism=PLAIN -X sasl.username=limited";
    let site = Site::new();
    site.append("d", "guarded-0", "a b");
    let manager = site.home("d").open();
    manager
        .commit_offset(
            &log(&manager, "guarded-0"),
            "guards",
            Offset(1),
            WriteDurability::default(),
        )
        .unwrap();
    manager.close().unwrap();
    let grant = |line: &str, named: &str, acl: &str| {
        site.expect(line, 1, &format!("needs the ACL {named}"));
        site.kafka(&format!("allow limited {acl}"));
    };
    let push = format!("push d {LOGIN} --create --source s --progress-topic guard.log");
    grant(
        &push,
        "Read and Write on topic guard.log",
        "topic guard.log read write describe_configs",
    );
    site.kafka("allow limited topic guarded describe_configs describe");
    grant(&push, "Create on topic guard.log", "topic guard.log create");
    grant(&push, "Create on topic guarded", "topic guarded create");
    site.expect(
        &format!("{push} --follow"),
        1,
        "needs the ACL Write on topic guarded",
    );
    grant(&push, "Write on topic guarded", "topic guarded write");
    grant(
        &push,
        "Write on the transactional id klog-push-s",
        "transactional_id klog-push-* write",
    );
    site.expect_no_warning(&push);
    site.append("d", "guarded-1", "c");
    grant(&push, "Alter on topic guarded", "topic guarded alter");
    let pull = format!("pull e guarded {LOGIN} --groups");
    site.expect(&pull, 1, "needs the ACL Read on topic guarded");
    let push = format!("{push} --groups");
    grant(&push, "Read on group guards", "group guards read");
    grant(&push, "Read on topic guarded", "topic guarded read");
    site.expect(&push, 0, "group guards guarded-0 offset=1");
    site.expect_no_warning(&pull);
    site.expect("groups e", 0, "guards");
    site.expect(
        &format!("pull e guarded hidden {LOGIN}"),
        1,
        "Read on topic hidden",
    );
    site.assert_committed("guarded-0", "a b");
    site.assert_committed("guarded-1", "c");
}

#[test]
fn the_properties_of_a_java_client_work_or_are_listed_in_one_error() {
    let site = Site::new();
    let (address, keys) = site.secure();
    site.kafka("create javanese 1");
    let pem = fs::read_to_string(format!("{keys}/ca.pem")).unwrap();
    let inline = pem.lines().collect::<Vec<_>>().join(" \\\n  ");
    let login = |mechanism: &str, module: &str| {
        format!(
            "bootstrap.servers={address}\nsecurity.protocol: SASL_SSL\nsasl.mechanism={mechanism}\n\
             sasl.jaas.config=org.apache.kafka.common.security.{module} required \\\r\n  \
             username=\"app\" \\\n  password='{PASSWORD}';\n"
        )
    };
    let (plain, scram) = (
        login("PLAIN", "plain.PlainLoginModule"),
        login("SCRAM-SHA-512", "scram.ScramLoginModule"),
    );
    let write = |text: String| fs::write(site.path("java"), text).unwrap();
    let pull = "pull d javanese -F java";
    write(format!(
        "{plain}ssl.truststore.type=PEM\nssl.truststore.location={keys}/ca.pem\n"
    ));
    site.expect_no_warning(pull);
    write(format!(
        "{scram}! note\nssl.truststore.certificates={inline}\nssl.endpoint.identification.algorithm=\n\
         key.serializer=a.B\ndelivery.timeout.ms=120000\n"
    ));
    site.append("e", "javanese-0", "a");
    site.expect(
        "push e -F java",
        0,
        "are ignored: key.serializer, delivery.timeout.ms",
    );
    site.assert_committed("javanese-0", "a");

    let store =
        format!("ssl.truststore.location={keys}/keys.p12\nssl.truststore.password={PASSWORD}\n");
    write(format!("{plain}{store}"));
    site.run(&format!("{pull} -X ssl.ca.location={keys}/ca.pem"));
    write(format!(
        "{}{store}sasl.login.class=a.B\nsasl.pasword={PASSWORD}\n{PASSWORD}\n",
        login("GSSAPI", "Krb5LoginModule")
    ));
    let listed = [
        "5 properties cannot be used",
        "java, line 4: sasl.jaas.config: only PlainLoginModule and ScramLoginModule",
        "line 7: ssl.truststore.location: only a PEM trust store is supported. Convert it with `keytool",
        "line 9: sasl.login.class: klog cannot load Java classes",
        "line 10: sasl.pasword",
        "line 11: expected KEY=VALUE",
    ];
    site.expect_all(pull, 2, &listed);
    site.expect(
        &format!("pull d javanese --bootstrap-server {address} --timeout 1s"),
        1,
        "check that security.protocol=PLAINTEXT matches its listener",
    );
}
