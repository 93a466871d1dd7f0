//! Hunts and gradings that are divided among machines.

use crate::machine::Machine;

/// What a command prints as a whole and from three shares, without the lines that have times.
fn whole_and_merged(machine: &Machine, command: &str) -> [(i32, String); 2] {
    let shares = format!(
        "for i in 2 0 1 0; do JOB_COMPLETION_INDEX=$i synod lab {command} --shares 3; done >log 2>&1"
    );
    [format!("synod lab {command}"), format!("{shares}; synod lab merge log")].map(|script| {
        let (code, output, errors) = machine.run(&script);
        assert!(!output.is_empty(), "{errors}");
        let lines = output
            .lines()
            .filter(|line| !["/s", " runs from seed ", "real time"].iter().any(|it| line.contains(it)));
        (code, lines.collect::<Vec<_>>().join("\n"))
    })
}

// Guarantee (simulator): The merged shares of a hunt or a grading give the report of one machine.
#[test]
fn merged_shares_give_the_report_of_one_machine() {
    let machine = Machine::new();
    machine.ok("mkdir a b c d; echo 'exit 1' >b/node; chmod +x b/node");
    for (command, code) in [
        ("hunt lamport-mutex --runs 20 --seed 7", 0),
        ("hunt quorum --weakness no-write-back --runs 600", 1),
        ("hunt quorum --weakness quorums-that-miss --runs 12 --violations 5", 1),
        ("grade clocks a b c d", 1),
    ] {
        let [whole, merged] = whole_and_merged(&machine, command);
        assert_eq!((&merged, whole.0), (&whole, code), "{command}");
    }
}

#[test]
fn shares_that_do_not_fit_together_are_refused() {
    let machine = Machine::new();
    let share = |index, seed| {
        format!("synod lab hunt lamport-mutex --runs 3 --seed {seed} --shares 3 --share {index}")
    };
    machine.ok(&format!("{} >0; {} >1; head -c 200 1 >cut; : >empty", share(0, 1), share(1, 2)));
    for (files, words) in
        [("0", "missing: 1, 2"), ("0 1", "arguments differ"), ("0 empty", "no report"), ("cut", "report")]
    {
        let (code, _, errors) = machine.run(&format!("synod lab merge {files}"));
        assert!(code == 64 && errors.contains(words), "{files}: {errors}");
    }
}
