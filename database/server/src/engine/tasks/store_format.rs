//! Gives the store its newest format, and logs the course of a conversion. The member's
//! [maintenance](synod_database::maintenance) decides when that begins.
//!
//! The newest format is 4. It *separates values*: it keeps the large ones in value files, while
//! format 3 has them in the tables. A conversion moves them.

use std::time::{Duration, Instant};

use synod_storage::kv::FjallViews;

use crate::engine::background;
use crate::engine::options::StoreFormat;
use crate::engine::state::Shared;
use crate::engine::state::retries::Work;

/// The wait before a conversion. Until then an upgrade can be taken back, because older versions
/// can still open the store.
pub const CONVERT_AFTER: Duration = Duration::from_secs(24 * 60 * 60);
/// How often the end of a conversion is looked for.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// Gives a store that `is_new` its format. Returns the wait before a conversion, or `None` if there
/// is to be none.
pub fn at_start(views: &FjallViews, format: StoreFormat, is_new: bool) -> Option<Duration> {
    let has_format_4 = views.separates_values();
    if has_format_4 {
        // A restart has interrupted a conversion. The engine goes on by itself, but `convert` has
        // to run again to log its end.
        if views.is_converting() {
            return Some(Duration::ZERO);
        }
        if format == StoreFormat::Kept {
            tracing::warn!("--store-format=3 has no effect, because the store already has format 4");
        }
        return None;
    }

    match format {
        StoreFormat::Kept => None,
        // If this fails, it is tried again as a conversion, which reports the cause.
        _ if is_new => match views.separate_values() {
            Ok(()) => None,
            Err(_) => Some(Duration::ZERO),
        },
        StoreFormat::Newest => Some(Duration::ZERO),
        StoreFormat::Automatic => {
            tracing::info!(
                "the store has format 3. It is converted to format 4 after a day in which no member has run an \
                 older version; --store-format changes that"
            );
            Some(CONVERT_AFTER)
        }
    }
}

/// Converts the store. Returns false if that cannot begin.
pub async fn convert(shared: &Shared) -> bool {
    let store = &shared.store;
    let engine = store.views.clone();
    let begun = match background::run("synod-convert", move || engine.separate_values()).await {
        Ok(Some(begun)) => begun.map_err(|error| error.to_string()),
        Ok(None) => Err("its thread has panicked".to_owned()),
        Err(error) => Err(error.to_string()),
    };
    shared.retries.note(Work::Conversion, &begun, Instant::now());
    if let Err(error) = &begun {
        tracing::warn!(error, "cannot convert the store to format 4 now; trying again in ten minutes");
        return false;
    }
    tracing::info!("converting the store to format 4, which versions before 0.1.3 cannot open");
    while store.views.is_converting() {
        tokio::time::sleep(CHECK_EVERY).await;
    }
    tracing::info!("converted the store to format 4");
    true
}
