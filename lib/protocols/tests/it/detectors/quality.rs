//! The quality of service of NFD-S: the paper's examples.

use synod_protocols::failure::heartbeat::*;

const DAY: f64 = 86_400.0;
/// The demands of the paper's examples: a crash is noticed in 30 s, a mistake happens once a month
/// and lasts a minute.
const DEMANDS: Demands =
    Demands { detection_time_max: 30.0, mistake_recurrence_min: 30.0 * DAY, mistake_duration_max: 60.0 };

fn assert_configured(found: Option<Parameters>, interval: f64, shift: f64) {
    let found = found.expect("the demands can be met");
    let is_near = |found: f64, expected: f64| (found - expected).abs() < 0.01;
    let is_right = is_near(found.interval, interval) && is_near(found.shift, shift);
    assert!(is_right, "expected intervals of {interval} s and a shift of {shift} s, found {found:?}");
}

#[test]
fn the_configurator_finds_what_the_paper_does() {
    let link = Link { loss: 0.01, takes_longer: exponential(0.02) };
    let found = configure(&DEMANDS, &link);
    assert_configured(found, 9.97, 20.03);
    let quality = found.expect("it was found").quality(&link);
    // The longest interval that does it has nothing to spare.
    assert!((quality.mistake_recurrence / (30.0 * DAY) - 1.0).abs() < 1e-6, "{quality:?}");
    assert!(quality.mistake_duration <= 60.0, "{quality:?}");
    // With the mean and the variance alone, heartbeats must be a little more frequent.
    let unknown = Link { loss: 0.01, takes_longer: mean_and_variance(0.02, 0.02) };
    assert_configured(configure(&DEMANDS, &unknown), 9.71, 20.29);
}

#[test]
fn what_no_interval_reaches_is_not_configured() {
    let dead = Link { loss: 1.0, takes_longer: exponential(0.02) };
    assert_eq!(configure(&DEMANDS, &dead), None);
    let slow = Link { loss: 0.0, takes_longer: |_: f64| 1.0 };
    assert_eq!(configure(&DEMANDS, &slow), None);
}

/// With instant delivery, a mistake begins with a lost heartbeat, and ends with the next one.
#[test]
fn mistakes_last_from_a_lost_heartbeat_to_the_next() {
    let link = Link { loss: 0.1, takes_longer: |_: f64| 0.0 };
    let quality = Parameters { interval: 2.0, shift: 1.0 }.quality(&link);
    let expected = [2.0 / (0.1 * 0.9), 1.0 / 0.9 + 0.1 / 0.9, 1.0 - 0.055];
    let found = [quality.mistake_recurrence, quality.mistake_duration, quality.query_accuracy];
    for (found, expected) in found.into_iter().zip(expected) {
        assert!((found - expected).abs() < 1e-3, "expected {expected}, found {quality:?}");
    }
}
