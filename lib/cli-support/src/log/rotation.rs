//! When a log file is full, and how many old ones are kept: `--log-rotation-config-json`.

use std::time::Duration;

use serde_json::{Map, Value};

/// The fields with etcd's names and defaults.
const EXPECTED: &str = "an object such as {\"maxsize\": 100, \"maxage\": 7, \"maxbackups\": 10, \"compress\": true}, in which \
 the numbers are megabytes, days and files";

/// The size of a file if `maxsize` is 0.
const DEFAULT_MEGABYTES: u64 = 100;

/// The size limit of a log file, and the handling of old files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// The greatest size of a file.
    pub bytes_max: u64,
    /// Older files are deleted, if there is a limit.
    pub age_max: Option<Duration>,
    /// More old files than this are deleted, if there is a limit.
    pub files_max: Option<usize>,
    /// Whether old files are compressed with gzip.
    pub is_compressed: bool,
}

impl Rotation {
    /// Reads etcd's object, whose keys may be in any case. Ignored fields are added to `notes`.
    ///
    /// # Errors
    /// The error describes the expected form.
    pub fn parse(text: &str, notes: &mut Vec<String>) -> Result<Rotation, &'static str> {
        let Ok(Value::Object(fields)) = serde_json::from_str(text) else { return Err(EXPECTED) };
        let given = fields.into_iter().filter(|(_, value)| !value.is_null());
        let fields: Map<String, Value> =
            given.map(|(name, value)| (name.to_ascii_lowercase(), value)).collect();
        let known = ["maxsize", "maxage", "maxbackups", "localtime", "compress"];
        let unknown = fields.keys().filter(|name| !known.contains(&name.as_str()));
        notes.extend(
            unknown.map(|name| format!("--log-rotation-config-json: {name} is not known and is ignored")),
        );
        let number = |name| fields.get(name).map_or(Some(0), Value::as_u64).ok_or(EXPECTED);
        let switch = |name| fields.get(name).map_or(Some(false), Value::as_bool).ok_or(EXPECTED);
        let megabytes = match number("maxsize")? {
            0 => DEFAULT_MEGABYTES,
            given => given,
        };
        if switch("localtime")? {
            notes.push(
                "--log-rotation-config-json: localtime has no effect: the names of old files always use UTC"
                    .into(),
            );
        }
        Ok(Rotation {
            bytes_max: megabytes.saturating_mul(1 << 20),
            age_max: Some(number("maxage")?)
                .filter(|days| *days > 0)
                .map(|days| Duration::from_secs(days.saturating_mul(24 * 3600))),
            files_max: usize::try_from(number("maxbackups")?).ok().filter(|files| *files > 0),
            is_compressed: switch("compress")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Rotation, &'static str> {
        Rotation::parse(text, &mut Vec::new())
    }

    #[test]
    fn etcds_object_is_read_and_others_are_explained() {
        let default =
            r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#;
        let whole = Rotation { bytes_max: 100 << 20, age_max: None, files_max: None, is_compressed: false };
        assert_eq!(parse(default), Ok(whole));
        assert_eq!(parse("{}"), Ok(whole));
        let given = parse(r#"{"MaxSize": 1, "maxage": 2, "maxbackups": 3, "compress": true}"#);
        let age_max = Some(Duration::from_secs(2 * 24 * 3600));
        let expected = Rotation { bytes_max: 1 << 20, age_max, files_max: Some(3), is_compressed: true };
        assert_eq!(given, Ok(expected));
        for wrong in ["", "7", "{", r#"{"maxsize": "1"}"#, r#"{"maxsize": -1}"#] {
            assert_eq!(parse(wrong), Err(EXPECTED), "{wrong}");
        }
        let mut notes = Vec::new();
        assert_eq!(Rotation::parse(r#"{"localtime": true, "size": 1}"#, &mut notes), Ok(whole));
        assert!(notes[0].contains("size is not known") && notes[1].contains("UTC"), "{notes:?}");
    }
}
