//! Figures as data and as text: each answer belongs to its command.

use synod_lab::catalogue::{figures, figures_of};
use synod_lab::entry::{Figure, Step};
use synod_lab::report::figure::play;

fn steps(figure: &Figure) -> Vec<Step> {
    figure.paragraphs().into_iter().flat_map(|paragraph| paragraph.steps).collect()
}

#[test]
fn every_figure_repeats_each_command_above_its_answer() {
    for (_, figure) in figures() {
        let repeated: Vec<&str> = figure.script.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
        let steps = steps(figure);
        let shown: Vec<&str> = steps.iter().filter(|step| !step.is_silent).map(|step| step.command).collect();
        assert_eq!(repeated, shown, "{}", figure.name);
        assert!(!figure.paragraphs()[0].text.is_empty(), "{} begins with an explanation", figure.name);
    }
}

#[test]
fn repeated_commands_have_their_own_answers() {
    let (entry, figure) = figures_of("phi-accrual").expect("it has a figure")[0];
    let text = play(entry, figure);
    assert!(text.contains("> run 500ms\n> phi n1 n2\n  0.0\n> run 500ms\n> phi n1 n2\n  0.3\n"), "{text}");
}

#[test]
fn a_script_is_split_at_comments_and_blocks() {
    let script =
        "# One\n# line.\n(start)\nget\n# Two.\nget\n---\n$ get\n$ get\n  7\n\nput\nstatus\n---\nup\n";
    let figure = Figure { name: "1 A test", script };
    let texts: Vec<String> = figure.paragraphs().into_iter().map(|paragraph| paragraph.text).collect();
    assert_eq!(texts, ["One line.", "Two.", ""]);
    let found: Vec<_> = steps(&figure).iter().map(|step| (step.command, step.answer.concat())).collect();
    let expected = [("start", ""), ("get", ""), ("get", "  7"), ("put", ""), ("status", "up")];
    assert_eq!(found, expected.map(|(command, answer)| (command, answer.to_owned())));
}
