//! The files of `pages/`, embedded in the program.

use std::io::Write as _;
use std::sync::OnceLock;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::recipe::digest;

/// Names below `pages/` with their contents, sorted by name.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// A file that is ready to be sent.
#[derive(Clone)]
pub(crate) struct Asset {
    pub media_type: &'static str,
    pub etag: String,
    pub plain: Bytes,
    pub gzip: Bytes,
}

/// The file of this name.
pub(crate) fn find(name: &str) -> Option<Asset> {
    static ASSETS: [OnceLock<Asset>; FILES.len()] = [const { OnceLock::new() }; FILES.len()];
    if let Some(content) = edited(name) {
        return Some(Asset::new(name, content.into()));
    }
    let index = FILES.binary_search_by_key(&name, |(name, _)| name).ok()?;
    Some(ASSETS[index].get_or_init(|| Asset::new(name, FILES[index].1.into())).clone())
}

/// Debug builds read the folder that `SYNOD_PAGES` names, so that a reload shows a change.
fn edited(name: &str) -> Option<Vec<u8>> {
    let is_inside = name.split('/').all(|segment| !segment.is_empty() && !segment.starts_with('.'));
    let folder = std::env::var_os("SYNOD_PAGES").filter(|_| cfg!(debug_assertions) && is_inside)?;
    std::fs::read(std::path::Path::new(&folder).join(name)).ok()
}

impl Asset {
    fn new(name: &str, plain: Bytes) -> Self {
        let media_type = match name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "application/octet-stream",
        };
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        let gzip =
            encoder.write_all(&plain).and_then(|()| encoder.finish()).expect("memory takes every write");
        Asset { media_type, etag: format!("W/\"{}\"", digest(&plain)), plain, gzip: gzip.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_pages_together_are_small() {
        let bytes: usize =
            FILES.iter().filter_map(|(name, _)| find(name)).map(|asset| asset.gzip.len()).sum();
        assert!(bytes < 270_000, "expected less than 270 kB on the wire, found {bytes} bytes");
    }

    #[test]
    fn no_page_does_what_the_security_policy_forbids() {
        for (name, content) in FILES {
            let text = std::str::from_utf8(content).expect("pages are text");
            for forbidden in
                [".innerHTML", "insertAdjacentHTML", " style=\"", "<style", "<script>", "src=\"http"]
            {
                assert!(!text.contains(forbidden), "{name} contains `{forbidden}`");
            }
        }
    }
}
