//! Tests means, quantiles and shares, with their confidence intervals.

use synod_lab::entry::{Measured, Sample};

#[test]
fn statistics_of_a_known_sample() {
    let mut sample: Sample = (1..=5).map(f64::from).collect();
    assert_eq!((sample.len(), sample.mean(), sample.most()), (5, 3.0, 5.0));
    assert_eq!((sample.quantile(0.5), sample.quantile(0.25), sample.quantile(1.0)), (3.0, 2.0, 5.0));
    assert!((sample.deviation() - 2.5_f64.sqrt()).abs() < 1e-12);
    let mean = sample.mean_as("mean");
    assert!((mean.ci95.expect("sampled") - 1.96 * (2.5_f64 / 5.0).sqrt()).abs() < 1e-4);
    let mut none = Sample::default();
    assert_eq!((none.mean(), none.quantile(0.5), none.is_empty()), (0.0, 0.0, true));
}

#[test]
fn a_share_of_zero_has_a_confidence_interval() {
    let share = Measured::share("misses", 0, 1_000);
    assert_eq!(share.value, 0.0);
    assert!(share.ci95.is_some_and(|half| half > 0.001 && half < 0.004), "{share:?}");
}

#[test]
fn figures_that_depend_on_a_run_that_was_cut_off_are_lower_bounds() {
    let mut sample: Sample = (1..=8).map(f64::from).collect();
    (0..2).for_each(|_| sample.add_cut_off(12.0));
    assert_eq!(sample.quantile_as("p50", 0.5).result(), Some(5.5));
    for figure in [sample.quantile_as("p85", 0.85), sample.mean_as("mean"), sample.most_as("most")] {
        assert!(figure.is_cut_off() && figure.result().is_none(), "{figure:?}");
    }
    assert_eq!(Sample::default().mean_as("mean").result(), None);
}
