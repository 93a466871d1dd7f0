//! The slowest requests of the last minute.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::last_minute::LastMinute;
use super::timeline::Stage;
use super::{counted, millis};

/// The number of requests that are shown, and that each bucket keeps.
const REQUESTS_MAX: usize = 10;
/// Quicker requests are never shown.
const SLOW_FROM: Duration = Duration::from_millis(1);

pub struct SlowRequest {
    pub kind: &'static str,
    pub key: String,
    pub ended: Instant,
    pub took: Duration,
    pub outcome: &'static str,
    /// The keys that it read or deleted, where that is known.
    pub keys: Option<u64>,
    pub stages: Vec<(Stage, Duration)>,
}

pub struct SlowRequests {
    began: Instant,
    /// The slowest requests of each bucket of ten seconds, the slowest first.
    minute: Mutex<LastMinute<Vec<SlowRequest>>>,
    /// The microseconds of the quickest request in the last bucket that was full. A request must be
    /// slower to enter it. This and `floor_until` turn most requests away without a lock.
    floor: AtomicU64,
    /// The end of that bucket, in seconds since `began`.
    floor_until: AtomicU64,
}

impl SlowRequests {
    pub fn new(began: Instant) -> SlowRequests {
        let minute = Mutex::new(LastMinute::new(began));
        SlowRequests { began, minute, floor: AtomicU64::new(0), floor_until: AtomicU64::new(0) }
    }

    /// Whether a request is among the slowest so far.
    pub fn admits(&self, took: Duration, ended: Instant) -> bool {
        took >= SLOW_FROM
            && (took.as_micros() as u64 > self.floor.load(Ordering::Relaxed)
                || (ended - self.began).as_secs() >= self.floor_until.load(Ordering::Relaxed))
    }

    pub fn add(&self, request: SlowRequest) {
        let mut minute = self.minute.lock().unwrap_or_else(PoisonError::into_inner);
        let until = minute.bucket_end(request.ended);
        let bucket = minute.bucket(request.ended);
        bucket.insert(bucket.partition_point(|known| known.took >= request.took), request);
        bucket.truncate(REQUESTS_MAX);
        if let Some(quickest) = bucket.get(REQUESTS_MAX - 1) {
            self.floor.store(quickest.took.as_micros() as u64, Ordering::Relaxed);
            self.floor_until.store(until.as_secs(), Ordering::Relaxed);
        }
    }

    pub fn to_json(&self, now: Instant) -> Value {
        let minute = self.minute.lock().unwrap_or_else(PoisonError::into_inner);
        let mut requests: Vec<&SlowRequest> = minute.recent(now).flatten().collect();
        requests.sort_by_key(|request| Reverse(request.took));
        requests.iter().take(REQUESTS_MAX).map(|request| request.to_json(now)).collect()
    }
}

impl SlowRequest {
    /// Logs the request. `skipped` is the number of slow requests before it that have no line.
    pub fn log(&self, user: Option<&str>, address: IpAddr, result: &str, skipped: u64) {
        let stages = self.stages.iter().map(|(stage, time)| format!("{} {time:.1?}", name_of(*stage)));
        let stages = Vec::from_iter(stages).join(", ");
        let request = self.kind;
        let key = self.key.as_str();
        let took = format!("{:.1?}", self.took);
        let result = if result.is_empty() { self.outcome } else { result };
        // Programs search the log for etcd's phrase.
        let message = "a request was slow (request stats)";
        tracing::warn!(request, key, took, stages, result, user, %address, skipped, "{message}");
    }

    fn to_json(&self, now: Instant) -> Value {
        let longest =
            self.stages.iter().max_by_key(|(_, time)| *time).map_or(Stage::Unknown, |(stage, _)| *stage);
        let reason = match (longest, self.keys) {
            (Stage::Read, Some(keys)) => format!("read {}", counted(keys, "key")),
            (Stage::Apply, Some(keys @ 2..)) => format!("deleted {}", counted(keys, "key")),
            _ => reason_for(longest).to_owned(),
        };
        let stages =
            self.stages.iter().map(|(stage, time)| json!({ "stage": name_of(*stage), "ms": millis(*time) }));
        json!({
            "request": self.kind,
            "key": self.key,
            "ms": millis(self.took),
            "ago_ms": millis(now - self.ended),
            "outcome": self.outcome,
            "keys": self.keys,
            "stage": name_of(longest),
            "reason": reason,
            "stages": stages.collect::<Value>(),
        })
    }
}

fn name_of(stage: Stage) -> &'static str {
    match stage {
        Stage::Unknown => "unknown",
        Stage::Queue => "queue",
        Stage::Leader => "leader",
        Stage::Disk => "disk",
        Stage::Replication => "replication",
        Stage::Apply => "apply",
        Stage::Confirm => "confirm",
        Stage::Read => "read",
    }
}

/// Why a request was slow that spent most of its time in this stage.
fn reason_for(stage: Stage) -> &'static str {
    match stage {
        Stage::Unknown => "began too long ago to be measured",
        Stage::Queue => "waited in the member's queue",
        Stage::Leader => "waited for a leader",
        Stage::Disk => "waited for the disk",
        Stage::Replication => "waited for other members",
        Stage::Apply => "waited to be applied",
        Stage::Confirm => "waited until the member was known to be up to date",
        Stage::Read => "read the store",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_requests_are_kept_for_a_minute_and_do_not_hide_later_ones() {
        let began = Instant::now();
        let slow = SlowRequests::new(began);
        let at = |seconds| began + Duration::from_secs(seconds);
        let offer = |seconds, millis| {
            let ended = at(seconds);
            let took = Duration::from_millis(millis);
            let is_admitted = slow.admits(took, ended);
            if is_admitted {
                let key = String::new();
                let stages = vec![(Stage::Read, took)];
                let kind = "range";
                let outcome = "answered";
                let keys = Some(41_200);
                slow.add(SlowRequest { kind, key, ended, took, outcome, keys, stages });
            }
            is_admitted
        };
        assert!(!offer(1, 0));
        assert!((100..120).all(|millis| offer(1, millis)));
        assert!(!offer(9, 50));
        assert!(offer(10, 50));
        let shown = slow.to_json(at(59));
        assert_eq!(
            (&shown[0]["ms"], &shown[9]["ms"], &shown[10]),
            (&json!(119.0), &json!(110.0), &Value::Null)
        );
        let shown = slow.to_json(at(60));
        assert_eq!((&shown[0]["ms"], &shown[0]["reason"]), (&json!(50.0), &json!("read 41,200 keys")));
    }
}
