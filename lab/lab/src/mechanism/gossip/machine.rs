//! The machine that the ensemble runs, and its keys and values.

pub use synod_protocols::data::{Key, Value};
pub use synod_protocols::gossip::epidemic::keyed::Site;

pub fn key(number: u64) -> Key {
    Key::new(number.to_string()).expect("a number is short")
}

pub fn value(number: u64) -> Value {
    Value::new(number.to_string()).expect("a number is short")
}
