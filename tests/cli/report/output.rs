//! Where the page is written, and that the log directory stays unchanged.

use super::*;

#[test]
fn the_page_goes_where_it_is_meant_to_and_never_among_logs() {
    let home = two_days();
    let other = two_days();
    fs::write(other.dir.join("meta.properties"), "version=1\n").unwrap();
    let out = tree::scratch();
    let before = (
        tree::content(&home.dir),
        tree::times(&home.dir),
        tree::content(&other.dir),
    );
    let link = out.path().join("link");
    symlink(&home.dir, &link).unwrap();
    for (file, said) in [
        (home.dir.join("page.html"), "inside the log directory"),
        (home.dir.join("t-0/page.html"), "inside the log directory"),
        (home.path("0.log"), "inside the log directory"),
        (link.join("page.html"), "inside the log directory"),
        (link.join("t-0/../page.html"), "inside the log directory"),
        (other.dir.join("t-0/page.html"), "inside the log directory"),
        (out.path().to_path_buf(), "is a directory"),
        (out.path().join("missing/page.html"), "does not exist"),
    ] {
        let run = report(&home.dir, &file, &[]);
        assert_eq!(
            (run.code, run.stdout.as_str()),
            (2, ""),
            "{}",
            file.display()
        );
        assert!(
            run.stderr.contains(said) && run.stderr.contains(file.to_str().unwrap()),
            "{}",
            run.stderr
        );
    }
    assert!(
        before
            == (
                tree::content(&home.dir),
                tree::times(&home.dir),
                tree::content(&other.dir)
            )
    );

    let file = out.path().join("page.html");
    let page = page_of(&home.dir, &[]);
    assert_eq!(report(&home.dir, &file, &[]).code, 0);
    assert_eq!(fs::read_to_string(&file).unwrap(), page);
    // A file is replaced, by way of a link too; if the page cannot be made it stays.
    fs::write(&file, "old").unwrap();
    let alias = out.path().join("alias.html");
    symlink(&file, &alias).unwrap();
    let failed = report(&out.path().join("nowhere"), &alias, &[]);
    assert_eq!(failed.code, 1, "{}", failed.stderr);
    assert!(
        failed.stderr.contains("LOG_DIR_NOT_FOUND"),
        "{}",
        failed.stderr
    );
    assert_eq!(fs::read_to_string(&file).unwrap(), "old");
    assert_eq!(report(&home.dir, &alias, &[]).code, 0);
    assert_eq!(fs::read_to_string(&file).unwrap(), page);
    assert!(fs::symlink_metadata(&alias).unwrap().is_symlink());
    let mut names: Vec<_> = fs::read_dir(out.path())
        .unwrap()
        .map(|e| e.unwrap().file_name())
        .collect();
    names.sort();
    assert_eq!(
        names,
        ["alias.html", "link", "page.html"],
        "something was left"
    );
    let made = out.path().join("made.html");
    let mode = |path: &Path| {
        std::os::unix::fs::PermissionsExt::mode(&fs::metadata(path).unwrap().permissions()) & 0o777
    };
    assert_eq!(report(&home.dir, &made, &[]).code, 0);
    assert_eq!(mode(&made), 0o600);
    fs::set_permissions(&made, std::os::unix::fs::PermissionsExt::from_mode(0o644)).unwrap();
    assert_eq!(report(&home.dir, &made, &[]).code, 0);
    assert_eq!(mode(&made), 0o644);
    // A device is no file to be replaced.
    assert_eq!(report(&home.dir, Path::new("/dev/null"), &[]).code, 0);
    assert!(!fs::metadata("/dev/null").unwrap().is_file());
    assert_eq!(
        klog(["report", home.dir.to_str().unwrap()]).code,
        2,
        "without -o"
    );
}

#[test]
fn a_directory_in_use_is_reported_and_left_alone() {
    let home = two_days();
    let manager = home.open();
    let log = log(&manager, "u-0");
    append(&log, &[rec(NOW, "k", "v")]);
    let (before, times) = (tree::content(&home.dir), tree::times(&home.dir));
    let page = page_of(&home.dir, &["--verify"]);
    assert_eq!(rows(section(&parse(&page), "logs")).len(), 2);
    assert_eq!(
        tree::differences(&before, &tree::content(&home.dir)),
        [""; 0]
    );
    assert_eq!(times, tree::times(&home.dir));
    append(&log, &[rec(NOW, "k", "w")]);
    manager.close().unwrap();
}
