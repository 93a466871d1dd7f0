//! Checks the pages of `synod check --html` in headless Chromium.
//!
//! Pages of 10, 1,000 and 100,000 operations are opened in both themes. A script in the page
//! presses keys as a reader would. It checks the jump to the first problem, moving and zooming,
//! that only visible operations are drawn, the contrast of text and colours, and that the page
//! loads nothing from elsewhere. Chromium prints the resulting DOM with the script's findings.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use synod_test_cluster::command;

/// Numbers of operations on the pages.
const SIZES: [usize; 3] = [10, 1_000, 100_000];
/// Up to this many operations the checker must find an order, whose points are drawn.
const ORDERED_MAX: usize = 1_000;
/// The most bars that are drawn at the scale at which a problem is shown.
const VISIBLE_MAX: usize = 2_000;
/// How long drawing all operations may take.
const DRAWN_MAX_MS: u32 = 1_500;
/// The minimums of WCAG 2, level AA.
const TEXT_CONTRAST_MIN: f64 = 4.5;
const MARK_CONTRAST_MIN: f64 = 3.0;
/// Timeout of Chromium, in seconds.
const SECONDS_MAX: &str = "60";

/// Checks the reports of all sizes in both themes.
pub fn check_all(chromium: &Path, synod: &Path, folder: &Path) -> anyhow::Result<()> {
    for size in SIZES {
        let began = Instant::now();
        let (page, problem) = page(synod, folder, size)?;
        println!("{size} operations: {:.1} MB, made in {:.1?}", page.len() as f64 / 1e6, began.elapsed());
        for theme in ["light", "dark"] {
            let expected = json!({
                "count": size, "problem": problem, "theme": theme,
                "visibleMax": VISIBLE_MAX.min(size), "drawnMaxMs": DRAWN_MAX_MS,
                "contrastMin": { "text": TEXT_CONTRAST_MIN, "mark": MARK_CONTRAST_MIN },
            });
            let file = folder.join(format!("{size}-{theme}.html"));
            let result = check(chromium, &file, &page, &expected)?;
            ensure!(result["wrong"] == json!([]), "{}: {}", file.display(), result["wrong"]);
            println!("  {theme}: least contrast {}", result["contrast"].as_str().unwrap_or_default());
        }
    }
    Ok(())
}

/// The page for a register's history with a fault and a stale read, and the index of that read.
/// The operations of several clients overlap, and one write in a hundred has no answer.
fn page(synod: &Path, folder: &Path, size: usize) -> anyhow::Result<(String, usize)> {
    let (clients, stale) = (if size < 100 { 3 } else { 8 }, size - size / 4);
    let mut events = vec![
        json!({ "t": size * 3_000, "type": "fault", "id": 1, "what": "n1 is cut off from n2 and n3" }),
        json!({ "t": size * 5_000, "type": "fault end", "id": 1 }),
    ];
    for index in 0..size {
        let (t, client, written) = (index * 10_000, index % clients, index - index % 3);
        let is_write = index == written && index != stale;
        let (f, value) = if is_write { ("write", Some(index)) } else { ("read", None) };
        events.push(json!({ "t": t, "client": client, "type": "invoke", "f": f, "value": value }));
        // The stale read takes the place of a write if it must, so later reads see the one before.
        let read = if index == stale { 0 } else { written - if written == stale { 3 } else { 0 } };
        let end = if index % 300 == 30 { "info" } else { "ok" };
        let value = (!is_write).then_some(read);
        events.push(json!({ "t": t + 25_000, "client": client, "type": end, "value": value }));
    }
    events.sort_by_key(|event| event["t"].as_u64());
    let lines: String = events.iter().map(|event| format!("{event}\n")).collect();
    let [history, page] = ["jsonl", "html"].map(|extension| folder.join(format!("{size}.{extension}")));
    std::fs::write(&history, format!("{{\"synod_history\":1,\"spec\":\"register\"}}\n{lines}"))?;
    let checked = Command::new(synod).arg("check").arg(history).arg("--html").arg(&page).output()?;
    let report = String::from_utf8_lossy(&checked.stdout);
    ensure!(checked.status.code() == Some(1), "expected the stale read to be found: {checked:?}");
    ensure!(
        size > ORDERED_MAX || report.contains("order"),
        "expected an order before the stale read: {report}"
    );
    Ok((std::fs::read_to_string(page)?, stale))
}

/// Opens a page with `check.js` in it, and returns what the script found. The screenshot is beside
/// `file`.
fn check(program: &Path, file: &Path, page: &str, expected: &Value) -> anyhow::Result<Value> {
    let script =
        format!("<head>\n<script>\nconst expected = {expected};\n{}</script>", include_str!("check.js"));
    std::fs::write(file, page.replacen("<head>", &script, 1))?;
    let dom = command::output(
        Command::new("timeout")
            .arg(SECONDS_MAX)
            .arg(program)
            .args([
                "--headless",
                "--no-sandbox",
                "--disable-gpu",
                "--hide-scrollbars",
                "--window-size=1400,900",
            ])
            .args(["--no-first-run", "--disable-background-networking", "--disable-component-update"])
            .arg(format!("--user-data-dir={}", file.with_file_name("profile").display()))
            .arg(format!("--screenshot={}", file.with_extension("png").display()))
            .arg("--dump-dom")
            .arg(format!("file://{}", file.display())),
    )?;
    let (_, result) = dom
        .split_once("<script type=\"application/json\" id=\"result\">")
        .with_context(|| format!("{}: the page did not load to its end", file.display()))?;
    let result = result.split("</script>").next().unwrap_or_default();
    serde_json::from_str(result).context("check.js leaves JSON")
}
