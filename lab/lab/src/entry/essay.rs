//! Turns the leading comment of a module into an essay for readers who do not have its code.
//!
//! Links of rustdoc become their text, and references to source files are left out, as are the
//! hidden lines of examples. The result is Markdown with one line for each paragraph or list item.

/// The essay of a source file.
pub(super) fn of(source: &str) -> String {
    let comment = source.lines().map_while(|line| line.strip_prefix("//!"));
    let (mut essay, mut paragraph, mut is_code) = (String::new(), String::new(), false);
    for line in comment.map(|line| line.strip_prefix(' ').unwrap_or(line)).chain([""]) {
        let is_fence = line.starts_with("```");
        let is_alone = is_code || is_fence || line.is_empty() || line.starts_with(['#', '|']);
        if is_alone || starts_item(line) {
            let text = prose(&std::mem::take(&mut paragraph));
            essay.extend((!text.is_empty()).then(|| text + "\n"));
        }
        let code = line.trim_start();
        if !is_alone {
            paragraph = format!("{paragraph} {}", line.trim());
        } else if is_code && (code == "#" || code.starts_with("# ")) {
            continue;
        } else if is_code || is_fence {
            essay += &format!("{line}\n");
        } else if !(line.is_empty() && essay.ends_with("\n\n")) {
            // Without its files, a list of rules does not say where they are.
            essay += &format!("{}\n", without_links(line).replace(", and where they are", ""));
        }
        is_code ^= is_fence;
    }
    essay.trim_end().to_owned() + "\n"
}

/// Whether a line begins an item of a list.
pub(crate) fn starts_item(line: &str) -> bool {
    line.starts_with("- ") || line.split_once(". ").is_some_and(|(number, _)| number.parse::<u8>().is_ok())
}

fn prose(paragraph: &str) -> String {
    without_files(&without_links(paragraph.trim()))
}

/// Replaces ``[`Item`](path)``, ``[`Item`]`` and `[text](path)` with their text.
fn without_links(text: &str) -> String {
    let (mut plain, mut rest) = (String::new(), text);
    while let Some((before, (label, after))) =
        rest.split_once('[').and_then(|(before, link)| Some((before, link.split_once(']')?)))
    {
        plain += before;
        let is_in_code = plain.matches('`').count() % 2 == 1;
        let target = after.strip_prefix('(').and_then(|target| target.split_once(')'));
        let target = target.filter(|(path, _)| !path.contains([' ', '/']));
        let is_item = label.starts_with('`') && label.ends_with('`');
        if is_in_code || !(is_item || target.is_some()) {
            plain += &format!("[{label}]");
            rest = after;
        } else {
            plain += label;
            rest = target.map_or(after, |(_, after)| after);
        }
    }
    plain += rest;
    let spans = plain.split('`').enumerate();
    spans.map(|(index, span)| if index % 2 == 1 { item(span) } else { span.to_owned() }).collect()
}

/// A span of code without the path of its module. An assumption becomes plain words.
fn item(span: &str) -> String {
    if let Some(need) = span.strip_prefix("Needs::") {
        return format!("assumption `{need}`");
    }
    let is_path = ["crate::", "super::", "synod_"].iter().any(|root| span.starts_with(root));
    format!("`{}`", span.rsplit("::").next().filter(|_| is_path).unwrap_or(span))
}

/// Stands for a list of source files while they are removed.
const FILES: &str = "\u{0}";

/// The ways in which a sentence points to files, each with the text that remains of it.
const POINTERS: [(&str, &str); 8] = [
    (" (\u{0})", ""),
    ("(\u{0}: ", "("),
    ("(\u{0}, ", "("),
    (", \u{0})", ")"),
    (": \u{0}.", "."),
    (", see \u{0}", ""),
    ("; see \u{0}", ""),
    ("; \u{0} gives the reason", ""),
];

/// Removes the pointers to source files, and the sentences that are about such files.
fn without_files(text: &str) -> String {
    let spans = text.split('`').enumerate().map(|(index, span)| match index % 2 {
        0 => span.to_owned(),
        _ if span.ends_with(".rs") => FILES.to_owned(),
        _ => format!("`{span}`"),
    });
    let mut text = spans.collect::<String>().replace(&format!("{FILES}, {FILES}"), FILES);
    text = text.replace(&format!("{FILES}, {FILES}"), FILES);
    for (pointer, remainder) in POINTERS {
        text = text.replace(pointer, remainder);
    }
    let sentences = text.split_inclusive(". ").filter(|sentence| !sentence.contains(FILES));
    sentences.collect::<String>().trim_end().to_owned()
}
