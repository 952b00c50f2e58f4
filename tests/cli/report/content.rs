//! The figures, plots and findings on the page.

use super::*;

#[test]
fn every_fixture_has_a_page_whose_numbers_are_those_of_stat() {
    let mut compared = 0;
    for name in fixture::NAMES {
        let fixture = fixture::extract(name);
        let dir = &fixture.dir;
        let (before, times) = (tree::content(dir), tree::times(dir));
        for more in [&[][..], &CONFIG] {
            let page = page_of(dir, more);
            assert!(page.len() < PAGE_BYTES_MAX, "{name}: {} bytes", page.len());
            assert_eq!(page, page_of(dir, more), "{name}: not the same twice");
            let parsed = parse(&page);
            assert_needs_nothing(&parsed);
            let stat = stat(dir, more);
            let logs = stat["logs"].as_array().unwrap();
            let number = |log: &Value, path: &str| log.pointer(path).unwrap().as_u64().unwrap();
            let sum = |path: &str| logs.iter().map(|log| number(log, path)).sum::<u64>();
            let glance = text(section(&parsed, "glance"));
            for shown in [
                format!(
                    "{} in {}",
                    units::bytes(sum("/total/bytes")),
                    units::counted(sum("/total/batches"), "batch", "batches")
                ),
                format!("{} record", units::count(sum("/total/records"))),
                format!(
                    "{} of keys, values and headers",
                    units::bytes(sum("/total/payload_bytes"))
                ),
                format!(
                    "{} would be deleted by retention now",
                    units::bytes(sum("/retain/bytes"))
                ),
            ] {
                assert!(glance.contains(&shown), "{name}: {shown}: {glance}");
            }
            let rows = rows(section(&parsed, "logs"));
            assert_eq!(rows.len(), logs.len(), "{name}");
            for log in logs {
                let partition = log["log"].as_str().unwrap();
                let row = rows.iter().find(|row| row[0] == partition).unwrap();
                let saves = &log["clean"]["saves_bytes"];
                let expected = [
                    partition.to_owned(),
                    format!(
                        "{} to {}",
                        units::signed(log["start"].as_i64().unwrap()),
                        units::signed(log["end"].as_i64().unwrap())
                    ),
                    units::count(number(log, "/segments")),
                    units::bytes(number(log, "/total/bytes")),
                    units::count(number(log, "/total/records")),
                    format!(
                        "{:.2}",
                        units::ratio(
                            number(log, "/total/payload_bytes"),
                            number(log, "/total/bytes")
                        )
                    ),
                    units::count(number(log, "/keys")),
                    units::count(number(log, "/tombstones")),
                    match number(log, "/retain/segments") {
                        0 => "-".to_owned(),
                        _ => units::bytes(number(log, "/retain/bytes")),
                    },
                    saves.as_u64().map_or_else(|| "-".to_owned(), units::bytes),
                ];
                assert_eq!(row[..10], expected, "{name}");
                for part in ["retain", "clean"] {
                    let why = log[part]["why"].as_str().unwrap();
                    assert!(
                        row[10].contains(why),
                        "{name}: {partition}: {why}: {}",
                        row[10]
                    );
                }
                compared += 1;
            }
            let mut by_codec = rows_of_codecs(&parsed);
            for log in logs {
                for (codec, share) in log["codecs"].as_object().unwrap() {
                    *by_codec.get_mut(codec.as_str()).unwrap() -=
                        share["records"].as_i64().unwrap();
                }
            }
            assert!(
                by_codec.values().all(|left| *left == 0),
                "{name}: {by_codec:?}"
            );
        }
        assert_eq!(
            tree::differences(&before, &tree::content(dir)),
            [""; 0],
            "{name}"
        );
        assert_eq!(times, tree::times(dir), "{name}");
    }
    assert!(compared > 200, "{compared}");
}

/// The records of each codec, of all logs.
fn rows_of_codecs(page: &Document<'_>) -> std::collections::BTreeMap<String, i64> {
    rows(section(page, "codecs"))
        .into_iter()
        .map(|row| (row[0].clone(), row[5].replace(',', "").parse().unwrap()))
        .collect()
}

/// The titles of the bars of a plot.
fn bars<'a>(node: Node<'a, 'a>, title: &str) -> Vec<(String, &'a str)> {
    let figure = node
        .descendants()
        .filter(|node| node.has_tag_name("figure"))
        .find(|figure| text(*figure).contains(title))
        .unwrap_or_else(|| panic!("no plot {title}"));
    figure
        .descendants()
        .filter(|node| node.has_tag_name("rect"))
        .filter_map(|rect| {
            Some((
                text(rect.first_element_child()?),
                rect.attribute("class").unwrap(),
            ))
        })
        .collect()
}

#[test]
fn plots_show_when_records_came_where_segments_lie_and_what_will_go() {
    let home = two_days();
    let page = page_of(&home.dir, &["--config", "t:retention.ms=129600000"]);
    let page = parse(&page);
    let time = section(&page, "time");
    let hours = bars(time, "Bytes over time");
    assert_eq!(hours.len(), 48);
    assert!(
        hours[0]
            .0
            .starts_with("2025-12-27 09:00 UTC and 1 h after: ")
            && hours[0].0.ends_with(", 1 record, 1 batch"),
        "{hours:?}"
    );
    assert_eq!(bars(time, "Records over time").len(), 48);
    let labels: Vec<String> = time
        .descendants()
        .filter(|node| node.has_tag_name("text"))
        .map(text)
        .collect();
    for label in [
        "Dec 28",
        "bytes as stored",
        "records",
        "time (UTC), 2025-12-27 to 2025-12-29",
    ] {
        assert!(labels.iter().any(|l| l == label), "{label}: {labels:?}");
    }
    let details = section(&page, "details");
    let segments = bars(details, "Segments by offset");
    let stat = stat(&home.dir, &["--config", "t:retention.ms=129600000"]);
    let log = &stat["logs"][0];
    assert_eq!(segments.len() as u64, log["segments"].as_u64().unwrap());
    let going = segments
        .iter()
        .filter(|(_, class)| *class == "goes")
        .count() as u64;
    assert_eq!(going, log["retain"]["segments"].as_u64().unwrap());
    assert!(going > 0);
    assert_eq!(segments.last().unwrap().1, "active");
    assert!(segments[0].0.starts_with("offsets 0 to "), "{segments:?}");
    assert_eq!(bars(details, "Segments by time").len(), segments.len());
    // What stays goes later, in the order in which it came.
    let due = bars(section(&page, "holds"), "What retention.ms will delete");
    assert_eq!(due.len(), segments.len() - usize::try_from(going).unwrap());
    let why = text(details);
    assert!(
        why.contains("would delete 1 segments below") || why.contains("would delete"),
        "{why}"
    );
    assert!(
        why.contains("The oldest remaining segment expires at 2025-12-29 "),
        "{why}"
    );
}

#[test]
fn a_page_of_one_log_is_of_that_log() {
    let fixture = fixture::extract("kafka-4.4.0-broker");
    let page = page_of(
        &fixture.dir,
        &["compacted-0", "--config", "cleanup.policy=compact"],
    );
    let page = parse(&page);
    let rows = rows(section(&page, "logs"));
    assert_eq!(rows.len(), 1);
    assert_eq!(rows[0][0], "compacted-0");
    assert!(!text(section(&page, "details")).contains("rolled-0"));
    let config = ["compacted-0", "--config", "cleanup.policy=compact"];
    let why = stat(&fixture.dir, &config)["logs"][0]["clean"]["why"]
        .as_str()
        .unwrap()
        .to_owned();
    assert!(text(section(&page, "details")).contains(&why), "{why}");
    assert!(
        page.descendants()
            .all(|node| node.attribute("id") != Some("room"))
    );
}

#[test]
fn damage_is_listed_when_it_is_asked_for() {
    let fixture = fixture::extract("kafka-4.4.0-torn");
    let verdict = klog(["verify", "--json", fixture.dir.to_str().unwrap()]).stdout;
    let verdict: Value = serde_json::from_str(&verdict).unwrap();
    let flaws = verdict["flaws"].as_array().unwrap();
    let page = page_of(&fixture.dir, &["--verify"]);
    let page = parse(&page);
    let problems = text(section(&page, "problems"));
    let damages = flaws.iter().filter(|flaw| flaw["severity"] == "damage");
    let shown = damages
        .filter(|flaw| {
            problems.contains(flaw["what"].as_str().unwrap()) && {
                let file = flaw["file"]
                    .as_str()
                    .unwrap()
                    .strip_prefix(fixture.dir.to_str().unwrap())
                    .unwrap();
                problems.contains(&file[1..])
            }
        })
        .count();
    assert_eq!(shown, 50, "as many as there is room for");
    assert!(
        problems.contains(&format!("and {} more", flaws.len() - 50)),
        "{problems}"
    );
    let quiet = page_of(&fixture.dir, &[]);
    assert!(quiet.contains("Not checked for corruption"));
}

#[test]
fn an_empty_directory_has_a_page_that_says_so() {
    let home = Home::new();
    let page = page_of(&home.dir, &[]);
    let page = parse(&page);
    assert!(text(section(&page, "glance")).contains("There is no log in the directory."));
}
