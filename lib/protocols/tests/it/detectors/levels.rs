//! Values of φ that are known.

use std::time::Duration;

use synod_protocols::failure::phi_accrual::*;

fn assert_level(fit: Fit, gap: f64, expected: f64, tolerance: f64) {
    let phi = fit.phi(gap, 1_000.0, 100.0);
    assert!((phi - expected).abs() <= tolerance, "{fit:?} after {gap} ms: expected {expected}, found {phi}");
}

/// The values that Akka tests its detector with: a mean of 1000 ms, a deviation of 100 ms.
#[test]
fn the_logistic_fit_is_that_of_akka() {
    for (gap, phi) in [(500.0, 0.1), (1_000.0, 0.3), (1_200.0, 1.6), (1_400.0, 4.7), (1_600.0, 10.8)] {
        assert_level(Fit::Logistic, gap, phi, 0.1);
    }
}

/// From tables of the normal distribution: the probability of more than 1, 2, 4 and 6 deviations.
#[test]
fn the_normal_fit_is_exact() {
    for (gap, later) in
        [(1_100.0, 0.158_655), (1_200.0, 0.022_750), (1_400.0, 3.167_1e-5), (1_600.0, 9.866e-10)]
    {
        assert_level(Fit::Normal, gap, -f64::log10(later), 1e-3);
    }
}

/// Cassandra multiplies t / mean by log10 e: with its threshold of 8 it waits 18.4 intervals.
#[test]
fn the_exponential_fit_is_that_of_cassandra() {
    assert_level(Fit::Exponential, 1_000.0, std::f64::consts::LOG10_E, 1e-6);
    assert_level(Fit::Exponential, 18_420.7, 8.0, 1e-4);
}

#[test]
fn the_wait_for_a_threshold_is_the_inverse_of_the_level() {
    for fit in [Fit::Normal, Fit::Logistic, Fit::Exponential] {
        let mut before = 0.0;
        for phi in [0.1, 0.5, 1.0, 2.0, 3.0, 8.0, 16.0, 100.0, 299.0] {
            let gap = fit.gap(phi, 1.0, 0.1);
            let back = fit.phi(gap, 1.0, 0.1);
            assert!(
                (back - phi).abs() < 1e-6 * phi,
                "{fit:?}: expected phi {phi} after {gap} s, found {back}"
            );
            assert!(gap > before, "{fit:?}: expected more than {before} s for phi {phi}, found {gap}");
            before = gap;
        }
    }
}

#[test]
fn levels_have_an_end() {
    for fit in [Fit::Normal, Fit::Logistic, Fit::Exponential] {
        assert_eq!(fit.phi(1e9, 1.0, 0.1), PHI_MAX, "{fit:?}");
        assert!(fit.gap(1e9, 1.0, 0.1).is_finite(), "{fit:?}");
    }
    assert_eq!([0.9, 1.1].map(|gap| Fit::Normal.phi(gap, 1.0, 0.0)), [0.0, PHI_MAX]);
}

#[test]
fn a_window_has_the_mean_and_deviation_of_its_last_gaps() {
    let mut gaps = Gaps::expecting(Duration::from_secs(1));
    assert_eq!((gaps.len(), gaps.mean(), gaps.deviation()), (2, 1.0, 0.25));
    for gap in [2, 4, 4, 4, 5, 5, 7, 9] {
        gaps.add(Duration::from_secs(gap), 8);
    }
    assert_eq!((gaps.len(), gaps.mean(), gaps.deviation()), (8, 5.0, 2.0));
}
