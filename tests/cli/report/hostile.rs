//! The page is safe in a browser and stays small, whatever the directory holds.

use super::*;

/// Names of directories that mean something to a browser, and to whoever reads them.
const HOSTILE: [&str; 6] = [
    "<img src=x onerror=alert(1)>-0",
    "<script>alert(1)<\\script>-0",
    "\"'><b>bold-0",
    "]]>&amp;<!---0",
    "turned\u{202e}round\n-0",
    "https:evil.example-0",
];

fn hostile() -> (tempfile::TempDir, PathBuf) {
    let root = tree::scratch();
    let dir = root.path().join("<i onclick='alert(1)'>&\"");
    for name in HOSTILE {
        let partition = dir.join(name);
        fs::create_dir_all(&partition).unwrap();
        let records = v2(0, &[("<u>key</u>", "<script>alert(2)</script>")]);
        fs::write(partition.join("00000000000000000000.log"), records).unwrap();
        fs::write(partition.join("<script>.txt"), "").unwrap();
    }
    (root, dir)
}

#[test]
fn what_the_directory_says_is_shown_and_never_meant() {
    let (_root, dir) = hostile();
    let page = page_of(&dir, &["--verify"]);
    let parsed = parse(&page);
    assert_needs_nothing(&parsed);
    let shown = text(parsed.root_element());
    for name in &HOSTILE[..4] {
        assert!(
            shown.contains(&name.split_whitespace().collect::<Vec<_>>().join(" ")),
            "{name}: {shown}"
        );
    }
    assert!(shown.contains("turned\\u{202e}round\\u{a}-0"), "{shown}");
    assert!(shown.contains("<i onclick='alert(1)'>"), "{shown}");
    assert!(shown.contains("<script>.txt"), "findings name files");
    assert!(!page.contains("<u>"), "keys are not shown");
    assert_eq!(load(&page), Loaded::default());
}

#[test]
fn a_browser_opens_it_without_a_word_and_without_the_network() {
    if support::skip::is_skipped("chromium") {
        return;
    }
    let fixture = fixture::extract("kafka-4.4.0-broker");
    let page = page_of(&fixture.dir, &CONFIG);
    assert_eq!(load(&page), Loaded::default());
    // And would be heard if it had something to say.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let image = format!("http://{}/x.png", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().for_each(drop));
    let planted = page.replace(
        "</main>",
        &format!("<img src=\"{image}\" alt=\"\"/></main>"),
    );
    let heard = load(&planted);
    assert!(
        heard
            .console
            .iter()
            .any(|line| line.contains("Content Security Policy")),
        "{heard:?}"
    );
    let start = planted.find("<meta http-equiv").unwrap();
    let end = start + planted[start..].find("/>").unwrap() + 2;
    let without_policy = format!("{}{}", &planted[..start], &planted[end..]);
    let heard = load(&without_policy);
    assert!(
        heard.requests.iter().any(|url| url.contains(&image)),
        "{heard:?}"
    );
}

/// A log with one record in it, as cheaply as can be.
fn add_log(dir: &Path, name: &str, value: &str) {
    let partition = dir.join(name);
    fs::create_dir(&partition).unwrap();
    fs::write(
        partition.join("00000000000000000000.log"),
        v2(0, &[("k", value)]),
    )
    .unwrap();
}

#[test]
fn thousands_of_logs_make_a_page_like_any_other_in_little_memory() {
    const LOGS: usize = 2000;
    let home = Home::new();
    let long = "n".repeat(200);
    for i in 0..LOGS {
        add_log(
            &home.dir,
            &format!("{long}{}-{}", i / 10, i % 10),
            &"v".repeat(i / 10),
        );
    }
    let output = klog_in_64_mib([
        "report".as_ref(),
        home.dir.as_os_str(),
        "-o".as_ref(),
        "-".as_ref(),
    ]);
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let page = String::from_utf8(output.stdout).unwrap();
    assert!(page.len() < PAGE_BYTES_MAX, "{} bytes", page.len());
    let page = parse(&page);
    let glance = text(section(&page, "glance"));
    assert!(
        glance.contains("2,000 logs of 200 topics") && glance.contains("2,000 records"),
        "{glance}"
    );
    let room = text(section(&page, "room"));
    assert!(
        room.contains("and 170 topics more with ") && room.contains("and 1,970 logs more with "),
        "{room}"
    );
    let logs = rows(section(&page, "logs"));
    assert_eq!(logs.len(), 201);
    assert!(
        logs[0][0].ends_with("199-0") && logs[200][0].starts_with("and 1,800 logs more"),
        "{:?}",
        logs[200]
    );
    let plotted = section(&page, "details")
        .children()
        .filter(|node| node.has_tag_name("article"));
    assert_eq!(plotted.count(), 12);
    let footer = page
        .descendants()
        .find(|node| node.has_tag_name("footer"))
        .unwrap();
    assert!(text(footer).contains("rows for the 200 largest"));
}

#[test]
fn hostile_files_take_little_memory_and_leave_a_page() {
    let home = two_days();
    for (name, len) in [
        ("48.log", 1 << 30),
        ("48.index", 10 << 30),
        ("48.timeindex", 10 << 30),
    ] {
        let file = fs::File::create(home.path(name)).unwrap();
        file.set_len(len).unwrap();
    }
    // Times and sizes that no log has.
    for (i, time) in [i64::MIN, i64::MAX, -1, 0, 1_i64 << 60]
        .into_iter()
        .enumerate()
    {
        let dir = home.dir.join(format!("odd-{i}"));
        fs::create_dir(&dir).unwrap();
        let mut batch = v2(0, &[("k", "v")]);
        // The first and the largest timestamp of the batch.
        batch[27..35].copy_from_slice(&time.to_be_bytes());
        batch[35..43].copy_from_slice(&time.to_be_bytes());
        klog::unstable::format::batch::seal(&mut batch);
        fs::write(dir.join("00000000000000000000.log"), batch).unwrap();
    }
    let output = klog_in_64_mib([
        "report".as_ref(),
        home.dir.as_os_str(),
        "-o".as_ref(),
        "-".as_ref(),
    ]);
    let page = String::from_utf8(output.stdout).unwrap();
    assert!(
        output.status.code().is_some() && page.len() < PAGE_BYTES_MAX,
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let page = parse(&page);
    assert_needs_nothing(&page);
    assert!(text(section(&page, "glance")).contains(" logs of 2 topics"));
}
