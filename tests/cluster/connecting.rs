//! Addresses, properties, TLS and SASL.

use std::net::TcpListener;

use crate::site::{PASSWORD, Site};

#[test]
fn an_unreachable_broker_and_invalid_properties_are_named() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let site = Site::of(&silent.local_addr().unwrap().to_string());
    site.append("d", "t-0", "a");
    site.expect("push d", 2, "--bootstrap-server HOST:PORT");
    site.expect("push d -b --timeout 1s", 1, "cannot reach 127.0.0.1:");
    site.expect(
        "pull e t -b --timeout 1s --retry-exit-code 75",
        75,
        "TIMED_OUT: cannot reach",
    );
    site.expect(
        "push d -b --timeout 1s --retry-exit-code 75",
        75,
        "TIMED_OUT: cannot reach",
    );
    site.expect("push d typo -b --retry-exit-code 75", 1, "no topic typo");
    site.expect("push d typo -b", 1, "no topic typo");
    site.expect("push d -b --rename t=x --rename t=y", 1, "names t twice");
    site.expect(
        "push d -b -X security.protocol=SASL_SSL",
        1,
        "set sasl.mechanism",
    );
    site.expect(
        &format!("push d -b -X sasl.pasword={PASSWORD}"),
        2,
        "sasl.pasword",
    );
    site.expect(
        &format!("push d -b -X security.protocol={PASSWORD}"),
        2,
        "security.protocol",
    );
    std::fs::write(site.path("file"), format!("\nsasl.password {PASSWORD}=\n")).unwrap();
    site.expect("pull e t -b -F file", 2, "file, line 2");
}

#[test]
fn security_properties_without_a_protocol_are_refused() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let site = Site::of(&silent.local_addr().unwrap().to_string());
    site.append("d", "t-0", "a");
    let login = format!("-X sasl.mechanism=PLAIN -X sasl.username=u -X sasl.password={PASSWORD}");
    for verb in ["push d", "pull e t"] {
        for properties in [&login, "-X ssl.ca.location=ca.pem"] {
            site.expect(
                &format!("{verb} -b {properties}"),
                2,
                "without security.protocol",
            );
        }
    }
}

#[test]
fn a_password_has_left_the_arguments_before_the_first_connection() {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let site = Site::of(&server.local_addr().unwrap().to_string());
    site.append("d", "t-0", "a");
    let mut child = std::process::Command::new(crate::support::command::binary())
        .arg("push")
        .arg(site.path("d"))
        .args(["-b", &server.local_addr().unwrap().to_string()])
        .args([
            "-Xsecurity.protocol=SASL_PLAINTEXT",
            "-Xsasl.mechanism=PLAIN",
            "-Xsasl.username=u",
        ])
        .args([
            &format!("-Xsasl.password={PASSWORD}"),
            "-X",
            &format!("ssl.key.password={PASSWORD}"),
        ])
        .spawn()
        .unwrap();
    let _connection = server.accept().unwrap();
    let arguments = std::fs::read_to_string(format!("/proc/{}/cmdline", child.id())).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(
        arguments.contains("sasl.password") && !arguments.contains(PASSWORD),
        "{arguments}"
    );
}

#[test]
fn the_library_contains_no_kafka_client() {
    let deps = std::env::current_exe().unwrap();
    for name in ["libklog.a", "libklog.so"] {
        let symbols = std::process::Command::new("nm")
            .arg(deps.with_file_name(name))
            .output()
            .unwrap()
            .stdout;
        let symbols = String::from_utf8_lossy(&symbols);
        assert!(
            symbols.contains("klog_append")
                && !symbols.contains("rd_kafka")
                && !symbols.contains(" SSL_"),
            "{name}"
        );
    }
}
