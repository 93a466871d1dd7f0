//! The tests of `synod-machine`, as one program that is linked once.

mod contract;
mod observer;
mod runner;
