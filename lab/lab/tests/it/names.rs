//! The names of textbooks find their mechanism, its figures and its experiments.

use synod_lab::catalogue::{ENTRIES, aliases, entry, experiment, figures_of};
use synod_lab::entry::Entry;

fn found(name: &str) -> Result<&'static str, String> {
    entry(name).map(<dyn Entry>::name)
}

#[test]
fn every_name_leads_to_its_own_entry_in_any_spelling() {
    for name in ENTRIES.iter().map(|entry| entry.name()) {
        for alias in aliases(name).into_iter().chain([name]) {
            assert_eq!(found(alias), Ok(name), "{alias}");
        }
        assert_eq!(found(&name.to_uppercase().replace('-', " ")), Ok(name));
        assert_eq!(found(&name.replace('-', "_")), Ok(name));
    }
}

#[test]
fn headings_and_numbers_find_their_mechanism() {
    for (typed, name) in [
        ("2PC", "two-phase-commit"),
        ("Two-Phase Commit Protocol (2PC)", "two-phase-commit"),
        ("Lamport's Scalar Clocks", "clocks"),
        ("Maekawa's Quorum Algorithm", "maekawa"),
        ("Ricart–Agrawala", "ricart-agrawala"),
        ("φ-accrual", "phi-accrual"),
        ("Paxos: Two-Phase Commit With Leader Election", "paxos"),
        ("The CAP theorem", "cap"),
        ("Gossip Protocols", "rumor"),
        ("routing", "chord"),
        ("4.3", "raft"),
    ] {
        assert_eq!(found(typed), Ok(name), "{typed}");
    }
}

#[test]
fn a_name_of_several_mechanisms_lists_them() {
    let error = found("failure detection").expect_err("there are three");
    assert!(error.ends_with("did you mean heartbeat, phi-accrual or swim?"), "{error}");
    assert!(found("vektor clock").is_err_and(|error| error.ends_with("did you mean clocks?")));
    assert!(found("").is_err() && found("the").is_err());
}

#[test]
fn aliases_find_figures_and_experiments() {
    let sections = |name| -> Vec<&str> {
        figures_of(name).expect(name).iter().map(|(_, figure)| figure.section()).collect()
    };
    assert_eq!(sections("Vector Clocks"), ["2.2"]);
    assert_eq!(sections("consistent_hashing"), ["8.2"]);
    assert_eq!(sections("mutual exclusion"), ["5.1", "5.2", "5.3"]);
    let measured = |name| experiment(name).map(|(_, experiment)| experiment.name);
    assert_eq!(measured("Anti Entropy"), Ok("anti-entropy"));
    assert_eq!(measured("token ring"), Ok("token-ring-cost"));
    assert!(measured("2pc").is_err_and(|error| error.contains("two-phase-cost")));
}
