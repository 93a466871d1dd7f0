//! The integration tests of HTTP/2, as one program: it is compiled and linked once.

mod against_h2;
mod hostile;
mod pair;
