//! Keeps a repeated message from filling the log.

use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug)]
pub(crate) struct LogThrottle {
    interval: Duration,
    last: Option<(Instant, String)>,
    suppressed: u64,
}

impl LogThrottle {
    pub(crate) fn new(interval: Duration) -> LogThrottle {
        LogThrottle { interval, last: None, suppressed: 0 }
    }

    /// Returns `None` if the same message was logged within the interval. Otherwise it is to be
    /// logged, with the number of messages that were suppressed since the last one.
    pub(crate) fn admit(&mut self, message: &str) -> Option<u64> {
        let now = Instant::now();
        if let Some((at, text)) = &self.last
            && text == message
            && now - *at < self.interval
        {
            self.suppressed += 1;
            return None;
        }
        self.last = Some((now, message.to_owned()));
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn repeats_only_after_the_interval() {
        let mut throttle = LogThrottle::new(Duration::from_secs(30));
        assert_eq!(throttle.admit("a"), Some(0));
        assert_eq!(throttle.admit("a"), None);
        assert_eq!(throttle.admit("a"), None);
        assert_eq!(throttle.admit("b"), Some(2));
        tokio::time::advance(Duration::from_secs(31)).await;
        assert_eq!(throttle.admit("b"), Some(0));
    }
}
