//! Draws a history: operations as bars, one lane per client, time from left to right.
//!
//! [`html`] makes a self-contained page for a browser, and [`svg`] a static picture. Both draw the
//! same [`Picture`]. Its time axis is warped so that the text of every bar fits: the order of
//! events is kept, but distances have no meaning (the page says so). Operations without a known end
//! are open to the right. If an order explains the history, a point in each bar marks where the
//! operation takes effect.

mod html;
mod markup;
mod picture;
mod svg;

pub use html::{html, json};
pub use markup::escaped;
pub use picture::{Band, Bar, Kind, Lane, Picture, Problem};
pub use svg::svg;
